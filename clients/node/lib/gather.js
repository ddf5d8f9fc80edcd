'use strict';
// Sends a request to several orderers without waiting for the slow ones.

const { CONNECT, SLOW } = require('./orderer.js');

/** @typedef {import('./orderer.js').Orderer} Orderer */

/**
 * Collects results until `isDone`, or until SLOW after `isEnough`.
 *
 * Orderers are called `stagger` apart, or as soon as no call is pending. Suspects are called only if needed.
 * @template Result
 * @param {Orderer[]} orderers
 * @param {(orderer: Orderer) => Promise<Result>} call
 * @param {{ isEnough: (all: Result[]) => boolean, isDone?: (all: Result[]) => boolean, stagger?: number }} rules
 * @returns {Promise<Map<Orderer, Result>>}
 */
function gather(orderers, call, { isEnough, isDone = () => false, stagger = 0 }) {
  const waiting = suspectsLast(orderers);
  /** @type {Set<Orderer>} */
  const pending = new Set();
  /** @type {Map<Orderer, Result>} */
  const results = new Map();
  let calledAt = -Infinity;
  let hasEnough = false;
  let isOver = false;
  /** @type {NodeJS.Timeout | undefined} */
  let timer;
  return new Promise((resolve, reject) => {
    /** @param {() => void} settle */
    const end = (settle) => {
      isOver = true;
      clearTimeout(timer);
      settle();
    };
    const finish = () => end(() => resolve(results));
    const giveUp = () => {
      pending.forEach((late) => (late.isSuspect = true));
      finish();
    };
    const callNext = () => {
      clearTimeout(timer);
      for (let next; (next = waiting[0]); waiting.shift()) {
        const orderer = next;
        const delay = calledAt + Math.max(stagger, orderer.isSuspect ? SLOW : 0) - performance.now();
        if (pending.size && delay > 0) return void (timer = setTimeout(callNext, delay));
        calledAt = performance.now();
        pending.add(orderer);
        call(orderer)
          .then((result) => isOver || receive(orderer, result))
          .catch((error) => end(() => reject(error)));
      }
      if (!pending.size) finish();
    };
    /** @param {Orderer} orderer @param {Result} result */
    const receive = (orderer, result) => {
      pending.delete(orderer);
      const all = Array.from(results.set(orderer, result).values());
      if (isDone(all)) return finish();
      if (!hasEnough && isEnough(all)) {
        hasEnough = true;
        clearTimeout(timer);
        timer = setTimeout(giveUp, SLOW);
      }
      if (!hasEnough) callNext();
      else if (!pending.size) finish();
    };
    callNext();
  });
}

/**
 * @template Result
 * @param {Promise<Result>} promise
 * @param {number} timeout
 * @returns {Promise<Result | undefined>}
 */
function within(promise, timeout) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => resolve(undefined), timeout);
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/**
 * Also checks in the background whether the suspects have recovered.
 * @param {Orderer[]} orderers
 */
function suspectsLast(orderers) {
  for (const orderer of orderers) {
    if (orderer.isSuspect && performance.now() - orderer.pingedAt >= CONNECT) orderer.ping().catch(() => {});
  }
  return orderers.slice().sort((a, b) => Number(a.isSuspect) - Number(b.isSuspect));
}

exports.gather = gather;
exports.suspectsLast = suspectsLast;
exports.within = within;
