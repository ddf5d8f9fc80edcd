'use strict';
// The state of one call that submits a transaction.

const { AbortError, ClientError, UnknownOutcomeError } = require('./errors.js');
const { isInDoubt, originOf } = require('./saved.js');

/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */

/** Further attempts cannot decide the outcome. The caller gets an UnknownOutcomeError. */
class UndecidedError extends ClientError {}

class Call {
  /** Whether a quorum has refused the last copies under a config that also excludes pending ones. */
  isRefusedByConfig = false;
  /** Whether the blocks up to that config lack the transaction too. */
  isRuledOut = false;
  #source;
  #transaction;
  #signal;
  #isOver = false;

  /**
   * @param {SignedTransaction | (() => SignedTransaction)} source A function signs on first use, so that a burst of
   * calls does not block the event loop.
   * @param {import('./deadline.js').Deadline} deadline
   * @param {AbortSignal} [signal]
   */
  constructor(source, deadline, signal) {
    this.#source = typeof source === 'function' ? source : () => source;
    this.#transaction = typeof source === 'function' ? undefined : source;
    this.isPresigned = Boolean(this.#transaction);
    this.deadline = deadline;
    this.#signal = signal;
  }

  /** @returns {SignedTransaction} */
  get transaction() {
    return (this.#transaction ??= this.#source());
  }

  /** Also counts the copies that a faulty orderer may have kept. */
  get mayBeOrdered() {
    const transaction = this.#transaction;
    if (!transaction || this.isRuledOut) return false;
    return isInDoubt(transaction) || transaction.isOrdered || Boolean(transaction.hasEarlierCopy);
  }

  /** Replaces a refused transaction. */
  signAgain() {
    this.#transaction = this.#source();
    this.isRuledOut = false;
  }

  /**
   * Returns the result of `work`, or rejects as soon as the signal is aborted. Nothing is sent afterwards.
   * @template Result
   * @param {() => Promise<Result>} work
   * @returns {Promise<Result>}
   */
  async run(work) {
    let abort = () => {};
    try {
      this.check();
      return await new Promise((resolve, reject) => {
        abort = () => reject(this.#abortError());
        this.#signal?.addEventListener('abort', abort);
        work().then(resolve, reject);
      });
    } catch (error) {
      if (error instanceof UndecidedError) throw this.#unknownOutcome(error);
      throw error instanceof ClientError && this.mayBeOrdered ? this.#unknownOutcome(error) : error;
    } finally {
      this.#isOver = true;
      this.#signal?.removeEventListener('abort', abort);
    }
  }

  /** Ends the work for a call that was aborted or has timed out. */
  check() {
    if (this.#isOver || this.#signal?.aborted) throw this.#abortError();
  }

  #abortError() {
    const outcome = this.mayBeOrdered ? '' : '; the transaction will not be ordered';
    return new AbortError(`the submission was aborted${outcome}`, { cause: this.#signal?.reason });
  }

  /** @param {ClientError} error */
  #unknownOutcome(error) {
    const { transaction } = this;
    originOf(transaction).isShared = true;
    return new UnknownOutcomeError(transaction.txId, error.message, { cause: error.cause, transaction });
  }
}

exports.Call = Call;
exports.UndecidedError = UndecidedError;
