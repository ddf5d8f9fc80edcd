'use strict';
// The timeout of a call. All times are in milliseconds.

const { nodeTiming } = require('node:perf_hooks').performance;
const { setTimeout: sleep } = require('node:timers/promises');
const { UnavailableError } = require('./errors.js');

/** Polling interval. */
const PAUSE = 200;
/** The longest single wait, because timers accept no infinite delay. */
const WAIT_MAX = 60_000;

/** A search has not found the transaction yet. That is normal for a plain copy, so it is not logged. */
class PendingError extends UnavailableError {}

/**
 * Reports the first failure of a call, which would otherwise be silent until its timeout.
 * @param {UnavailableError} error @param {number} patience
 */
function logFailure(error, patience) {
  process.emitWarning(`retrying for up to ${patience} ms: ${error.message}`, 'OrdainWarning');
}

/** Returns a function that gives advice if the event loop has since had almost no time to wait for a response. */
function watchEventLoop() {
  const [start, idleTime] = [performance.now(), nodeTiming.idleTime];
  return () => {
    const isBusy = nodeTiming.idleTime - idleTime < (performance.now() - start) / 10;
    return isBusy
      ? "this process's event loop was blocked or overloaded: move long computations to a worker"
      : undefined;
  };
}

/** Passes `patience` after `start`, which progress advances. A patience of 0 allows one whole attempt. */
class Deadline {
  start = performance.now();
  #patience;
  #progressAt;
  /** @type {UnavailableError | undefined} */
  #error;
  #hasLogged = false;
  #busyAdvice = watchEventLoop();

  /**
   * @param {number} patience
   * @param {() => number} progressAt Returns the time of the last progress in work that all calls may need.
   */
  constructor(patience, progressAt = () => -Infinity) {
    this.#progressAt = progressAt;
    this.#patience = patience;
  }

  /** Whether it is too late for another attempt. */
  hasPassed() {
    return performance.now() >= Math.max(this.start, this.#progressAt()) + this.#patience;
  }

  /**
   * Repeats `attempt` while it rejects with UnavailableError.
   * @template Result
   * @param {() => Promise<Result>} attempt
   */
  async retry(attempt) {
    for (; ; await sleep(PAUSE)) {
      try {
        return await attempt();
      } catch (error) {
        if (!(error instanceof UnavailableError) || this.hasPassed()) throw error;
        this.#error = error;
        if (this.#hasLogged || error instanceof PendingError) continue;
        this.#hasLogged = true;
        logFailure(error, this.#patience);
      }
    }
  }

  /**
   * Waits for a result. Rejects with the last attempt's error if no time is left.
   * @template Result
   * @param {Promise<Result>} result
   * @returns {Promise<Result>}
   */
  wait(result, progressAt = () => -Infinity) {
    return new Promise((resolve, reject) => {
      /** @type {NodeJS.Timeout | undefined} */
      let timer;
      const check = () => {
        const start = Math.max(this.start, progressAt(), this.#progressAt());
        const left = start + (this.#patience || Infinity) - performance.now();
        if (left > 0) timer = setTimeout(check, Math.min(left, WAIT_MAX));
        else reject(this.#error ?? this.#timeoutError());
      };
      check();
      result.then(resolve, reject).finally(() => clearTimeout(timer));
    });
  }

  #timeoutError() {
    const advice = this.#busyAdvice() ?? 'check the nodes with ordain status';
    return new UnavailableError(`no result within ${this.#patience} ms; ${advice}`);
  }
}

exports.Deadline = Deadline;
exports.PAUSE = PAUSE;
exports.PendingError = PendingError;
exports.logFailure = logFailure;
exports.watchEventLoop = watchEventLoop;
