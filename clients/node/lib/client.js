'use strict';
// A channel client that fails over between orderers.

const { randomBytes } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const { readConnectionFile } = require('./connection-file.js');
const { Cursor } = require('./cursor.js');
const { ClosedError, RefusedError, UnavailableError, UnknownOutcomeError, UntrustedError } = require('./errors.js');
const { HeaderType, Message, Status, batchTimeout, encode, statusName, withHeight } = require('./messages.js');
const { CONNECT, IdleError, NotFoundError, Orderer, SETTLE, SILENCE } = require('./orderer.js');
const { transactionId } = require('./signer.js');
const { Trust, faultyMax } = require('./trust.js');

/** @typedef {import('./messages.js').Block} Block */
/** @typedef {import('./cursor.js').Place} Place */

// All times are in milliseconds.

/** Polling interval. */
const PAUSE = 200;
/** Interval for reopening the block stream on the most advanced orderer, in case the current one has stalled. */
const STREAM = 60_000;
/**
 * Maximum number of blocks cached for submissions that search for their transaction. With default settings a block is
 * at most 10 MB.
 */
const RECENT_MAX = 8;
const FOR_EVER = Number.MAX_SAFE_INTEGER;

/**
 * A transaction that is safe to resubmit until it is in a block. It is ordered only once.
 * @typedef {object} SignedTransaction
 * @property {string} txId
 * @property {Buffer} data
 * @property {Buffer} nonce
 * @property {number} type
 * @property {Buffer} envelope
 * @property {number} [firstBlock] The earliest block that can contain it. Absent if it was never sent.
 * @property {number} pendingUntil Until when an orderer may put it into a block; 0 if none can.
 * @property {string} doubt Why the outcome is unknown.
 * @property {boolean} isOrdered
 * @property {boolean} [hasEarlierCopy] Whether an earlier attempt has ended without proof that it is in no block.
 */

/**
 * A transaction in a block, submitted by the organisation `mspId`.
 * @typedef {{ data: Buffer, txId: string, mspId: string, block: number, place: Place }} Transaction
 */

class Client {
  #signer;
  #orderers;
  #trust;
  /** @type {Map<Orderer, number>} */
  #avoidedUntil = new Map();
  #patience;
  #preferred = 0;
  /** @type {number} */
  #type = HeaderType.MESSAGE;
  /** Shared by all submissions that ask at about the same time. */
  #newest = shared(() => this.#choose(), PAUSE);
  /** @type {Map<number, Promise<Block>>} the last blocks in which submissions looked for themselves */
  #recent = new Map();

  /**
   * Reads a connection file. `patience` is the timeout in milliseconds for any call that makes no progress.
   * @param {string} connectionFile
   * @param {{ patience?: number }} [options]
   */
  constructor(connectionFile, { patience = 180_000 } = {}) {
    const { signer, addresses, genesis, tls } = readConnectionFile(connectionFile);
    this.#signer = signer;
    this.#orderers = [...new Set(addresses)].map((address) => new Orderer(address, tls));
    this.#trust = new Trust(this.#orderers, genesis, (orderer, number) =>
      orderer.block(this.#seek(number, number, true), SILENCE),
    );
    this.#patience = patience;
  }

