'use strict';
// Stops a generator while it waits. By itself, a generator handles `return()` only after its next item.

const { AbortError } = require('./errors.js');

/**
 * Returns the items of `generate`, until `return()` is called or `signal` is aborted.
 * @template Item
 * @param {(stop: AbortSignal) => AsyncGenerator<Item, void>} generate Must end its work soon after `stop` is aborted.
 * @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<Item, void>}
 */
function stoppable(generate, signal) {
  const stop = new AbortController();
  let interrupt = () => {};
  const abort = () => {
    stop.abort();
    interrupt();
  };

  async function* run() {
    const items = generate(stop.signal);
    signal?.addEventListener('abort', abort);
    try {
      while (!signal?.aborted && !stop.signal.aborted) {
        /** @type {IteratorResult<Item, void> | undefined} */
        const next = await new Promise((resolve, reject) => {
          interrupt = () => resolve(undefined);
          items.next().then(resolve, reject);
        });
        if (next?.done) return;
        if (next) yield next.value;
      }
      if (signal?.aborted) throw new AbortError('following was aborted', { cause: signal.reason });
    } finally {
      signal?.removeEventListener('abort', abort);
      // A request that other calls share may still be in flight.
      items.return().catch(() => {});
    }
  }

  const generator = run();
  const finish = generator.return.bind(generator);
  generator.return = (value) => {
    abort();
    return finish(value);
  };
  return generator;
}

exports.stoppable = stoppable;
