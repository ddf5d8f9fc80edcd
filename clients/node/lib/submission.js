'use strict';
// Orders a transaction exactly once.
//
// An idempotent copy states a height below which the transaction cannot be, and can be resent at any time. Older
// orderers take only plain copies. A plain copy that may be ordered is never resent, but searched for in the blocks.

const { PAUSE, retry } = require('./chain.js');
const { faultyMax } = require('./config.js');
const { ClientError, RefusedError, UnavailableError, UnknownOutcomeError } = require('./errors.js');
const { gather } = require('./gather.js');
const { HeaderType, Status, batchTimeout, encode, withHeight } = require('./messages.js');
const { SLOW } = require('./orderer.js');
const { Answer, Disposition, Text } = require('./statuses.js');
const { transactions } = require('./transaction.js');

/** @typedef {import('./orderer.js').Orderer} Orderer */
/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */
/** @typedef {'query' | 'idempotent' | 'plain'} Mode */

// All times are in milliseconds.

/** How long blocks are searched, in addition to the batch timeout. Orderers retry for 60 seconds. */
const SETTLE = 65_000;
/** Lifetime of the knowledge of the consensus type, and that orderers take only plain copies. */
const CONFIG_TTL = 10_000;
/** Lifetime of a known height. An older one is safe, but more likely to be stale. */
const HEIGHT_TTL = 1_000;
/** Delay before the next Raft orderer gets a copy too. It exceeds Fabric's default batch timeout. */
const RESEND = 3_000;
/** An orderer that has responded this recently gets an idempotent copy without a ping. */
const JUST_NOW = 50;
const { INVALID, ORDERED, RETRY, STALE, UNKNOWN, UNSUPPORTED } = Disposition;

/** Submits transactions, and shares its knowledge of the orderers between them. */
class Submitter {
  type = HeaderType.MESSAGE;
  #chain;
  /** @type {Orderer | undefined} */
  #preferred;
  #height = 0;
  #heightUntil = 0;
  #plainUntil = 0;
  #hasWarned = false;

  /** @param {import('./chain.js').Chain} chain */
  constructor(chain) {
    this.#chain = chain;
  }

  /**
   * Returns the position of the transaction, after sending it if necessary.
   * @param {SignedTransaction} transaction
   * @param {number} patience
   */
  async submit(transaction, patience) {
    try {
      transaction.receipt = await retry(async () => transaction.receipt ?? this.#attempt(transaction), patience);
    } catch (error) {
      const mayBeOrdered = transaction.holders.length || transaction.hasEarlierCopy;
      if (error instanceof UnknownOutcomeError || !(error instanceof ClientError) || !mayBeOrdered) throw error;
      throw new UnknownOutcomeError(transaction.txId, error.message);
    }
    transaction.isOrdered = true;
    return transaction.receipt;
  }

  /** @param {SignedTransaction} transaction */
  async #attempt(transaction) {
    if (transaction.holders.length && transaction.pendingUntil) return this.#search(transaction);
    const faulty = await this.#faulty();
    if (this.#chain.trust.isBft) this.#retype(transaction);
    const hasWitnesses = this.#chain.orderers.length > 2 * faulty;
    if (hasWitnesses && (transaction.holders.length || performance.now() >= this.#plainUntil)) {
      const receipt = await this.#sendIdempotent(transaction, faulty);
      if (receipt) return receipt;
    }
    if (!transaction.holders.length) await this.#sendPlain(transaction);
    return this.#search(transaction);
  }

  /** Returns how many orderers may send false responses. */
  async #faulty() {
    const { orderers, trust } = this.#chain;
    try {
      await this.#chain.newest(CONFIG_TTL);
    } catch (error) {
      if (!(error instanceof RefusedError)) throw error;
      if (error.status === Status.BAD_REQUEST && !this.#hasWarned) {
        this.#hasWarned = true;
        process.emitWarning(`transactions may state a wrong time: ${error.message}`);
      }
      // The identity may be a writer only, and cannot rule out BFT.
      return faultyMax(Math.max(trust.claimedConsenters, orderers.length));
    }
    return Math.max(faultyMax(trust.claimedConsenters), trust.witnesses - 1);
  }

  /**
   * Switches to the only type that BFT channels order. The ID is unchanged because the nonce is.
   * @param {SignedTransaction} transaction
   */
  #retype(transaction) {
    const { signer } = this.#chain;
    if (transaction.type !== HeaderType.MESSAGE || signer.txId(transaction.nonce) !== transaction.txId) return false;
    this.type = transaction.type = HeaderType.ENDORSER_TRANSACTION;
    transaction.envelope = signer.envelope(this.type, transaction.data, transaction.nonce);
    return true;
  }

