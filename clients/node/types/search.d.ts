export { coveringHeight };
export { find };
export { overlappingQuorum };
export { reachedHeight };
export type Chain = import('./chain.js').Chain;
/** @typedef {import('./chain.js').Chain} Chain */
/**
 * The smallest number of orderers of which any two sets share a correct one.
 * @param {number} orderers
 * @param {number} faulty
 */
declare function overlappingQuorum(orderers: number, faulty: number): number;
/**
 * Returns a height that a correct orderer has reached.
 * @param {Chain} chain
 * @param {number} faulty
 */
declare function reachedHeight(chain: Chain, faulty: number): Promise<number>;
/**
 * Returns a height that a quorum has not passed, so that it covers the config behind another quorum's refusal.
 * @param {Chain} chain
 * @param {number} faulty
 */
declare function coveringHeight(chain: Chain, faulty: number): Promise<number>;
/**
 * Searches the verified blocks below `end`, and raises the transaction's height.
 *
 * Progress extends the deadline, because a new call would have to start from the saved height again.
 * @param {Chain} chain
 * @param {import('./call.js').Call} call
 * @param {number} end
 * @returns {Promise<import('./transaction.js').Receipt | undefined>}
 */
declare function find(chain: Chain, call: import('./call.js').Call, end: number): Promise<import('./transaction.js').Receipt | undefined>;
