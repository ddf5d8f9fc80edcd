'use strict';
// Resolves an outcome by reading the blocks (`docs/spec/idempotent.md`).

const { faultyMax } = require('./config.js');
const { RefusedError, UnavailableError, UntrustedError } = require('./errors.js');
const { gather } = require('./gather.js');
const { CONNECT, seek } = require('./orderer.js');
const { absentBelow, hasContent, readContent } = require('./saved.js');
const { Permits } = require('./window.js');

/** @typedef {import('./chain.js').Chain} Chain */
/** @typedef {import('./call.js').Call} Call */

/** By default, a Fabric orderer has 100 streams of blocks for all its peers and clients. */
const STREAMS_MAX = 4;

/**
 * The smallest number of orderers of which any two sets share a correct one.
 * @param {number} orderers
 * @param {number} faulty
 */
function overlappingQuorum(orderers, faulty) {
  return Math.floor((orderers + faulty) / 2) + 1;
}

/**
 * Returns a height that a correct orderer has reached. With fewer than 2f + 1 `needed`, it may be old.
 * @param {Chain} chain
 * @param {number} faulty
 */
async function reachedHeight(chain, faulty, needed = 2 * faulty + 1) {
  return attested(await heights(chain, needed), faulty);
}

/** The greatest height that more than `faulty` orderers report. @param {number[]} ascending @param {number} faulty */
function attested(ascending, faulty) {
  return Math.min(...ascending.slice(-1 - faulty));
}

/**
 * Returns the height that includes every committed block (docs/spec/clients.md, "The end of a channel").
 * @param {Chain} chain
 */
async function endHeight(chain) {
  const { newest } = await chain.newest();
  if (!chain.trust.isBft) return newest.number + 1;
  // Any one member can claim more consenters, or fewer if no other responds.
  const { attestedConsenters, claimedConsenters } = chain.trust;
  const members = Math.min(claimedConsenters, Math.max(chain.orderers.length, 4, attestedConsenters));
  return agreedEnd(members, (needed) => heights(chain, Math.max(needed, chain.trust.witnesses)));
}

/**
 * @param {number} members
 * @param {(needed: number) => Promise<number[]>} ask Returns the current heights of BFT members, in ascending order.
 */
async function agreedEnd(members, ask) {
  const faulty = faultyMax(members);
  const quorum = overlappingQuorum(members, faulty);
  let found = await ask(quorum);
  for (;;) {
    const end = Math.max(...found.slice(0, Math.max(found.length - faulty, quorum)));
    // A reader would wait for ever for a block that a faulty member has invented.
    if (attested(found, faulty) >= end || attested(await ask(quorum), faulty) >= end) return end;
    // Slower members can outvote that member. The responses of all members always confirm their end.
    found = await ask(found.length + 1);
  }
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
  causes.unshift(`${needed} are needed, and ${chain.orderers.length} are listed`);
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

/** The search of one call, in the blocks below `end`. */
class Search {
  /** @type {import('./transaction.js').Receipt | undefined} */
  receipt;
  /** @type {PromiseWithResolvers<void>} Resolves once the streams of other searches have completed this one. */
  completed = Promise.withResolvers();
  #content;
  #readAt = performance.now();

  /** @param {Call} call @param {number} end */
  constructor(call, end) {
    this.call = call;
    this.end = end;
    this.#content = readContent(call.transaction.envelope);
  }

  get isDone() {
    return Boolean(this.receipt) || absentBelow(this.call.transaction) >= this.end;
  }

  /**
   * Takes a verified block that any search has read. Ignores it unless it is the next one.
   *
   * Progress extends the deadline, because a new call would have to start from the saved height again.
   * @param {import('./messages.js').Block} block
   */
  inspect(block) {
    const [{ deadline, transaction }, now] = [this.call, performance.now()];
    deadline.start += now - this.#readAt;
    this.#readAt = now;
    if (!this.isDone && block.number === absentBelow(transaction)) {
      const index = block.entries.findIndex((entry) => hasContent(entry, this.#content));
      if (index >= 0) this.receipt = { txId: transaction.txId, block: block.number, index };
      else transaction.firstBlock = block.number + 1;
    }
    if (this.isDone) this.completed.resolve();
  }
}

/** Lets concurrent searches share a few streams. Each block that one of them reads serves all of them. */
class Searches {
  #chain;
  /** @type {Set<Search>} */
  #searches = new Set();
  #streams = new Permits(STREAMS_MAX);

  /** @param {Chain} chain */
  constructor(chain) {
    this.#chain = chain;
  }

  /**
   * Searches the verified blocks below `end`, and raises the transaction's height.
   * @param {Call} call @param {number} end
   */
  async find(call, end) {
    // A faulty orderer may have reported a block that does not exist, which a stream would wait for.
    const search = new Search(call, Math.min(end, (await this.#chain.newest()).newest.number + 1));
    this.#searches.add(search);
    try {
      if (!search.isDone) await Promise.race([search.completed.promise, this.#read(search)]);
    } finally {
      this.#searches.delete(search);
    }
    if (!search.receipt && absentBelow(call.transaction) < end) {
      throw new UnavailableError(`block ${absentBelow(call.transaction)} is not available yet`);
    }
    return search.receipt;
  }

  /** @param {Search} search */
  async #read(search) {
    await this.#streams.acquire();
    try {
      if (search.isDone) return;
      search.call.check();
      for await (const block of this.#chain.blocks(absentBelow(search.call.transaction), search.end, 0)) {
        for (const one of this.#searches) one.inspect(block);
        if (search.isDone) return;
        search.call.check();
      }
    } finally {
      this.#streams.release();
    }
  }
}

exports.Searches = Searches;
exports.agreedEnd = agreedEnd;
exports.coveringHeight = coveringHeight;
exports.endHeight = endHeight;
exports.overlappingQuorum = overlappingQuorum;
exports.reachedHeight = reachedHeight;
