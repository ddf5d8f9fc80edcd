'use strict';
// Orders a transaction exactly once.
//
// An idempotent copy states a height below which the transaction cannot be, and can be resent at any time. If the
// orderers have forgotten that height, a search of the blocks raises it. Fabric's orderers take only plain copies. A
// plain copy that may be ordered is never resent, but searched for in the blocks.

const { Call, UndecidedError } = require('./call.js');
const { faultyMax } = require('./config.js');
const { Deadline, PAUSE, PendingError } = require('./deadline.js');
const { RefusedError, UnavailableError } = require('./errors.js');
const { gather } = require('./gather.js');
const { HeaderType, Status, batchTimeout, encode, withHeight } = require('./messages.js');
const { markNonce } = require('./nonce.js');
const { SLOW } = require('./orderer.js');
const { SETTLE, absentBelow, createTransaction, isInDoubt, isShared } = require('./saved.js');
const { Searches, coveringHeight, overlappingQuorum, reachedHeight } = require('./search.js');
const { newNonce } = require('./signer.js');
const { Answer, Disposition, Text } = require('./statuses.js');
const { shared } = require('./window.js');

/** @typedef {import('./orderer.js').Orderer} Orderer */
/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */
/** @typedef {'query' | 'idempotent' | 'plain'} Mode */

// All times are in milliseconds.

/** Lifetime of the knowledge of the consensus type, and that orderers take only plain copies. */
const CONFIG_TTL = 10_000;
/** Lifetime of a known height. An older one is safe, but more likely to be stale. */
const HEIGHT_TTL = 1_000;
/** Delay before the next Raft orderer gets a copy too. It exceeds Fabric's default batch timeout. */
const RESEND = 3_000;
/** An orderer that has responded this recently gets an idempotent copy without a ping. */
const JUST_NOW = 50;
const { INVALID, ORDERED, RETRY, STALE, UNKNOWN, UNSUPPORTED } = Disposition;
const NO_GUARANTEE =
  'the orderers lack idempotent submission, or the connection file lists too few members of a BFT channel';
const EXPIRED_SIGNER =
  "refused, because its signer's certificate has expired; only revoking that certificate decides the outcome, " +
  'which also revokes a renewed one with the same serial number';

