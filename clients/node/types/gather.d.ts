export { gather };
export { suspectsLast };
export { within };
export type Orderer = import('./orderer.js').Orderer;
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
declare function gather<Result>(orderers: Orderer[], call: (orderer: Orderer) => Promise<Result>, { isEnough, isDone, stagger }: {
    isEnough: (all: Result[]) => boolean;
    isDone?: (all: Result[]) => boolean;
    stagger?: number;
}): Promise<Map<Orderer, Result>>;
/**
 * @template Result
 * @param {Promise<Result>} promise
 * @param {number} timeout
 * @returns {Promise<Result | undefined>}
 */
declare function within<Result>(promise: Promise<Result>, timeout: number): Promise<Result | undefined>;
/**
 * Also checks in the background whether the suspects have recovered.
 * @param {Orderer[]} orderers
 */
declare function suspectsLast(orderers: Orderer[]): import("./orderer.js").Orderer[];
