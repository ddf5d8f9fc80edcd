'use strict';
// Builds a proof from the blocks of one orderer and the statements of all (docs/spec/proofs.md).

const { unpadded } = require('./certificate.js');
const { STREAM, isNotFound, ordererFault } = require('./chain.js');
const { ChannelConfig } = require('./config.js');
const { Deadline } = require('./deadline.js');
const { ClientError, RefusedError, UnavailableError, UntrustedError } = require('./errors.js');
const { gather, suspectsLast } = require('./gather.js');
const { History, SEARCH_TIME_MAX } = require('./history.js');
const { HeaderType, Message, Status, encode, isMalformed } = require('./messages.js');
const { messages, unlessMalformed } = require('./msp.js');
const { SILENCE, seek } = require('./orderer.js');
const {
  HASH_BYTES,
  PROOF_BYTES_MAX,
  VerifiedConfig,
  isValidTime,
  statementTime,
  verify,
  write,
} = require('./proof.js');
const { newNonce } = require('./signer.js');

/** @typedef {import('./chain.js').Chain} Chain */
/** @typedef {import('./messages.js').Block} Block */
/** @typedef {import('./orderer.js').Orderer} Orderer */
/** @typedef {import('./transaction.js').Receipt} Receipt */

/**
 * A proof that was fetched and verified.
 * @typedef {object} Proof
 * @property {Buffer} bytes The content of the proof file.
 * @property {import('./proof.js').Proven} proven
 */

/**
 * Tries each orderer as the source of the blocks, for up to `patience` while any is unavailable.
 * @param {Chain} chain @param {Receipt} receipt @param {number} fromConfig @param {number} patience
 * @param {Deadline} deadline
 * @returns {Promise<Proof>}
 */
async function fetchProof(chain, receipt, fromConfig, patience, deadline) {
  if (fromConfig && fromConfig > (await deadline.retry(() => chain.newest())).newest.number) {
    throw new RefusedError(`config block ${fromConfig} does not exist`, { status: Status.NOT_FOUND });
  }
  deadline.start = Infinity; // a long history may take any time, so each later step has its own timeout
  const genesis = await configBlock(chain, 0, patience);
  const start = fromConfig ? await configBlock(chain, fromConfig, patience) : genesis;
  return new Deadline(patience).retry(async () => {
    const errors = [];
    const sources = suspectsLast(chain.orderers).map((source) => ({ source, isStrict: true }));
    for (const { source, isStrict } of sources) {
      try {
        return await new Prover(chain, source, Math.max(patience, STREAM), isStrict).prove(receipt, genesis, start);
      } catch (error) {
        const message = `the blocks of ${source.address} give no valid proof`;
        errors.push(isMalformed(error) ? new UntrustedError(`${message}: ${error.message}`) : ordererFault(error));
        // A quorum may need a consenter that only this package rejects.
        if (isMalformed(error) && isStrict && chain.trust.isBft) sources.push({ source, isStrict: false });
      }
    }
    throw errors.find((error) => error instanceof UnavailableError) ?? errors[0];
  });
}

/** @param {Chain} chain @param {number} number @param {number} patience */
async function configBlock(chain, number, patience) {
  for await (const block of chain.blocks(number, number + 1, patience)) {
    if (block.isConfig()) return block;
  }
  throw new RefusedError(`block ${number} is not a config block`, { status: Status.BAD_REQUEST });
}

/** @param {number} size */
function checkSize(size) {
  if (size <= PROOF_BYTES_MAX) return;
  const reason = `the proof would exceed ${PROOF_BYTES_MAX >> 20} MiB; start it at a later config with fromConfig`;
  throw new RefusedError(reason, { status: Status.REQUEST_ENTITY_TOO_LARGE });
}

/** @param {Block} block */
function record(block) {
  return encode({ 3: block.number, 4: block.previousHash, 5: Buffer.concat(block.entries) });
}

class StrictConfig extends ChannelConfig {
  /** @override @param {number} id */
  consenter(id) {
    const entry = this.consenters.get(id);
    return entry && this.organisations.member(encode({ 1: entry.bytes(4), 2: entry.bytes(5) }));
  }
}

/**
 * Omits invalid consenters, because `ordain verify` rejects a proof that has the signature of one.
 * @param {VerifiedConfig} config
 */
