'use strict';
// Resolves an outcome by reading the blocks (`docs/spec/idempotent.md`).

const { RefusedError, UnavailableError, UntrustedError } = require('./errors.js');
const { gather } = require('./gather.js');
const { CONNECT, seek } = require('./orderer.js');
const { absentBelow, hasContent, readContent } = require('./saved.js');

/** @typedef {import('./chain.js').Chain} Chain */

/**
 * The smallest number of orderers of which any two sets share a correct one.
 * @param {number} orderers
 * @param {number} faulty
 */
function overlappingQuorum(orderers, faulty) {
  return Math.floor((orderers + faulty) / 2) + 1;
}

/**
 * Returns a height that a correct orderer has reached.
 * @param {Chain} chain
 * @param {number} faulty
 */
async function reachedHeight(chain, faulty) {
  return Math.min(...(await heights(chain, 2 * faulty + 1)).slice(-1 - faulty));
}

/**
 * Returns a height that a quorum has not passed, so that it covers the config behind another quorum's refusal.
 * @param {Chain} chain
 * @param {number} faulty
 */
async function coveringHeight(chain, faulty) {
  const quorum = overlappingQuorum(chain.orderers.length, faulty);
  return Math.max(...(await heights(chain, quorum)).slice(0, quorum));
}

/**
 * Returns the heights of at least `needed` orderers that are ordering the channel, in ascending order.
 * @param {Chain} chain
 * @param {number} needed
 */
async function heights(chain, needed) {
  const request = seek(chain.signer, undefined, undefined, false);
  const responses = await gather(chain.orderers, (orderer) => height(orderer, request), {
    isEnough: (all) => all.filter((one) => typeof one === 'number').length >= needed,
  });
  const results = [...responses.values()];
  const found = results.filter((one) => typeof one === 'number').sort((a, b) => a - b);
  if (found.length >= needed) return found;
  const refusals = results.filter((one) => one instanceof RefusedError);
  if (refusals.length > chain.orderers.length / 2) throw refusals[0];
  const causes = results.filter((one) => one instanceof Error).map(({ message }) => message);
  throw new UnavailableError(`too few orderers reported their height: ${causes.join('; ')}`);
}

/** @param {import('./orderer.js').Orderer} orderer @param {Buffer} request */
async function height(orderer, request) {
  try {
    return (await orderer.block(request, CONNECT)).number + 1;
  } catch (error) {
    if (error instanceof RefusedError || error instanceof UnavailableError || error instanceof UntrustedError) {
      return error;
    }
    throw error;
  }
}

/**
 * Searches the verified blocks below `end`, and raises the transaction's height.
 *
 * Progress extends the deadline, because a new call would have to start from the saved height again.
 * @param {Chain} chain
 * @param {import('./call.js').Call} call
 * @param {number} end
 * @returns {Promise<import('./transaction.js').Receipt | undefined>}
 */
async function find(chain, call, end) {
  const { transaction } = call;
  const content = readContent(transaction.envelope);
  let readAt = performance.now();
  // A faulty orderer may have reported a block that does not exist, which a stream would wait for.
  const available = Math.min(end, (await chain.newest()).newest.number + 1);
  for await (const block of chain.blocks(absentBelow(transaction), available, 0)) {
    const index = block.entries.findIndex((entry) => hasContent(entry, content));
    if (index >= 0) return { txId: transaction.txId, block: block.number, index };
    transaction.firstBlock = block.number + 1;
    const now = performance.now();
    call.deadline.start += now - readAt;
    readAt = now;
    call.check();
  }
  if (absentBelow(transaction) < end) {
    throw new UnavailableError(`block ${absentBelow(transaction)} is not available yet`);
  }
  return undefined;
}

exports.coveringHeight = coveringHeight;
exports.find = find;
exports.overlappingQuorum = overlappingQuorum;
exports.reachedHeight = reachedHeight;
