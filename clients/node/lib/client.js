'use strict';
// A channel client that fails over between orderers.

const { inspect, types } = require('node:util');
const { Call } = require('./call.js');
const { Chain } = require('./chain.js');
const { readConnectionFile } = require('./connection-file.js');
const { Cursor, formatPosition, keepWindow, parsePosition, positionLost, readRecords } = require('./cursor.js');
const { Filters } = require('./earlier.js');
const { ClosedError, RefusedError, UntrustedError } = require('./errors.js');
const { fetchProof } = require('./prover.js');
const { isSaved, originOf, readChannelHeader, restore } = require('./saved.js');
const { endHeight } = require('./search.js');
const { stoppable } = require('./stoppable.js');
const { Submitter } = require('./submission.js');
const { transactions } = require('./transaction.js');
const { PROOFS_MAX, Window } = require('./window.js');

/** @typedef {import('./cursor.js').Place} Place */
/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */
/** @typedef {{ signal?: AbortSignal | undefined }} SubmitOptions */
/** @typedef {SubmitOptions & { until?: number | 'end' | undefined, dropRepeats?: boolean | undefined }} FollowOptions */

class Client {
  #chain;
  #submitter;
  #patience;
  #submissions = new Window();
  #reads = new Window();
  #proofs = new Window(PROOFS_MAX);
  #filters = new Filters((first, end) =>
    this.#withTransactions(this.#chain.blocks(first, end, this.#patience, { untilPruned: true })),
  );

  /**
   * Reads a connection file. `patience` is the timeout in milliseconds for any call that makes no progress.
   * @param {string} connectionFile
   * @param {{ patience?: number | undefined }} [options]
   */
  constructor(connectionFile, options = {}) {
    if (typeof connectionFile !== 'string') throw wrongType('connectionFile', 'a path', connectionFile);
    checkOptions(options, { patience: 'number' });
    this.#patience = options.patience ?? 180_000;
    if (!(this.#patience >= 0)) throw new RangeError(`patience must be at least 0 milliseconds, not ${this.#patience}`);
    this.#chain = new Chain(readConnectionFile(connectionFile));
    this.#submitter = new Submitter(this.#chain);
  }

  /** Closes the connections, which ends `follow`. Safe to call twice. */
  close() {
    this.#chain.discovery.close();
  }

  /** For `using client = new Client(file)`. */
  [Symbol.dispose]() {
    this.close();
  }

  /**
   * Returns the number of blocks in the channel. Following from this number delivers only new transactions.
   *
   * Rejects with UnavailableError if the orderers that respond may all lack the newest blocks.
   */
  async height() {
    return this.#height();
  }

  /** @param {AbortSignal} [signal] */
  async #height(signal) {
    const attempt = () => {
      signal?.throwIfAborted();
      return endHeight(this.#chain);
    };
    return this.#read((deadline) => deadline.retry(attempt));
  }

  /**
   * @template Result
   * @param {(deadline: import('./deadline.js').Deadline) => Promise<Result>} work
   */
  #read(work, window = this.#reads) {
    const deadline = this.#chain.deadline(this.#patience);
    return window.run(deadline, () => work(deadline));
  }

  /**
   * Signs a transaction with the channel's height. Save the result to submit it again after a crash.
   * @param {string | Uint8Array} data
   * @returns {Promise<SignedTransaction>}
   */
  async prepare(data) {
    const bytes = toBytes(data);
    await this.#read((deadline) => deadline.retry(this.#submitter.refreshHeight));
    const transaction = this.#submitter.sign(bytes);
    originOf(transaction).isShared = true;
    return transaction;
  }

  /**
   * Submits a transaction and resolves to its ID once it is in a block. It is ordered only once.
   *
   * Concurrent calls are ordered in any order. `signal` stops the sending: the call rejects with UnknownOutcomeError if
   * the transaction may still be ordered, and otherwise with AbortError.
   * @param {string | Uint8Array | SignedTransaction} data
   * @param {SubmitOptions} [options]
   */
  async submit(data, options = {}) {
    return (await this.submitWithReceipt(data, options)).txId;
  }

  /**
   * Like `submit`, but also returns the block and the index of the transaction.
   * @param {string | Uint8Array | SignedTransaction} data
   * @param {SubmitOptions} [options]
   */
  async submitWithReceipt(data, options = {}) {
    // `Array.map` passes an index.
    if (typeof options !== 'number') checkOptions(options, { signal: 'object' });
    const input = isData(data) ? toBytes(data) : this.#restore(data);
    const source = isData(input) ? () => this.#submitter.sign(input) : input;
    const { length } = isData(input) ? input : input.data;
    const call = new Call(source, this.#chain.deadline(this.#patience), options.signal);
    return call.run(() => this.#submissions.run(call.deadline, () => this.#submit(call), length));
  }

  /** @param {SignedTransaction} data */
  #restore(data) {
    const transaction = restore(data);
    if (!transaction) throw wrongType('data', 'a string, a Uint8Array or a signed transaction', data);
    const channel = readChannelHeader(transaction.envelope).bytes(4).toString();
    if (channel !== this.#chain.signer.channel) {
      throw new RangeError(`the transaction is signed for channel ${channel}, not ${this.#chain.signer.channel}`);
    }
    return transaction;
  }

  /** @param {Call} call */
  async #submit(call) {
    call.check();
    const { discovery, signer } = this.#chain;
    try {
      return await this.#submitter.submit(call);
    } catch (error) {
      // Another certificate gives another ID, so a presigned transaction is never signed again.
      const maySignAgain = error instanceof RefusedError && !call.isPresigned && !call.mayBeOrdered;
      if (!maySignAgain || !(await discovery.hasRenewed(signer))) throw error;
      call.signAgain();
      return this.#submitter.submit(call);
    }
  }

  /**
   * Yields transactions in order, each once, from a block or after a `position` or cursor.
   *
   * Waits for new transactions. Throws PositionLostError if another block has replaced the position's block.
   *
   * Fails over when an orderer is down or has pruned a block. Existing blocks are delivered even while the channel is
   * not ordering. After an error, follow again from the last position.
   *
   * `until` is a height, or 'end' for the channel's height when reading starts. The iteration then ends after the last
   * block below that height. If the client is closed earlier, it throws ClosedError.
   *
   * A transaction that repeats an earlier one is skipped, also one from before `start`, unless `dropRepeats` is false.
   * Only the previous 200,000 count for a transaction that this project's libraries have not signed.
   *
   * `signal` ends the iteration with AbortError, and `return()` ends it normally. Both also end a wait for a block.
   * @param {number | string | Cursor} [start]
   * @param {FollowOptions} [options]
   * @returns {AsyncGenerator<import('./transaction.js').Transaction, void>}
   */
  follow(start = 0, options = {}) {
    // `#follow` reports a wrong type.
    const signal = typeof options?.signal === 'object' ? options.signal : undefined;
    return stoppable((stop) => this.#follow(start, options, stop), signal);
  }

  /** @param {number | string | Cursor} start @param {FollowOptions} options @param {AbortSignal} signal */
  async *#follow(start, options, signal) {
    const untilType = options?.until === 'end' ? 'string' : 'number';
    checkOptions(options, { until: untilType, dropRepeats: 'boolean', signal: 'object' });
    const { channel } = this.#chain.signer;
    const { first, place } = readStart(start, channel);
    if (place && place.channel !== channel) throw new UntrustedError(`the cursor belongs to channel ${place.channel}`);
    const blocks = await this.#blocks(first, options.until, { mustExist: typeof start === 'string', signal });
    let filter;
    try {
      for await (const { block, found } of this.#withTransactions(blocks)) {
        const isResumed = place?.block === block.number;
        if (isResumed && block.hash().toString('hex') !== place.hash) {
          throw positionLost(`block ${block.number} has another hash`);
        }
        signal.throwIfAborted();
        if (options.dropRepeats !== false) filter ??= this.#openFilter(start, place, block);
        for (const transaction of found) {
          const isProcessed = isResumed && transaction.place.index <= place.index;
          if (filter ? !(await filter.isNew(transaction, block, isProcessed)) : isProcessed) continue;
          if (filter) this.#filters.share(filter.window);
          yield transaction;
        }
        if (filter) this.#filters.share(filter.window, block);
      }
    } catch (error) {
      if (!(error instanceof ClosedError && options.until === undefined)) throw error;
    }
  }

  /** @param {AsyncIterable<import('./messages.js').Block>} blocks */
  async *#withTransactions(blocks) {
    let config;
    for await (const block of blocks) {
      if (!config || block.isConfig()) config = this.#chain.trust.configOf(block);
      yield { block, found: transactions(this.#chain.signer.channel, block, config?.organisations) };
    }
  }

  /**
   * @param {number | string | Cursor} start @param {Place | undefined} place
   * @param {import('./messages.js').Block} first
   */
  #openFilter(start, place, first) {
    const cursor = start instanceof Cursor ? start : undefined;
    const filter = this.#filters.open(first, place && formatPosition(place), place && cursor && readRecords(cursor));
    if (cursor) keepWindow(cursor, filter.window);
    return filter;
  }

  /** @param {number} first @param {FollowOptions['until']} until @param {import('./chain.js').ReadOptions} options */
  async #blocks(first, until, options) {
    if (until === undefined) return this.#chain.follow(first, this.#patience, options);
    if (until === 'end') until = Math.max(await this.#height(options.signal), options.mustExist ? first + 1 : 0);
    return this.#chain.blocks(first, checkNumber('until', until), this.#patience, options);
  }

  /**
   * Fetches a proof of a transaction, which anyone can check offline with `verifyProof`.
   *
   * The proof starts at config block `fromConfig`, which its verifiers must trust. If too few orderers can sign
   * statements, a proof must contain the block's other transactions. That rejects with RefusedError unless `wholeBlock`
   * is true.
   * @param {import('./transaction.js').Receipt | import('./transaction.js').Transaction} position
   * @param {{ fromConfig?: number | undefined, wholeBlock?: boolean | undefined }} [options]
   */
  async proof(position, options = {}) {
    checkOptions(options, { fromConfig: 'number', wholeBlock: 'boolean' });
    if (typeof position?.txId !== 'string') throw wrongType('position', 'a receipt or a transaction', position);
    const index = checkNumber('index', 'place' in position ? position.place.index : position.index);
    const receipt = { txId: position.txId, block: checkNumber('block', position.block), index };
    const start = checkNumber('fromConfig', options.fromConfig ?? 0);
    const proof = await this.#read(
      (deadline) => fetchProof(this.#chain, receipt, start, this.#patience, deadline),
      this.#proofs,
    );
    if (proof.proven.disclosesBlock && !options.wholeBlock) {
      throw new RefusedError(
        'too few orderers can sign statements, so the proof would disclose the other transactions ' +
          `of block ${receipt.block}; pass wholeBlock: true to accept that`,
      );
    }
    return proof;
  }
}

