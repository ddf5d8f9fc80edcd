export type Orderer = import("./orderer.js").Orderer;
export type SignedTransaction = import("./transaction.js").SignedTransaction;
export type Mode = "query" | "idempotent" | "plain";
/** Submits transactions, and shares its knowledge of the orderers between them. */
export class Submitter {
    /** @param {import('./chain.js').Chain} chain */
    constructor(chain: import("./chain.js").Chain);
    type: number;
    /**
     * Returns the position of the transaction, after sending it if necessary.
     * @param {SignedTransaction} transaction
     * @param {number} patience
     */
    submit(transaction: SignedTransaction, patience: number): Promise<import("./transaction.js").Receipt>;
    #private;
}