/** Submits transactions, and shares its knowledge of the orderers between them. */
class Submitter {
  #needsEndorserType = false;
  #chain;
  #searches;
  /** @type {Orderer | undefined} */
  #preferred;
  #height = 0;
  #heightUntil = 0;
  #askedUntil = 0;
  #plainUntil = 0;
  #hasWarned = false;
  refreshHeight = shared(() => this.#refreshHeight());
  #sharedAsk = shared(() => this.#askForHeight());

  /** @param {import('./chain.js').Chain} chain */
  constructor(chain) {
    this.#chain = chain;
    this.#searches = new Searches(chain);
  }

  /**
   * Signs a new transaction. Any height that the channel has already reached is true for it.
   * @param {Uint8Array} data
   */
  sign(data) {
    const isBft = this.#needsEndorserType || this.#chain.trust.isBft;
    const type = isBft ? HeaderType.ENDORSER_TRANSACTION : HeaderType.MESSAGE;
    const { signer } = this.#chain;
    const nonce = markNonce(newNonce(), this.#height);
    const txId = signer.txId(nonce);
    const envelope = signer.envelope(type, data, nonce, txId);
    return createTransaction(envelope, this.#height, false, { txId, data: Buffer.from(data), nonce, type });
  }

  /** Learns a recent height and the header type for the next transactions. */
  async #refreshHeight() {
    if (performance.now() < this.#heightUntil) return;
    const faulty = await this.#faulty();
    if (this.#chain.orderers.length <= 2 * faulty) throw new UnavailableError(NO_GUARANTEE);
    try {
      this.#remember(await reachedHeight(this.#chain, faulty));
    } catch (error) {
      if (!(error instanceof RefusedError)) throw error;
      // A query needs an envelope. The real one must not leave the process before the application has saved it.
      const probe = new Call(this.sign(Buffer.alloc(0)), new Deadline(0));
      const answers = await this.#round(probe, 'query', faulty);
      if (!this.#learnHeight(answers, faulty)) throw new UnavailableError(probe.transaction.doubt);
    }
  }

  /** Learns a height for the next nonces, if possible. Unlike `refreshHeight`, it sends no transaction. */
  async #askForHeight() {
    const faulty = await this.#faulty();
    try {
      this.#height = await reachedHeight(this.#chain, faulty, faulty + 1);
    } catch (error) {
      if (!(error instanceof RefusedError || error instanceof UnavailableError)) throw error;
    }
    this.#askedUntil = performance.now() + HEIGHT_TTL;
  }

  /**
   * Returns the position of the transaction, after sending it if necessary. `Call` interprets any error.
   * @param {Call} call
   */
  async submit(call) {
    if (!call.isPresigned && performance.now() >= Math.max(this.#heightUntil, this.#askedUntil)) {
      await call.deadline.retry(() => {
        call.check();
        return this.#sharedAsk();
      });
    }
    const { deadline, transaction } = call;
    transaction.receipt = await deadline.retry(async () => transaction.receipt ?? this.#attempt(call));
    transaction.isOrdered = true;
    return transaction.receipt;
  }

  /** @param {Call} call */
  async #attempt(call) {
    call.check();
    const { transaction } = call;
    if (transaction.holders.length && transaction.pendingUntil) return this.#search(call);
    const faulty = await this.#faulty();
    if (this.#chain.trust.isBft) this.#retype(transaction);
    const hasWitnesses = this.#chain.orderers.length > 2 * faulty;
    if (hasWitnesses && (isInDoubt(transaction) || performance.now() >= this.#plainUntil)) {
      const receipt = await this.#sendIdempotent(call, faulty);
      if (receipt) return receipt;
    }
    if (!isInDoubt(transaction)) await this.#sendPlain(call);
    if (transaction.holders.length) return this.#search(call);
    const receipt = await this.#searches.find(call, (await this.#chain.newest()).newest.number + 1);
    if (receipt) return receipt;
    throw new UndecidedError(NO_GUARANTEE);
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
    // Anyone can name this signer as the creator of saved bytes, and must not obtain a signature that way.
    if (!signer.hasSigned(transaction.envelope)) return false;
    this.#needsEndorserType = true;
    transaction.type = HeaderType.ENDORSER_TRANSACTION;
    transaction.envelope = signer.envelope(transaction.type, transaction.data, transaction.nonce);
    return true;
  }

  /**
   * Returns undefined if the orderers cannot rule out a duplicate.
   * @param {Call} call
   * @param {number} faulty
   */
  async #sendIdempotent(call, faulty) {
    const { transaction } = call;
    let answers;
    try {
      answers = await this.#sendWithHeight(call, faulty);
    } catch (error) {
      if (!(error instanceof RefusedError && isInDoubt(transaction))) throw error;
      return this.#resolveRefusal(call, error, faulty);
    }
    const ordered = position(answers, faulty);
    if (ordered) {
      this.#height = Math.max(this.#height, ordered.block + 1);
      // The position of a shared transaction may be days old.
      if (!isShared(transaction)) this.#remember(ordered.block + 1);
      return { txId: transaction.txId, block: ordered.block, index: ordered.index };
    }
    const [stated, height] = [absentBelow(transaction), this.#learnHeight(answers, faulty)];
    const isForgotten = reached(having(answers, STALE), faulty) >= stated;
    const unsupported = having(answers, UNSUPPORTED).length;
    if (unsupported && faulty && transaction.holders.length) {
      // A BFT leader that runs Fabric could order a second copy.
      transaction.pendingUntil = Date.now() + SETTLE;
    } else if (isForgotten && isInDoubt(transaction) && !(faulty && unsupported > faulty)) {
      return this.#search(call);
    } else if (height && height < stated && isInDoubt(transaction)) {
      throw new UnavailableError(
        `its height ${stated} is above the channel's height ${height}, so the orderers are behind or the channel was ` +
          'restored; no copy is ordered before the channel has reached that height',
      );
    } else if (unsupported > faulty) {
      this.#plainUntil = performance.now() + CONFIG_TTL;
    } else {
      throw new UnavailableError(transaction.doubt);
    }
    return undefined;
  }

  /**
   * Sends copies, after a query if one is needed. Returns the last responses.
   * @param {Call} call
   * @param {number} faulty
   */
  async #sendWithHeight(call, faulty) {
    const { transaction } = call;
    const hasHeight = isInDoubt(transaction) || performance.now() < this.#heightUntil;
    // A lagging BFT member would forward a copy of an ordered envelope, possibly to a leader that ignores heights.
    if (!hasHeight || isShared(transaction)) {
      const answers = await this.#round(call, 'query', faulty);
      if (this.#learnHeight(answers, faulty) < neededHeight(transaction) || position(answers, faulty)) return answers;
    }
    stateHeight(transaction, Math.max(this.#height, 1));
    return this.#round(call, 'idempotent', faulty);
  }

  /**
   * Returns the position of an earlier copy. The refusal is definite only if no such copy can exist.
   * @param {Call} call
   * @param {RefusedError} refusal
   * @param {number} faulty
   */
  async #resolveRefusal(call, refusal, faulty) {
    const cause = refusal.message.includes(Text.IDENTITY_EXPIRED) ? EXPIRED_SIGNER : refusal.message;
    const reason = `an earlier copy may exist, and this one was ${cause}`;
    try {
      const end = await (call.isRefusedByConfig ? coveringHeight : reachedHeight)(this.#chain, faulty);
      const receipt = await this.#searches.find(call, end);
      if (receipt) return receipt;
    } catch (error) {
      if (!(error instanceof RefusedError)) throw error;
      throw new UndecidedError(`${reason}; the blocks cannot be searched: ${error.message}`);
    }
    if (!call.isRefusedByConfig) throw new UndecidedError(reason, { cause: refusal });
    call.isRuledOut = true;
    throw refusal;
  }

  /** @param {Answer[]} answers @param {number} faulty */
  #learnHeight(answers, faulty) {
    // A position may be days old.
    const recent = reached(having(answers, STALE), faulty);
    if (recent) this.#remember(recent);
    return reached(answers, faulty);
  }

  /** @param {number} height */
  #remember(height) {
    this.#height = height;
    this.#heightUntil = performance.now() + HEIGHT_TTL;
  }

  /** @param {Call} call */
  async #sendPlain(call) {
    const { transaction } = call;
    const { newest } = await this.#chain.newest(PAUSE);
    if (transaction.firstBlock === undefined) stateHeight(transaction, newest.number + 1);
    await this.#round(call, 'plain', this.#chain.trust.witnesses - 1);
    if (!transaction.holders.length) throw new UnavailableError(transaction.doubt);
  }

  /**
   * Rejects with RefusedError if the responses amount to a refusal.
   * @param {Call} call
   * @param {Mode} mode
   * @param {number} faulty
   */
  async #round(call, mode, faulty) {
    const { transaction } = call;
    const orderers = descending(this.#chain.orderers, (orderer) => Number(orderer === this.#preferred));
    const results = await new Round(call, mode, faulty, this.#chain.trust.isBft).run(orderers);
    const answers = Array.from(results.values());
    this.#preferred = Array.from(results.keys()).at(-1);
    transaction.doubt = descending(answers, (one) => (one.lacksChannel ? 0 : one.disposition))[0]?.reason ?? '';
    if (answers.some((answer) => answer.isRejection)) {
      this.#throwIfRefused(call, results, { mode, faulty, listed: orderers.length });
    }
    return answers;
  }

  /**
   * @param {Call} call
   * @param {Map<Orderer, Answer>} results
   * @param {{ mode: Mode, faulty: number, listed: number }} round
   */
  #throwIfRefused(call, results, { mode, faulty, listed }) {
    const { transaction } = call;
    const answers = [...results.values()];
    const isNowhere = answers.filter((answer) => answer.lacksChannel).length === listed;
    const invalid = isNowhere ? answers : having(answers, INVALID);
    if (invalid.some(({ reason }) => reason.includes(Text.ONLY_TRANSACTIONS)) && this.#retype(transaction)) {
      throw new UnavailableError(transaction.doubt);
    }
    if (mode === 'query' && isShared(transaction) && reached(answers, faulty) >= absentBelow(transaction)) {
      return; // the responses to the copies decide
    }
    const [common] = descending(invalid, ({ reason }) => invalid.filter((other) => other.reason === reason).length);
    // One BFT member must not prevent the search for a shared transaction.
    const accepted = answers.filter(({ status }) => status === Status.SUCCESS).length;
    if (!common || invalid.length <= faulty || accepted > (isShared(transaction) ? faulty : 0)) return;
    const refusedByConfig = answers.filter((answer) => answer.isRefusedByConfig).length;
    call.isRefusedByConfig = refusedByConfig >= overlappingQuorum(listed, faulty);
    // A silent member cannot get the votes for a copy that a quorum finds invalid.
    const isOutvoted = faulty && invalid.length >= Math.max(2 * faulty + 1, listed - faulty);
    const isHeld = [...results].some(
      ([{ address }, one]) => invalid.includes(one) && transaction.holders.includes(address),
    );
    if (isOutvoted && !isHeld) transaction.holders = [];
    transaction.hasEarlierCopy = false;
    throw new RefusedError(common.explain(), { status: common.status });
  }

  /**
   * Looks for the transaction in the blocks that have not been searched yet. That also renews a stale height.
   * @param {Call} call
   */
  async #search(call) {
    const { transaction } = call;
    const [waited, { newest }] = [Date.now() - transaction.pendingUntil, await this.#chain.newest()];
    const receipt = await this.#searches.find(call, newest.number + 1);
    if (receipt) return receipt;
    if (transaction.pendingUntil && waited > 0 && waited > batchTimeout(await this.#chain.block(newest.lastConfig))) {
      throw new UndecidedError(transaction.doubt);
    }
    throw new PendingError(transaction.doubt);
  }
}

/** Sends at most one copy to each orderer: in turn if none may be faulty, and otherwise to all at once. */
class Round {
  #isOver = false;

  /** @param {Call} call @param {Mode} mode @param {number} faulty @param {boolean} isBft */
  constructor(call, mode, faulty, isBft) {
    this.call = call;
    this.transaction = call.transaction;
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
      isDone: (answers) => this.#isDone(answers),
      stagger: faulty ? 0 : delay,
    }).finally(() => (this.#isOver = true));
  }

  /** @param {Answer[]} answers */
  #isEnough(answers) {
    if (this.faulty) return answers.length - having(answers, RETRY).length > 2 * this.faulty;
    if (this.mode !== 'plain' && isInDoubt(this.transaction)) return false;
    return having(answers, INVALID, this.mode === 'plain' ? UNKNOWN : UNSUPPORTED).length > 0;
  }

  /** @param {Answer[]} answers */
  #isDone(answers) {
    const isAnswered = this.mode === 'query' && having(answers, STALE).length > 2 * this.faulty;
    const hasHeight = isAnswered && reached(answers, this.faulty) >= neededHeight(this.transaction);
    return hasHeight || Boolean(position(answers, this.faulty));
  }

  /** @param {Orderer} orderer */
  async #send(orderer) {
    const isIdempotent = this.mode !== 'plain';
    let permit, request;
    try {
      await orderer.ping(isIdempotent ? JUST_NOW : 0);
      permit = await orderer.reserveStream();
      request = this.#recordCopy(orderer.address);
    } catch (error) {
      permit?.release();
      if (!(error instanceof UnavailableError)) throw error;
      return new Answer(RETRY, error.message);
    }
    let answer;
    try {
      answer = await orderer.submit(request, isIdempotent);
    } finally {
      permit.release();
    }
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
    this.call.check();
    const { transaction } = this;
    const isPlain = this.mode === 'plain';
    const { envelope } = transaction;
    const height = absentBelow(transaction);
    const isHeld = this.isBft ? transaction.holders.includes(address) : transaction.holders.length > 0;
    if (this.#isOver || (isHeld && (isPlain || transaction.pendingUntil)) || (isPlain && isShared(transaction))) {
      throw new UnavailableError('another copy may be ordered');
    }
    transaction.hasEarlierCopy ||= this.isBft || this.faulty > 0;
    if (this.mode === 'query') return encode({ 15: envelope });
    transaction.holders.push(address);
    transaction.pendingUntil = isPlain ? Date.now() + SETTLE : 0;
    if (isPlain) return this.isBft ? withHeight(envelope, height) : envelope;
    return encode({ 14: height, 15: envelope });
  }
}

/** The height that the channel must have before a copy is sent. @param {SignedTransaction} transaction */
function neededHeight(transaction) {
  return isInDoubt(transaction) ? absentBelow(transaction) : 1;
}

/**
 * The greatest height that more than `faulty` orderers have reached, or 0.
 * @param {Answer[]} answers
 * @param {number} faulty
 */
function reached(answers, faulty) {
  const heights = having(answers, STALE, ORDERED).map((one) =>
    one.disposition === STALE ? one.height : one.block + 1,
  );
  return descending(heights, Number)[faulty] ?? 0;
}

/**
 * Only a search of the blocks raises the height of a transaction in doubt.
 * @param {SignedTransaction} transaction
 * @param {number} height
 */
function stateHeight(transaction, height) {
  if (!isInDoubt(transaction)) transaction.firstBlock = height;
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
  return items.slice().sort((a, b) => key(b) - key(a));
}

exports.Submitter = Submitter;
