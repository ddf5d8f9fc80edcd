export { Searches };
export { agreedEnd };
export { coveringHeight };
export { endHeight };
export { overlappingQuorum };
export { reachedHeight };
export type Chain = import('./chain.js').Chain;
export type Call = import('./call.js').Call;
/**
 * The smallest number of orderers of which any two sets share a correct one.
 * @param {number} orderers
 * @param {number} faulty
 */
declare function overlappingQuorum(orderers: number, faulty: number): number;
/**
 * Returns a height that a correct orderer has reached. With fewer than 2f + 1 `needed`, it may be old.
 * @param {Chain} chain
 * @param {number} faulty
 */
declare function reachedHeight(chain: Chain, faulty: number, needed?: number): Promise<number>;
/**
 * Returns the height that includes every committed block (docs/spec/clients.md, "The end of a channel").
 * @param {Chain} chain
 */
declare function endHeight(chain: Chain): Promise<number>;
/**
 * @param {number} members
 * @param {(needed: number) => Promise<number[]>} ask Returns the current heights of BFT members, in ascending order.
 */
declare function agreedEnd(members: number, ask: (needed: number) => Promise<number[]>): Promise<number>;
/**
 * Returns a height that a quorum has not passed, so that it covers the config behind another quorum's refusal.
 * @param {Chain} chain
 * @param {number} faulty
 */
declare function coveringHeight(chain: Chain, faulty: number): Promise<number>;
/** Lets concurrent searches share a few streams. Each block that one of them reads serves all of them. */
declare class Searches {
    #private;
    /** @param {Chain} chain */
    constructor(chain: Chain);
    /**
     * Searches the verified blocks below `end`, and raises the transaction's height.
     * @param {Call} call @param {number} end
     */
    find(call: Call, end: number): Promise<import("./transaction.js").Receipt | undefined>;
}