  /** Closes the connections, which ends `follow`. Safe to call twice. */
  close() {
    for (const orderer of this.#orderers) orderer.close();
  }

  /** For `using client = new Client(file)`. */
  [Symbol.dispose]() {
    this.close();
  }

  /** Returns the number of blocks in the channel. Following from this number delivers only new transactions. */
  async height() {
    return this.#height(Date.now() + this.#patience);
  }

  /**
   * Signs a transaction without sending it. Save its ID to find it if your program exits before the response.
   * @param {string | Uint8Array} data
   * @returns {SignedTransaction}
   */
  sign(data) {
    const [bytes, nonce, type] = [Buffer.from(data), randomBytes(24), this.#type];
    const envelope = this.#signer.envelope(type, bytes, nonce);
    return {
      txId: this.#signer.txId(nonce),
      data: bytes,
      nonce,
      type,
      envelope,
      pendingUntil: 0,
      doubt: '',
      isOrdered: false,
    };
  }

  /**
   * Submits a transaction and resolves to its ID once it is in a block. It is ordered only once.
   *
   * If an orderer fails, the client searches the blocks for the transaction, and resends it only when the earlier
   * attempt can no longer be ordered.
   * @param {string | Uint8Array | SignedTransaction} data
   */
  async submit(data) {
    const transaction = typeof data === 'string' || data instanceof Uint8Array ? this.sign(data) : data;
    const deadline = Date.now() + this.#patience;
    transaction.firstBlock ??= await this.#height(deadline);
    try {
      await this.#commit(transaction, deadline);
    } catch (error) {
      const deniesOrdering = error instanceof RefusedError || error instanceof UnavailableError;
      if (deniesOrdering && transaction.hasEarlierCopy) throw new UnknownOutcomeError(transaction.txId, error.message);
      throw error;
    }
    return transaction.txId;
  }

  /** @param {SignedTransaction} transaction @param {number} deadline */
  async #commit(transaction, deadline) {
    /** @type {Map<number, string>} */
    const refusals = new Map();
    let [node, isSent] = [this.#preferred, false];
    while (!transaction.isOrdered && !(await this.#finds(transaction, deadline))) {
      const answer = await this.#send(node, transaction);
      if (answer.status === Status.SUCCESS && !this.#trust.isBft) {
        transaction.isOrdered = true;
        break;
      }
      isSent ||= !answer.isUnsent;
      if (answer.status === Status.SUCCESS) {
        // A single member's response proves nothing, so wait for the block.
        transaction.pendingUntil = Date.now() + SETTLE;
        transaction.doubt = 'it was acknowledged but is not yet in a block signed by a quorum';
      } else if (answer.status !== Status.SERVICE_UNAVAILABLE) {
        refusals.set(node, answer.reason);
        this.#checkRefusal(answer, transaction, refusals);
      } else if (!answer.pending) {
        await sleep(PAUSE);
      }
      node = this.#preferred = (node + 1) % this.#orderers.length;
      if (!transaction.pendingUntil && Date.now() >= deadline) {
        // A faulty member may order a transaction that it has rejected.
        transaction.hasEarlierCopy ||= isSent && this.#trust.isBft;
        throw new UnavailableError(answer.reason);
      }
    }
  }

  /**
   * Yields transactions in order and exactly once, from a block or after a cursor. Waits for new transactions.
   *
   * Fails over when an orderer is down or has pruned a block. Existing blocks are delivered even while the channel is
   * not ordering. After an error, follow again from the cursor.
   * @param {number | Cursor} [start]
   * @returns {AsyncGenerator<Transaction, void>}
   */
  async *follow(start = 0) {
    const place = start instanceof Cursor ? start.place : undefined;
    const first = start instanceof Cursor ? (place?.block ?? 0) : start;
    const { channel } = this.#signer;
    if (place && place.channel !== channel) throw new UntrustedError(`the cursor belongs to channel ${place.channel}`);
    for await (const block of this.#followBlocks(first)) {
      const isResumed = place?.block === block.number;
      if (isResumed && block.hash().toString('hex') !== place.hash) {
        throw new UntrustedError(`block ${block.number} does not match the cursor's block hash`);
      }
      for (const transaction of transactions(channel, block)) {
        if (!isResumed || transaction.place.index > place.index) yield transaction;
      }
    }
  }

  /** @param {number} node @param {SignedTransaction} transaction */
  async #send(node, transaction) {
    // Recorded before sending, because a caller that interrupts this may resubmit the transaction.
    transaction.pendingUntil = Date.now() + SILENCE + SETTLE;
    transaction.doubt = 'the submission was interrupted';
    const { envelope, firstBlock = 0 } = transaction;
    const answer = await this.#orderer(node).submit(this.#trust.isBft ? withHeight(envelope, firstBlock) : envelope);
    // One BFT member must not rule out a resend, which the stated height makes safe.
    const pending = this.#trust.isBft ? Math.min(answer.pending, SETTLE) : answer.pending;
    transaction.pendingUntil = pending && Date.now() + pending;
    transaction.doubt = answer.reason;
    return answer;
  }

  /** @param {number} node */
  #orderer(node) {
    return /** @type {Orderer} */ (this.#orderers[node]);
  }

  /**
   * Throws the rejection, unless another orderer or header type may succeed.
   * @param {import('./orderer.js').Answer} answer
   * @param {SignedTransaction} transaction
   * @param {Map<number, string>} refusals The reasons so far, by orderer.
   */
  #checkRefusal({ reason, status }, transaction, refusals) {
    if (reason.includes('endorser transactions') && transaction.type === HeaderType.MESSAGE) {
      // A BFT channel orders only this type. The ID is unchanged because the nonce is.
      this.#type = transaction.type = HeaderType.ENDORSER_TRANSACTION;
      transaction.envelope = this.#signer.envelope(transaction.type, transaction.data, transaction.nonce);
      refusals.clear();
      return;
    }
    const invalid = [...refusals.values()].filter((one) => !one.includes('channel does not exist'));
    if (invalid.length >= this.#trust.witnesses || refusals.size === this.#orderers.length) {
      throw new RefusedError(`refused with ${statusName(status)}: ${reason}`);
    }
  }

  /**
   * Searches the blocks for the transaction for as long as an earlier attempt may still be ordered.
   * @param {SignedTransaction} transaction
   * @param {number} deadline
   */
  async #finds(transaction, deadline) {
    /** @type {number | undefined} */
    let batchTimeout;
    while (transaction.pendingUntil) {
      transaction.hasEarlierCopy = true;
      try {
        batchTimeout ??= await this.#batchTimeout();
        const isLastLook = Date.now() - PAUSE >= transaction.pendingUntil + batchTimeout;
        if (await this.#isFound(transaction)) {
          transaction.isOrdered = true;
          return true;
        }
        if (isLastLook) return false;
      } catch (error) {
        if (error instanceof ClosedError) throw new UnknownOutcomeError(transaction.txId, error.message);
        // It may be in blocks that no orderer currently serves.
        if (!(error instanceof UnavailableError)) throw error;
      }
      if (Date.now() >= deadline) throw new UnknownOutcomeError(transaction.txId, transaction.doubt);
      await sleep(PAUSE);
    }
    return false;
  }

