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
 */
async function gather(orderers, call, { isEnough, isDone = () => false, stagger = 0 }) {
  let [waiting, calledAt, deadline] = [suspectsLast(orderers), -Infinity, Infinity];
  /** @type {Map<Orderer, Promise<{ orderer: Orderer, result: Result }>>} */
  const pending = new Map();
  /** @type {Map<Orderer, Result>} */
  const results = new Map();
  while ((waiting.length || pending.size) && !isDone([...results.values()])) {
    const [now, orderer] = [performance.now(), waiting[0]];
    const due = orderer ? calledAt + Math.max(stagger, orderer.isSuspect ? SLOW : 0) : deadline;
    if (deadline === Infinity && isEnough([...results.values()])) {
      [waiting, deadline] = [[], now + SLOW];
    } else if (now >= deadline) {
      for (const late of pending.keys()) late.isSuspect = true;
      break;
    } else if (orderer && (now >= due || !pending.size)) {
      [waiting, calledAt] = [waiting.slice(1), now];
      pending.set(
        orderer,
        call(orderer).then((result) => ({ orderer, result })),
      );
    } else {
      const first = await within(Promise.race(pending.values()), Math.min(due - now, CONNECT));
      if (first && pending.delete(first.orderer)) results.set(first.orderer, first.result);
    }
  }
  return results;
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
  return [...orderers].sort((a, b) => Number(a.isSuspect) - Number(b.isSuspect));
}

module.exports = { gather, suspectsLast, within };
