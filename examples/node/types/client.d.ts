export type Block = import("./messages.js").Block;
export type Place = import("./cursor.js").Place;
/**
 * A transaction that can be submitted again until it is in a block; it gets there once.
 */
export type SignedTransaction = {
    txId: string;
    data: Buffer;
    nonce: Buffer;
    type: number;
    envelope: Buffer;
    /**
     * It is in no block before this one. Missing: it was never sent.
     */
    firstBlock?: number | undefined;
    /**
     * Until when an orderer may put it into a block; 0 if none can.
     */
    pendingUntil: number;
    /**
     * Why it is not known whether it is in a block.
     */
    doubt: string;
    isOrdered: boolean;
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
 * A transaction that can be submitted again until it is in a block; it gets there once.
 * @typedef {object} SignedTransaction
 * @property {string} txId
 * @property {Buffer} data
 * @property {Buffer} nonce
 * @property {number} type
 * @property {Buffer} envelope
 * @property {number} [firstBlock] It is in no block before this one. Missing: it was never sent.
 * @property {number} pendingUntil Until when an orderer may put it into a block; 0 if none can.
 * @property {string} doubt Why it is not known whether it is in a block.
 * @property {boolean} isOrdered
 */
/**
 * A transaction in a block, submitted by the organisation `mspId`.
 * @typedef {{ data: Buffer, txId: string, mspId: string, block: number, place: Place }} Transaction
 */
export class Client {
    /**
     * Reads a connection file. `patience` is the longest time in milliseconds without success, for any call.
     * @param {string} connectionFile
     * @param {{ patience?: number }} [options]
     */
    constructor(connectionFile: string, { patience }?: {
        patience?: number;
    });
    /** Closes the connections, which ends `follow`. Safe to call twice. */
    close(): void;
    /** How many blocks the channel has. Following from this number on delivers new transactions only. */
    height(): Promise<number>;
    /**
     * Signs a transaction without sending it. Its id finds it if your program ends before the answer.
     * @param {string | Uint8Array} data
     * @returns {SignedTransaction}
     */
    sign(data: string | Uint8Array): SignedTransaction;
    /**
     * Submits a transaction, and resolves to its id once it is in a block, where it gets once.
     *
     * If an orderer fails with it, it is looked for in the blocks, and sent again only if it cannot come any more.
     * @param {string | Uint8Array | SignedTransaction} data
     */
    submit(data: string | Uint8Array | SignedTransaction): Promise<string>;
    /**
     * The transactions from a block on, or behind a cursor, in order and each once; waits for new ones.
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
