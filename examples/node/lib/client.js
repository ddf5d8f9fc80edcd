'use strict';
// The client of a channel, over any of its orderers.

const { randomBytes } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const { readConnectionFile } = require('./connection-file.js');
const { Cursor } = require('./cursor.js');
const { ClosedError, RefusedError, UnavailableError, UnknownOutcomeError, UntrustedError } = require('./errors.js');
const { HeaderType, Message, Status, batchTimeout, encode, statusName } = require('./messages.js');
const { CONNECT, IdleError, NotFoundError, Orderer, SETTLE, SILENCE } = require('./orderer.js');
const { transactionId } = require('./signer.js');
const { Trust, faultyMax } = require('./trust.js');

/** @typedef {import('./messages.js').Block} Block */
/** @typedef {import('./cursor.js').Place} Place */

// All times are in milliseconds.

/** Between looks for something that is not there yet. */
const PAUSE = 200;
/** After this time blocks are asked for anew, from the orderer that has most: the present one may have stalled. */
const STREAM = 60_000;
/** Most blocks that are kept for submissions that look for themselves. With the usual settings a block has 10 MB at most. */
const RECENT_MAX = 8;
const FOR_EVER = Number.MAX_SAFE_INTEGER;

/**
 * A transaction that can be submitted again until it is in a block; it gets there once.
 * @typedef {object} SignedTransaction
 * @property {string} txId
 * @property {Buffer} data
 * @property {Buffer} nonce
 * @property {number} type
 * @property {Buffer} envelope
 * @property {number} [firstBlock] It is in no block before this one. Missing: it was never sent.
 * @property {number} pendingUntil Until when an orderer may put it into a block; 0 if none can.
 * @property {string} doubt Why it is not known whether it is in a block.
 * @property {boolean} isOrdered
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
  /** For all submissions that ask within a moment. */
  #newest = shared(() => this.#choose(), PAUSE);
  /** @type {Map<number, Promise<Block>>} the last blocks in which submissions looked for themselves */
  #recent = new Map();

  /**
   * Reads a connection file. `patience` is the longest time in milliseconds without success, for any call.
   * @param {string} connectionFile
   * @param {{ patience?: number }} [options]
   */
  constructor(connectionFile, { patience = 180_000 } = {}) {
    const { signer, addresses, genesis, tls } = readConnectionFile(connectionFile);
    this.#signer = signer;
    this.#orderers = addresses.map((address) => new Orderer(address, tls));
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

  /** How many blocks the channel has. Following from this number on delivers new transactions only. */
  async height() {
    return this.#height(Date.now() + this.#patience);
  }

  /**
   * Signs a transaction without sending it. Its id finds it if your program ends before the answer.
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
   * Submits a transaction, and resolves to its id once it is in a block, where it gets once.
   *
   * If an orderer fails with it, it is looked for in the blocks, and sent again only if it cannot come any more.
   * @param {string | Uint8Array | SignedTransaction} data
   */
  async submit(data) {
    const transaction = typeof data === 'string' || data instanceof Uint8Array ? this.sign(data) : data;
    const deadline = Date.now() + this.#patience;
    transaction.firstBlock ??= await this.#height(deadline);
    let refusals = 0;
    while (!transaction.isOrdered && !(await this.#finds(transaction, deadline))) {
      const node = this.#preferred;
      const answer = await this.#send(node, transaction);
      if (answer.status === Status.SUCCESS && !this.#trust.isBft) {
        transaction.isOrdered = true;
        break;
      }
      this.#preferred = (node + 1) % this.#orderers.length;
      if (answer.status === Status.SUCCESS) {
        // One member's answer proves nothing: only the block does.
        transaction.pendingUntil = Date.now() + SETTLE;
        transaction.doubt = 'it was acknowledged, and is in no block with the signatures of a quorum yet';
      } else if (answer.status !== Status.SERVICE_UNAVAILABLE) {
        refusals += 1;
        this.#checkRefusal(answer, transaction, refusals);
      } else if (!answer.pending) {
        if (Date.now() >= deadline) throw new UnavailableError(answer.reason);
        await sleep(PAUSE);
      }
    }
    return transaction.txId;
  }

  /**
   * The transactions from a block on, or behind a cursor, in order and each once; waits for new ones.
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
    if (place && place.channel !== channel) throw new UntrustedError(`the cursor is of channel ${place.channel}`);
    for await (const block of this.#followBlocks(first)) {
      const isResumed = place?.block === block.number;
      if (isResumed && block.hash().toString('hex') !== place.hash) {
        throw new UntrustedError(`block ${block.number} is not the one in which the cursor stands`);
      }
      for (const transaction of transactions(channel, block)) {
        if (!isResumed || transaction.place.index > place.index) yield transaction;
      }
    }
  }

  /** @param {number} node @param {SignedTransaction} transaction */
  async #send(node, transaction) {
    // Noted first: whoever breaks this off may submit the same transaction again.
    transaction.pendingUntil = Date.now() + SILENCE + SETTLE;
    transaction.doubt = 'it was broken off';
    const answer = await this.#orderer(node).submit(transaction.envelope);
    transaction.pendingUntil = answer.pending && Date.now() + answer.pending;
    transaction.doubt = answer.reason;
    return answer;
  }

  /** @param {number} node */
  #orderer(node) {
    return /** @type {Orderer} */ (this.#orderers[node]);
  }

  /**
   * Throws the refusal, unless another orderer or another header may help.
   * @param {import('./orderer.js').Answer} answer
   * @param {SignedTransaction} transaction
   * @param {number} refusals
   */
  #checkRefusal({ reason, status }, transaction, refusals) {
    if (reason.includes('endorser transactions') && transaction.type === HeaderType.MESSAGE) {
      // A BFT channel orders nothing else. The id stays, since the nonce does.
      this.#type = transaction.type = HeaderType.ENDORSER_TRANSACTION;
      transaction.envelope = this.#signer.envelope(transaction.type, transaction.data, transaction.nonce);
    } else if (!reason.includes('channel does not exist') || refusals >= this.#orderers.length) {
      throw new RefusedError(`refused with ${statusName(status)}: ${reason}`);
    }
  }

  /**
   * Looks for it in the blocks, for as long as an earlier attempt may put it there.
   * @param {SignedTransaction} transaction
   * @param {number} deadline
   */
  async #finds(transaction, deadline) {
    /** @type {number | undefined} */
    let batchTimeout;
    while (transaction.pendingUntil) {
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
   * Whether it is in a block that was not looked at yet.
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

  /** For how many milliseconds the channel may hold an envelope back before it cuts a block. */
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
          throw new UnavailableError(`the newest block is ${newest.number}, and block ${number} comes later`);
        }
        if (isOrdering && number > newest.number) heard = Date.now();
        else if (!isOrdering && Date.now() - heard >= this.#patience) {
          throw new UnavailableError(
            'no orderer orders the channel at the moment; all blocks that they have were read',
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

  /** An orderer, its newest block, and whether it orders the channel at the moment, which is preferred. */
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
   * The orderer that has the newest block, and its header. `isBestEffort`: also if it may lack the newest ones.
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
    // Only what is passing makes it worth trying again.
    throw errors.find((error) => error instanceof UnavailableError) ?? errors[0];
  }

  /**
   * A request for blocks. Without numbers: the newest one, without its data.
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
 * Makes a function that does its work at most once in so many milliseconds, and gives all callers that answer.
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
    const header = payload.message(1);
    if (header.message(1).number(1) === HeaderType.CONFIG) return undefined;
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