function strict(config) {
  const { block, isBft } = config;
  if (!isBft) return config;
  return Object.assign(new VerifiedConfig(new Message(record(block))), { config: new StrictConfig(block) });
}

/**
 * Encodes the value of a block's metadata, and those of its signatures that a proof may contain.
 * @param {Block} block @param {VerifiedConfig} config
 */
function signed(block, config) {
  // This also limits the number of signatures.
  if (!config.config.hasSigned(block)) throw new RangeError(`block ${block.number} lacks valid signatures`);
  const value = block.metadata.bytes(1);
  const valid = new Map();
  for (const signature of messages(block.metadata, 2)) {
    const header = signature.bytes(config.isBft ? 3 : 1);
    // A faulty member may have padded a signature that the quorum needs.
    for (const form of [unpadded(signature.bytes(2)), signature.bytes(2)]) {
      const key = config.blockSigner(block, value, header, form)?.certificate.key;
      if (key && !valid.has(key)) valid.set(key, encode({ 2: encode({ 1: header, 2: form }) }));
    }
  }
  return Buffer.concat([encode({ 1: value }), ...valid.values()]);
}

/** One attempt. The source is not trusted. */
class Prover {
  #chain;
  #source;
  #timeout;
  #isStrict;

  /** @param {Chain} chain @param {Orderer} source @param {number} timeout @param {boolean} isStrict */
  constructor(chain, source, timeout, isStrict) {
    this.#chain = chain;
    this.#source = source;
    this.#timeout = timeout;
    this.#isStrict = isStrict;
  }