  /**
   * Returns undefined if the orderers cannot rule out a duplicate.
   * @param {SignedTransaction} transaction
   * @param {number} faulty
   */
  async #sendIdempotent(transaction, faulty) {
    const hasHeight = transaction.holders.length || performance.now() < this.#heightUntil;
    let answers = hasHeight ? [] : await this.#round(transaction, 'query', faulty);
    if ((hasHeight || this.#learnHeight(answers, faulty)) && !position(answers, faulty)) {
      if (!transaction.holders.length) transaction.firstBlock = this.#height;
      answers = await this.#round(transaction, 'idempotent', faulty);
    }
    const ordered = position(answers, faulty);
    if (ordered) {
      [this.#height, this.#heightUntil] = [Math.max(this.#height, ordered.block + 1), performance.now() + HEIGHT_TTL];
      return { txId: transaction.txId, block: ordered.block, index: ordered.index };
    }
    this.#learnHeight(answers, faulty);
    const unsupported = having(answers, UNSUPPORTED).length;
    if (unsupported && faulty && transaction.holders.length) {
      // An older BFT leader could order a second copy.
      transaction.pendingUntil = Date.now() + SETTLE;
    } else if (unsupported > faulty) {
      this.#plainUntil = performance.now() + CONFIG_TTL;
    } else if (!(transaction.holders.length && having(answers, STALE).length)) {
      throw new UnavailableError(transaction.doubt);
    }
    return undefined;
  }

  /** @param {Answer[]} answers @param {number} faulty */
  #learnHeight(answers, faulty) {
    const reached = having(answers, STALE).sort((a, b) => b.height - a.height)[faulty];
    if (reached) [this.#height, this.#heightUntil] = [reached.height, performance.now() + HEIGHT_TTL];
    return Boolean(reached);
  }

  /** @param {SignedTransaction} transaction */
  async #sendPlain(transaction) {
    const { newest } = await this.#chain.newest(PAUSE);
    transaction.firstBlock ??= newest.number + 1;
    await this.#round(transaction, 'plain', this.#chain.trust.witnesses - 1);
    if (!transaction.holders.length) throw new UnavailableError(transaction.doubt);
  }

