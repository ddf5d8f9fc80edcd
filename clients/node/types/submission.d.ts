export { Submitter };
import { Call, UndecidedError } from './call.js';
export type Orderer = import('./orderer.js').Orderer;
export type SignedTransaction = import('./transaction.js').SignedTransaction;
export type Mode = 'query' | 'idempotent' | 'plain';
/** Submits transactions, and shares its knowledge of the orderers between them. */
declare class Submitter {
    #private;
    refreshHeight: () => Promise<void>;
    /** @param {import('./chain.js').Chain} chain */
    constructor(chain: import('./chain.js').Chain);
    /**
     * Signs a new transaction. Any height that the channel has already reached is true for it.
     * @param {Uint8Array} data
     */
    sign(data: Uint8Array): import("./transaction.js").SignedTransaction;
    /**
     * Returns the position of the transaction, after sending it if necessary. `Call` interprets any error.
     * @param {Call} call
     */
    submit(call: Call): Promise<import("./transaction.js").Receipt>;
}