  /** @param {Receipt} receipt @param {Block} genesis @param {Block} start */
  async prove({ txId, block: number, index }, genesis, start) {
    const newest = await this.#block(undefined);
    const block = await this.#block(number);
    const entry = block.entries[index];
    if (!entry) throw new RefusedError(`block ${number} has no envelope ${index}`, { status: Status.NOT_FOUND });
    const { records, last } = await this.#configs(start, newest);
    /** @type {Buffer[]} */
    const parts = [...records.map((one) => encode({ 1: one })), encode({ 2: number, 3: index, 4: entry })];
    const statements = await this.#statements(new Message(Buffer.concat(parts)), genesis, strict(last));
    let { isBft } = last;
    if (statements.length) {
      parts.push(...statements, encode({ 7: start.number ? genesis.hash() : '' }));
    } else {
      // A block after the last config has the signatures of the current orderers.
      const end = Math.max(Math.min(newest.number, last.block.number + 1), last.block.number, block.number);
      parts.push(encode({ 6: await this.#wholeBlock(block, index, start, end, last) }));
      if (end === last.block.number) isBft = last.witnesses.isBft;
    }
    const bytes = write(new Message(Buffer.concat(parts)));
    checkSize(bytes.length);
    const proven = verify(bytes, start.hash());
    if (this.#chain.trust.isBft && !isBft) throw new UnavailableError('no block follows the migration to BFT yet');
    if (proven.txId !== txId) throw new RangeError(`block ${number} has transaction ${proven.txId} there, not ${txId}`);
    return { bytes, proven };
  }

  /** @param {number | undefined} number */
  #block(number) {
    return this.#source.block(seek(this.#chain.signer, number, number, true), SILENCE);
  }

  /**
   * Yields the configs after `start`. Needs only blocks that are never pruned.
   * @param {Block} start @param {Block} newest
   */
  async *#configBlocks(start, newest) {
    let [size, verifiedAt] = [0, performance.now()];
    const checkTime = () => {
      if (performance.now() - verifiedAt > Math.max(this.#timeout, SEARCH_TIME_MAX)) {
        throw new UnavailableError(`timed out fetching the configs from ${this.#source.address}`);
      }
    };
    const fetch = this.#source.header.bind(this.#source, this.#chain.signer);
    for await (const block of new History(start.number + 1, newest.lastConfig, fetch, checkTime)) {
      for (const part of [...block.entries, block.metadata.bytes(1), ...block.metadata.all(2)]) size += part.length;
      checkSize(size);
      yield block;
      verifiedAt = performance.now();
    }
  }

  /** @param {Block} start @param {Block} newest */
  async #configs(start, newest) {
    const records = [record(start)];
    let last = new VerifiedConfig(new Message(record(start)));
    for await (const block of this.#configBlocks(start, newest)) {
      const next = Buffer.concat([signed(block, this.#isStrict ? strict(last) : last), record(block)]);
      last = last.successor(new Message(next));
      records.push(next);
    }
    if (this.#chain.trust.configClaims().some(({ lastConfig }) => lastConfig > last.block.number)) {
      throw new UnavailableError(`${this.#source.address} lacks the current config`);
    }
    return { records, last };
  }

  /**
   * Encodes enough valid signatures, all with a time or none. Returns none if too few orderers can ever sign.
   * @param {Message} file @param {Block} genesis @param {VerifiedConfig} last
   */
  async #statements(file, genesis, last) {
    const signatures = await this.#collect(file, genesis, last, true);
    const enough = enoughOfOneKind(signatures, last.config.keysForProof);
    const chosen = enough ?? (signatures.length ? await this.#collect(file, genesis, last, false) : []);
    return chosen.map((one) => encode({ 5: one }));
  }

  /** @param {Message} file @param {Block} genesis @param {VerifiedConfig} last @param {boolean} acceptsTime */
  async #collect(file, genesis, last, acceptsTime) {
    const statement = last.statement(file, genesis.hash());
    const data = encode({ 1: file.number(2), 2: file.number(3), 3: last.block.number, 4: Number(acceptsTime) });
    const request = this.#chain.signer.envelope(HeaderType.DELIVER_SEEK_INFO, data, newNonce());
    /** @type {Map<string, Buffer>} */
    const valid = new Map();
    const ask = async (/** @type {Orderer} */ orderer) => {
      const response = await orderer.signStatement(request);
      if (!response) return 'unsupported';
      // A signature of any other time then fails verification.
      const time = acceptsTime && isValidTime(response.time) ? response.time : 0;
      const signature = encode({ 1: response.signer, 2: response.signature, 3: time });
      const signer = unlessMalformed(() => last.statementSigner(statement, new Message(signature)));
      if (!signer) return new RangeError(`the signature of ${orderer.address} is invalid`);
      valid.set(signer.certificate.key, signature);
      return 'signed';
    };
    const orderers = [...this.#chain.orderers];
    const needed = last.config.keysForProof;
    // A mixture is not enough, or one member could remove the time by responding first without it.
    const rules = { isEnough: () => Boolean(enoughOfOneKind([...valid.values()], needed)) };
    const results = [...(await gather(orderers, (orderer) => ask(orderer).catch(ordererFault), rules)).values()];
    if (valid.size >= needed) return [...valid.values()];
    // Neither an outage nor faulty members may force the disclosure of the block.
    const undecided = results.filter((result) => result instanceof ClientError && !isNotFound(result)).length;
    const unsupported = results.filter((result) => result === 'unsupported').length;
    if (valid.size + undecided < needed && unsupported >= Math.min(needed, orderers.length)) return [];
    const errors = results.map((result) => (result instanceof Error ? `; ${result.message}` : '')).join('');
    throw new UnavailableError(`a proof needs the signatures of ${needed} orderers, but ${valid.size} signed${errors}`);
  }

  /** @param {Block} block @param {number} index @param {Block} start @param {number} end @param {VerifiedConfig} last */
  async #wholeBlock(block, index, start, end, last) {
    const first = Math.min(block.number, start.number + 1);
    checkSize((end - first + 1) * HASH_BYTES);
    const dataHashes = Buffer.alloc((end - first + 1) * HASH_BYTES);
    const parts = block.entries.filter((_, at) => at !== index).map((entry) => encode({ 4: entry }));
    let number = first;
    for await (const header of this.#source.deliver(seek(this.#chain.signer, first, end, true, true), this.#timeout)) {
      if (number > end) break;
      header.dataHash.copy(dataHashes, (number - first) * HASH_BYTES, 0, HASH_BYTES);
      if (number === end && number > last.block.number)
        parts.push(signed(header, this.#isStrict ? strict(last) : last));
      number += 1;
    }
    return Buffer.concat([...parts, encode({ 3: dataHashes, 5: first > start.number ? '' : block.previousHash })]);
  }
}

/**
 * Returns the timed statements if they are enough, or else the untimed ones if those are.
 * @param {Buffer[]} signatures @param {number} needed
 */
function enoughOfOneKind(signatures, needed) {
  const timed = signatures.filter((one) => statementTime(new Message(one)));
  const untimed = signatures.filter((one) => !timed.includes(one));
  return [timed, untimed].find((kind) => kind.length >= needed);
}

exports.fetchProof = fetchProof;