  /**
   * Rejects with RefusedError if the responses amount to a refusal.
   * @param {SignedTransaction} transaction
   * @param {Mode} mode
   * @param {number} faulty
   */
  async #round(transaction, mode, faulty) {
    const orderers = descending(this.#chain.orderers, (orderer) => Number(orderer === this.#preferred));
    const results = await new Round(transaction, mode, faulty, this.#chain.trust.isBft).run(orderers);
    const answers = [...results.values()];
    this.#preferred = [...results.keys()].at(-1);
    transaction.doubt = descending(answers, (one) => (one.lacksChannel ? 0 : one.disposition))[0]?.reason ?? '';
    const isNowhere = answers.filter((answer) => answer.lacksChannel).length === orderers.length;
    const invalid = isNowhere ? answers : having(answers, INVALID);
    if (invalid.some(({ reason }) => reason.includes(Text.ONLY_TRANSACTIONS)) && this.#retype(transaction)) {
      throw new UnavailableError(transaction.doubt);
    }
    const [common] = descending(invalid, ({ reason }) => invalid.filter((other) => other.reason === reason).length);
    if (!common || invalid.length <= faulty || answers.some(({ status }) => status === Status.SUCCESS)) return answers;
    // A silent member cannot get the votes for a copy that a quorum finds invalid.
    const isOutvoted = faulty && invalid.length >= Math.max(2 * faulty + 1, orderers.length - faulty);
    const isHeld = [...results].some(
      ([{ address }, one]) => invalid.includes(one) && transaction.holders.includes(address),
    );
    if (isOutvoted && !isHeld) transaction.holders = [];
    transaction.hasEarlierCopy = false;
    throw new RefusedError(common.explain(), { status: common.status });
  }

  /**
   * Looks for the transaction in the blocks that have not been searched yet. That also renews a stale height.
   * @param {SignedTransaction} transaction
   */
  async #search(transaction) {
    const [waited, { newest }] = [Date.now() - transaction.pendingUntil, await this.#chain.newest()];
    for (let number = transaction.firstBlock ?? 0; number <= newest.number; number += 1) {
      for (const { txId, place } of transactions(this.#chain.signer.channel, await this.#chain.block(number))) {
        if (txId === transaction.txId) return { txId, block: number, index: place.index };
      }
      transaction.firstBlock = number + 1;
    }
    if (transaction.pendingUntil && waited > 0 && waited > batchTimeout(await this.#chain.block(newest.lastConfig))) {
      throw new UnknownOutcomeError(transaction.txId, transaction.doubt);
    }
    throw new UnavailableError(transaction.doubt);
  }
}

/** Sends at most one copy to each orderer: in turn if none may be faulty, and otherwise to all at once. */
class Round {
  #isOver = false;

  /** @param {SignedTransaction} transaction @param {Mode} mode @param {number} faulty @param {boolean} isBft */
  constructor(transaction, mode, faulty, isBft) {
    this.transaction = transaction;
    this.mode = mode;
    this.faulty = faulty;
    this.isBft = isBft;
  }

  /**
   * Returns the responses in order of arrival. No copy is sent afterwards.
   * @param {Orderer[]} orderers
   */
  run(orderers) {
    const { faulty, mode } = this;
    const delay = mode === 'query' ? SLOW : RESEND;
    return gather(orderers, (orderer) => this.#send(orderer), {
      isEnough: (answers) => this.#isEnough(answers),
      isDone: (answers) =>
        (mode === 'query' && having(answers, STALE).length > 2 * faulty) || Boolean(position(answers, faulty)),
      stagger: faulty ? 0 : delay,
    }).finally(() => (this.#isOver = true));
  }

  /** @param {Answer[]} answers */
  #isEnough(answers) {
    if (this.faulty) return answers.length - having(answers, RETRY).length > 2 * this.faulty;
    if (this.mode === 'idempotent' && this.transaction.holders.length) return false;
    return having(answers, INVALID, this.mode === 'plain' ? UNKNOWN : UNSUPPORTED).length > 0;
  }

  /** @param {Orderer} orderer */
  async #send(orderer) {
    const isIdempotent = this.mode !== 'plain';
    let request;
    try {
      await orderer.ping(isIdempotent ? JUST_NOW : 0);
      request = this.#recordCopy(orderer.address);
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error;
      return new Answer(RETRY, error.message);
    }
    const answer = await orderer.submit(request, isIdempotent);
    const copy = this.transaction.holders.indexOf(orderer.address);
    if (this.mode !== 'query' && copy >= 0 && ![ORDERED, UNKNOWN].includes(answer.disposition)) {
      this.transaction.holders.splice(copy, 1);
    }
    return answer;
  }

  /**
   * Returns the request. The copy is recorded first, because the caller may submit again meanwhile.
   * @param {string} address
   */
  #recordCopy(address) {
    const [transaction, isPlain] = [this.transaction, this.mode === 'plain'];
    const { envelope, firstBlock = 0, holders } = transaction;
    const isHeld = this.isBft ? holders.includes(address) : holders.length;
    if (this.#isOver || (isHeld && (isPlain || transaction.pendingUntil))) {
      throw new UnavailableError('another copy may be ordered');
    }
    transaction.hasEarlierCopy ||= this.isBft || this.faulty > 0;
    if (this.mode === 'query') return encode({ 15: envelope });
    holders.push(address);
    transaction.pendingUntil = isPlain ? Date.now() + SETTLE : 0;
    if (isPlain) return this.isBft ? withHeight(envelope, firstBlock) : envelope;
    return encode({ 14: firstBlock, 15: envelope });
  }
}

/** @param {Answer[]} answers @param {...number} dispositions */
function having(answers, ...dispositions) {
  return answers.filter((answer) => dispositions.includes(answer.disposition));
}

/**
 * The position that more than `faulty` orderers report.
 * @param {Answer[]} answers
 * @param {number} faulty
 */
function position(answers, faulty) {
  const all = having(answers, ORDERED);
  return all.find(
    (one) => all.filter(({ block, index }) => block === one.block && index === one.index).length > faulty,
  );
}

/**
 * @template Item
 * @param {Item[]} items
 * @param {(item: Item) => number} key
 */
function descending(items, key) {
  return [...items].sort((a, b) => key(b) - key(a));
}

module.exports = { Submitter };
