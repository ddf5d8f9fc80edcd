export { stoppable };
/**
 * Returns the items of `generate`, until `return()` is called or `signal` is aborted.
 * @template Item
 * @param {(stop: AbortSignal) => AsyncGenerator<Item, void>} generate Must end its work soon after `stop` is aborted.
 * @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<Item, void>}
 */
declare function stoppable<Item>(generate: (stop: AbortSignal) => AsyncGenerator<Item, void>, signal?: AbortSignal): AsyncGenerator<Item, void>;
