export { Client };
import { Cursor, formatPosition, keepWindow, parsePosition, positionLost, readRecords } from './cursor.js';
export type Place = import('./cursor.js').Place;
export type SignedTransaction = import('./transaction.js').SignedTransaction;
export type SubmitOptions = {
    signal?: AbortSignal | undefined;
};
export type FollowOptions = SubmitOptions & {
    until?: number | 'end' | undefined;
    dropRepeats?: boolean | undefined;
};
/** @typedef {import('./cursor.js').Place} Place */
/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */
/** @typedef {{ signal?: AbortSignal | undefined }} SubmitOptions */
/** @typedef {SubmitOptions & { until?: number | 'end' | undefined, dropRepeats?: boolean | undefined }} FollowOptions */
declare class Client {
    #private;
    /**
     * Reads a connection file. `patience` is the timeout in milliseconds for any call that makes no progress.
     * @param {string} connectionFile
     * @param {{ patience?: number | undefined }} [options]
     */
    constructor(connectionFile: string, options?: {
        patience?: number | undefined;
    });
    /** Closes the connections, which ends `follow`. Safe to call twice. */
    close(): void;
    /** For `using client = new Client(file)`. */
    [Symbol.dispose](): void;
    /**
     * Returns the number of blocks in the channel. Following from this number delivers only new transactions.
     *
     * Rejects with UnavailableError if the orderers that respond may all lack the newest blocks.
     */
    height(): Promise<number>;
    /**
     * Signs a transaction with the channel's height. Save the result to submit it again after a crash.
     * @param {string | Uint8Array} data
     * @returns {Promise<SignedTransaction>}
     */
    prepare(data: string | Uint8Array): Promise<SignedTransaction>;
    /**
     * Submits a transaction and resolves to its ID once it is in a block. It is ordered only once.
     *
     * Concurrent calls are ordered in any order. `signal` stops the sending: the call rejects with UnknownOutcomeError if
     * the transaction may still be ordered, and otherwise with AbortError.
     * @param {string | Uint8Array | SignedTransaction} data
     * @param {SubmitOptions} [options]
     */
    submit(data: string | Uint8Array | SignedTransaction, options?: SubmitOptions): Promise<string>;
    /**
     * Like `submit`, but also returns the block and the index of the transaction.
     * @param {string | Uint8Array | SignedTransaction} data
     * @param {SubmitOptions} [options]
     */
    submitWithReceipt(data: string | Uint8Array | SignedTransaction, options?: SubmitOptions): Promise<import("./transaction.js").Receipt>;
    /**
     * Yields transactions in order, each once, from a block or after a `position` or cursor.
     *
     * Waits for new transactions. Throws PositionLostError if another block has replaced the position's block.
     *
     * Fails over when an orderer is down or has pruned a block. Existing blocks are delivered even while the channel is
     * not ordering. After an error, follow again from the last position.
     *
     * `until` is a height, or 'end' for the channel's height when reading starts. The iteration then ends after the last
     * block below that height. If the client is closed earlier, it throws ClosedError.
     *
     * A transaction that repeats an earlier one is skipped, also one from before `start`, unless `dropRepeats` is false.
     * Only the previous 200,000 count for a transaction that this project's libraries have not signed.
     *
     * `signal` ends the iteration with AbortError, and `return()` ends it normally. Both also end a wait for a block.
     * @param {number | string | Cursor} [start]
     * @param {FollowOptions} [options]
     * @returns {AsyncGenerator<import('./transaction.js').Transaction, void>}
     */
    follow(start?: number | string | Cursor, options?: FollowOptions): AsyncGenerator<import('./transaction.js').Transaction, void>;
    /**
     * Fetches a proof of a transaction, which anyone can check offline with `verifyProof`.
     *
     * The proof starts at config block `fromConfig`, which its verifiers must trust. If too few orderers can sign
     * statements, a proof must contain the block's other transactions. That rejects with RefusedError unless `wholeBlock`
     * is true.
     * @param {import('./transaction.js').Receipt | import('./transaction.js').Transaction} position
     * @param {{ fromConfig?: number | undefined, wholeBlock?: boolean | undefined }} [options]
     */
    proof(position: import('./transaction.js').Receipt | import('./transaction.js').Transaction, options?: {
        fromConfig?: number | undefined;
        wholeBlock?: boolean | undefined;
    }): Promise<import("./prover.js").Proof>;
}