  /**
   * Returns whether the transaction is in a block that has not been searched yet.
   * @param {SignedTransaction} transaction
   */
  async #isFound(transaction) {
    const { orderer, newest } = await this.#newest();
    // Any orderer can alter the rest of an envelope without invalidating it.
    const start = encode({ 1: new Message(transaction.envelope).bytes(1) });
    for (let number = transaction.firstBlock ?? 0; number <= newest.number; number += 1) {
      const block = await this.#block(orderer, number);
      if (block.entries.some((entry) => entry.subarray(0, start.length).equals(start))) return true;
      transaction.firstBlock = number + 1;
    }
    return false;
  }

  /**
   * @param {Orderer} orderer
   * @param {number} number
   */
  #block(orderer, number) {
    const known = this.#recent.get(number);
    if (known) return known;
    const block = this.#deliverOne(orderer, number).then(async ({ block, source }) => {
      await this.#check(undefined, block, number, source);
      return block;
    });
    this.#recent.set(number, block);
    block.catch(() => this.#recent.delete(number));
    const [oldest] = this.#recent.keys();
    if (this.#recent.size > RECENT_MAX && oldest !== undefined) this.#recent.delete(oldest);
    return block;
  }

  /**
   * Yields blocks with their sources. Other orderers are asked for a block that `preferred` lacks.
   * @param {Orderer} preferred
   * @param {number} first
   * @param {number} last
   * @param {boolean} [isBestEffort]
   * @returns {AsyncGenerator<{ block: Block, source: Orderer }, void>}
   */
  async *#deliver(preferred, first, last, isBestEffort = false) {
    /** @type {Map<Orderer, Error>} */
    const errors = new Map();
    for (let source; (source = [preferred, ...this.#orderers].find((orderer) => !errors.has(orderer)));) {
      try {
        if (errors.size && this.#isAvoided(source)) {
          throw new UnavailableError(`${source.address} has delivered an invalid block`);
        }
        for await (const block of source.deliver(this.#seek(first, last, isBestEffort), STREAM)) {
          yield { block, source };
          first += 1;
          errors.clear();
        }
        return;
      } catch (error) {
        if (!(error instanceof RefusedError || error instanceof UnavailableError)) throw error;
        if (!errors.size && !(error instanceof NotFoundError)) throw error;
        errors.set(source, error);
      }
    }
    const causes = [...errors.values()];
    const Kind = causes.every((error) => error instanceof RefusedError) ? RefusedError : UnavailableError;
    const reasons = causes.map((error) => error.message).join('; ');
    throw new Kind(`no orderer delivers block ${first}, which may be pruned: ${reasons}`);
  }

  /** @param {Orderer} preferred @param {number} number */
  async #deliverOne(preferred, number) {
    for await (const delivered of this.#deliver(preferred, number, number)) return delivered;
    throw new UnavailableError(`block ${number} was not delivered`);
  }

  /**
   * Verifies the block that follows `previous`. After a fault on a BFT channel, other orderers are tried.
   * @param {Block | undefined} previous
   * @param {Block} block
   * @param {number} number
   * @param {Orderer} source
   */
  async #check(previous, block, number, source) {
    try {
      checkLink(previous, block, number);
      await this.#trust.check(block, source);
    } catch (error) {
      if (!this.#trust.isBft || !(error instanceof Error)) throw error;
      this.#avoidedUntil.set(source, Date.now() + STREAM);
      if (this.#orderers.every((orderer) => this.#isAvoided(orderer))) throw error;
      throw new UnavailableError(`${source.address}: ${error.message}`, { cause: error });
    }
  }

  /** @param {Orderer} orderer */
  #isAvoided(orderer) {
    return Date.now() < (this.#avoidedUntil.get(orderer) ?? 0);
  }

  /** Returns the channel's batch timeout in milliseconds. */
  async #batchTimeout() {
    const { orderer, newest } = await this.#newest();
    return batchTimeout((await this.#deliverOne(orderer, newest.lastConfig)).block);
  }

  /** @param {number} number @returns {AsyncGenerator<Block, void>} */
  async *#followBlocks(number) {
    /** @type {Block | undefined} */
    let previous;
    let heard = Date.now();
    for (;;) {
      try {
        const { orderer, newest, isOrdering } = await this.#chooseReader();
        if (number > newest.number + 1) {
          throw new UnavailableError(`block ${number} is not available yet: the newest block is ${newest.number}`);
        }
        if (isOrdering && number > newest.number) heard = Date.now();
        else if (!isOrdering && Date.now() - heard >= this.#patience) {
          throw new UnavailableError(
            'no orderer is currently ordering the channel; all available blocks have been read',
          );
        }
        for await (const { block, source } of this.#deliver(orderer, number, FOR_EVER, !isOrdering)) {
          await this.#check(previous, block, number, source);
          yield block;
          [previous, number, heard] = [block, number + 1, Date.now()];
        }
      } catch (error) {
        if (error instanceof ClosedError) return;
        if (error instanceof IdleError) continue;
        if (!(error instanceof UnavailableError) || Date.now() - heard >= this.#patience) throw error;
        await sleep(PAUSE);
      }
    }
  }

  /** Returns an orderer, its newest block, and whether it is ordering the channel. Prefers one that is. */
  async #chooseReader() {
    try {
      return { ...(await this.#choose()), isOrdering: true };
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error;
      return { ...(await this.#choose(true)), isOrdering: false };
    }
  }

  /** @param {number} deadline */
  async #height(deadline) {
    for (;;) {
      try {
        return (await this.#newest()).newest.number + 1;
      } catch (error) {
        if (!(error instanceof UnavailableError) || Date.now() >= deadline) throw error;
        await sleep(PAUSE);
      }
    }
  }

  /**
   * Returns the most advanced orderer and its newest header. `isBestEffort` allows orderers that may lag.
   * @param {boolean} [isBestEffort]
   */
  async #choose(isBestEffort = false) {
    const request = this.#seek(undefined, undefined, isBestEffort);
    const answers = await Promise.allSettled(
      this.#orderers.map(async (orderer) => ({ orderer, newest: await orderer.block(request, CONNECT) })),
    );
    const found = answers.flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []));
    const errors = answers.flatMap((answer) => (answer.status === 'rejected' ? [answer.reason] : []));
    if (found.length) {
      const members = answers.length - errors.filter(lacksChannel).length;
      await this.#trust.learn(found, members);
      const others = found.filter(({ orderer }) => !this.#isAvoided(orderer));
      const usable = (others.length ? others : found).sort((a, b) => b.newest.number - a.newest.number);
      // Faulty members may claim any height.
      const chosen = usable[this.#trust.isBft ? Math.min(faultyMax(members), usable.length - 1) : 0];
      if (chosen) return chosen;
    }
    // Only transient errors are worth retrying.
    throw errors.find((error) => error instanceof UnavailableError) ?? errors[0];
  }

  /**
   * Builds a request for blocks. Without numbers, requests the header of the newest block.
   * @param {number} [first]
   * @param {number} [last]
   * @param {boolean} [isBestEffort]
   */
  #seek(first, last, isBestEffort = false) {
    /** @param {number | undefined} number */
    const position = (number) => encode(number === undefined ? { 1: '' } : { 3: encode({ 1: number }) });
    const isHeader = first === undefined;
    const seek = encode({ 1: position(first), 2: position(last), 4: Number(isBestEffort), 5: Number(isHeader) });
    return this.#signer.envelope(HeaderType.DELIVER_SEEK_INFO, seek, randomBytes(24));
  }
}

/**
 * Wraps a function so that it runs at most once per interval and all callers share the result.
 * @template Answer
 * @param {() => Answer} work
 * @param {number} interval
 */
function shared(work, interval) {
  let since = -Infinity;
  /** @type {Answer} */
  let answer;
  return () => {
    if (Date.now() - since >= interval) [since, answer] = [Date.now(), work()];
    return answer;
  };
}

/**
 * An orderer that forbids reading still counts as a member: all correct ones do so during a migration.
 * @param {unknown} error
 */
function lacksChannel(error) {
  return error instanceof NotFoundError;
}

/** @param {Block | undefined} previous @param {Block} block @param {number} number */
function checkLink(previous, block, number) {
  const isNext = block.number === number && (!previous || block.previousHash.equals(previous.hash()));
  if (!isNext || !block.hasItsData()) {
    throw new UntrustedError(`block ${number} does not continue the chain that was followed`);
  }
}

/** @param {string} channel @param {Block} block @returns {Generator<Transaction, void>} */
function* transactions(channel, block) {
  const hash = block.hash().toString('hex');
  for (const [index, entry] of block.entries.entries()) {
    const transaction = readTransaction(entry);
    if (transaction)
      yield { ...transaction, block: block.number, place: { channel, block: block.number, hash, index } };
  }
}

/** @param {Buffer} entry */
function readTransaction(entry) {
  try {
    const payload = new Message(entry).message(1);
    const header = payload.embedded(1);
    if (header.message(1).uint32(1) === HeaderType.CONFIG) return undefined;
    const signatureHeader = header.message(2);
    const creator = signatureHeader.bytes(1);
    const mspId = new Message(creator).bytes(1).toString();
    return { data: payload.bytes(2), txId: transactionId(signatureHeader.bytes(2), creator), mspId };
  } catch (error) {
    if (error instanceof RangeError) return undefined; // orderers accept none of these
    throw error;
  }
}

module.exports = { Client };
