'use strict';
// Bounds the work that a client has in flight.

const { RefusedError } = require('./errors.js');

/** Each call occupies a stream to an orderer. Far more would delay all responses beyond their timeouts. */
const IN_FLIGHT_MAX = 256;
/** Each proof reads blocks. By default, a Fabric orderer has 100 such streams for all its peers and clients. */
const PROOFS_MAX = 16;
/** Each request holds a copy of its data. The call that reaches this limit still starts. */
const IN_FLIGHT_BYTES_MAX = 64 << 20;

/** Runs calls in the order of their arrival. */
class Window {
  /** @type {Set<() => void>} */
  #waiting = new Set();
  #count = 0;
  #bytes = 0;
  /** When a call has last ended with a final outcome. Calls do not time out in a queue that advances this way. */
  #progressAt = -Infinity;
  #countMax;

  constructor(countMax = IN_FLIGHT_MAX) {
    this.#countMax = countMax;
  }

  /**
   * Waits for the result until the deadline. Once started, the work keeps its place in the window until it ends.
   * @template Result
   * @param {import('./deadline.js').Deadline} deadline
   * @param {() => Promise<Result>} work
   * @returns {Promise<Result>}
   */
  run(deadline, work, size = 0) {
    let start = () => {};
    const result = new Promise((resolve) => {
      start = () => {
        deadline.start = Math.max(deadline.start, this.#progressAt);
        resolve(this.#occupy(work, size));
      };
    });
    this.#waiting.add(start);
    this.#admit();
    const progressAt = () => (this.#waiting.has(start) ? this.#progressAt : -Infinity);
    return deadline.wait(result, progressAt).finally(() => this.#waiting.delete(start));
  }

  #admit() {
    for (const start of this.#waiting) {
      if (this.#count >= this.#countMax || this.#bytes >= IN_FLIGHT_BYTES_MAX) return;
      this.#waiting.delete(start);
      start();
    }
  }

  /** @param {() => Promise<unknown>} work @param {number} size */
  async #occupy(work, size) {
    this.#count += 1;
    this.#bytes += size;
    try {
      const result = await work();
      this.#progressAt = performance.now();
      return result;
    } catch (error) {
      if (error instanceof RefusedError) this.#progressAt = performance.now();
      throw error;
    } finally {
      this.#count -= 1;
      this.#bytes -= size;
      this.#admit();
    }
  }
}

/** A fair semaphore whose limit can change. */
class Permits {
  #limit;
  #used = 0;
  /** @type {(() => void)[]} */
  #waiting = [];

  /** @param {number} limit */
  constructor(limit) {
    this.#limit = limit;
  }

  get isExhausted() {
    return this.#used >= this.#limit;
  }

  /** @returns {Promise<void> | undefined} */
  acquire() {
    if (this.isExhausted) return new Promise((resolve) => this.#waiting.push(resolve));
    this.#used += 1;
    return undefined;
  }

  release() {
    this.#used -= 1;
    this.setLimit(this.#limit);
  }

  /** @param {number} limit */
  setLimit(limit) {
    this.#limit = limit;
    for (; this.#waiting.length && !this.isExhausted; this.#used += 1) this.#waiting.shift()?.();
  }
}

/**
 * Returns a function whose concurrent callers share one run of `work`.
 * @param {() => Promise<void>} work
 */
function shared(work) {
  /** @type {Promise<void> | undefined} */
  let run;
  return () => (run ??= work().finally(() => (run = undefined)));
}

exports.PROOFS_MAX = PROOFS_MAX;
exports.Permits = Permits;
exports.Window = Window;
exports.shared = shared;
