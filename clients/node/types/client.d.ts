export type Block = import("./messages.js").Block;
export type Place = import("./cursor.js").Place;
/**
 * A transaction that is safe to resubmit until it is in a block. It is ordered only once.
 */
export type SignedTransaction = {
    txId: string;
    data: Buffer;
    nonce: Buffer;
    type: number;
    envelope: Buffer;
    /**
     * The earliest block that can contain it. Absent if it was never sent.
     */
    firstBlock?: number | undefined;
    /**
     * Until when an orderer may put it into a block; 0 if none can.
     */
    pendingUntil: number;
    /**
     * Why the outcome is unknown.
     */
    doubt: string;
    isOrdered: boolean;
    /**
     * Whether an earlier attempt has ended without proof that it is in no block.
     */
    hasEarlierCopy?: boolean | undefined;
};
/**
 * A transaction in a block, submitted by the organisation `mspId`.
 */
export type Transaction = {
    data: Buffer;
    txId: string;
    mspId: string;
    block: number;
    place: Place;
};
/**
 * A transaction that is safe to resubmit until it is in a block. It is ordered only once.
 * @typedef {object} SignedTransaction
 * @property {string} txId
 * @property {Buffer} data
 * @property {Buffer} nonce
 * @property {number} type
 * @property {Buffer} envelope
 * @property {number} [firstBlock] The earliest block that can contain it. Absent if it was never sent.
 * @property {number} pendingUntil Until when an orderer may put it into a block; 0 if none can.
 * @property {string} doubt Why the outcome is unknown.
 * @property {boolean} isOrdered
 * @property {boolean} [hasEarlierCopy] Whether an earlier attempt has ended without proof that it is in no block.
 */
/**
 * A transaction in a block, submitted by the organisation `mspId`.
 * @typedef {{ data: Buffer, txId: string, mspId: string, block: number, place: Place }} Transaction
 */
export class Client {
    /**
     * Reads a connection file. `patience` is the timeout in milliseconds for any call that makes no progress.
     * @param {string} connectionFile
     * @param {{ patience?: number }} [options]
     */
    constructor(connectionFile: string, { patience }?: {
        patience?: number;
    });
    /** Closes the connections, which ends `follow`. Safe to call twice. */
    close(): void;
    /** Returns the number of blocks in the channel. Following from this number delivers only new transactions. */
    height(): Promise<number>;
    /**
     * Signs a transaction without sending it. Save its ID to find it if your program exits before the response.
     * @param {string | Uint8Array} data
     * @returns {SignedTransaction}
     */
    sign(data: string | Uint8Array): SignedTransaction;
    /**
     * Submits a transaction and resolves to its ID once it is in a block. It is ordered only once.
     *
     * If an orderer fails, the client searches the blocks for the transaction, and resends it only when the earlier
     * attempt can no longer be ordered.
     * @param {string | Uint8Array | SignedTransaction} data
     */
    submit(data: string | Uint8Array | SignedTransaction): Promise<string>;
    /**
     * Yields transactions in order and exactly once, from a block or after a cursor. Waits for new transactions.
     *
     * Fails over when an orderer is down or has pruned a block. Existing blocks are delivered even while the channel is
     * not ordering. After an error, follow again from the cursor.
     * @param {number | Cursor} [start]
     * @returns {AsyncGenerator<Transaction, void>}
     */
    follow(start?: number | Cursor): AsyncGenerator<Transaction, void>;
    /** For `using client = new Client(file)`. */
    [Symbol.dispose](): void;
    #private;
}
import { Cursor } from "./cursor.js";
