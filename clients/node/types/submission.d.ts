export type Orderer = import("./orderer.js").Orderer;
export type SignedTransaction = import("./transaction.js").SignedTransaction;
export type Mode = "query" | "idempotent" | "plain";
/** One call that submits a transaction. */
export class Call {
    /** @param {SignedTransaction} transaction @param {AbortSignal} [signal] */
    constructor(transaction: SignedTransaction, signal?: AbortSignal);
    deadline: number;
    /** Whether a quorum has refused the last copies under a config that also excludes pending ones. */
    isRefusedByConfig: boolean;
    /** Whether the blocks up to that config lack the transaction too. */
    isRuledOut: boolean;
    transaction: import("./transaction.js").SignedTransaction;
    /**
     * Returns the result of `work`, or rejects as soon as the signal is aborted.
     * @template Result
     * @param {() => Promise<Result>} work
     * @returns {Promise<Result>}
     */
    unlessAborted<Result>(work: () => Promise<Result>): Promise<Result>;
    /** Ends the work for an aborted call. */
    check(): void;
    #private;
}
/** Submits transactions, and shares its knowledge of the orderers between them. */
export class Submitter {
    /** @param {import('./chain.js').Chain} chain */
    constructor(chain: import("./chain.js").Chain);
    /**
     * Signs a new transaction. Any height that the channel has already reached is true for it.
     * @param {Uint8Array} data
     */
    sign(data: Uint8Array): import("./transaction.js").SignedTransaction;
    /** Learns a recent height and the header type for the next transactions. */
    refreshHeight(): Promise<void>;
    /**
     * Returns the position of the transaction, after sending it if necessary.
     * @param {Call} call
     * @param {number} patience
     */
    submit(call: Call, patience: number): Promise<import("./transaction.js").Receipt>;
    #private;
}