/** @param {number | string | Cursor} start @param {string} channel */
function readStart(start, channel) {
  if (typeof start === 'number') return { first: checkNumber('start', start) };
  if (typeof start !== 'string' && !(start instanceof Cursor)) {
    throw wrongType('start', 'a block number, a position or a Cursor', start);
  }
  const place = start instanceof Cursor ? start.place : parsePosition(start, channel);
  return { first: place?.block ?? 0, place };
}

/** @param {string} name @param {number} value */
function checkNumber(name, value) {
  if (Number.isSafeInteger(value) && value >= 0) return value;
  throw new RangeError(`${name} must be a number from 0, not ${value}; height() returns the number of the next block`);
}

/** @param {string | Uint8Array} data */
function toBytes(data) {
  if (!isData(data)) throw wrongType('data', 'a string or a Uint8Array', data);
  const bytes = Buffer.from(data);
  if (isSaved(bytes)) throw new RangeError('data is a saved transaction; load it with loadTransaction()');
  return bytes;
}

/** @param {unknown} data @returns {data is string | Uint8Array} */
function isData(data) {
  return typeof data === 'string' || types.isUint8Array(data);
}

/** @param {object} options @param {Record<string, string>} known The type of each option. */
function checkOptions(options, known) {
  if (typeof options !== 'object' || !options) throw wrongType('options', 'an object', options);
  for (const [name, value] of Object.entries(options)) {
    if (!known[name]) throw new TypeError(`unknown option ${name}; expected ${Object.keys(known).join(', ')}`);
    if (value !== undefined && typeof value !== known[name]) throw wrongType(name, `a ${known[name]}`, value);
  }
}

/** @param {string} name @param {string} expected @param {unknown} value */
function wrongType(name, expected, value) {
  return new TypeError(`${name} must be ${expected}, not ${inspect(value, { depth: -1 })}`);
}

exports.Client = Client;
