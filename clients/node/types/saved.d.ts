export { SETTLE };
export { absentBelow };
export { createTransaction };
export { hasContent };
export { isInDoubt };
export { isSaved };
export { isShared };
export { loadTransaction };
export { originOf };
export { readChannelHeader };
export { readContent };
export { restore };
export { saveTransaction };
import { Message, isMalformed, sha256 } from './messages.js';
export type SignedTransaction = import('./transaction.js').SignedTransaction;
/** Milliseconds for which blocks are searched for a plain copy, plus the batch timeout. Orderers retry for 60 s. */
declare const SETTLE = 65000;
export type Origin = {
    /**
     * A height that the channel had reached at the time of signing.
     */
    height: number;
    /**
     * False only during `submit(data)`, when nothing else can submit the transaction.
     */
    isShared: boolean;
};
/**
 * Returns a transaction that is in no block below `height`.
 * @param {Buffer} envelope
 * @param {number} height
 * @param {boolean} isShared Whether another object or process may submit it too.
 * @param {Pick<SignedTransaction, 'txId' | 'data' | 'nonce' | 'type'>} fields Saves the decoding, if they are known.
 * @returns {SignedTransaction}
 */
declare function createTransaction(envelope: Buffer, height: number, isShared: boolean, { txId, data, nonce, type }?: Pick<SignedTransaction, 'txId' | 'data' | 'nonce' | 'type'>): SignedTransaction;
/** @param {SignedTransaction} transaction A result of `createTransaction` or `restore`. */
declare function originOf(transaction: SignedTransaction): Origin;
/** Whether another object or process may submit the transaction too. @param {SignedTransaction} transaction */
declare function isShared(transaction: SignedTransaction): boolean;
/** Whether a correct orderer may have ordered a copy, or may still do so. @param {SignedTransaction} transaction */
declare function isInDoubt(transaction: SignedTransaction): boolean;
/** A height below which no block contains the transaction. @param {SignedTransaction} transaction */
declare function absentBelow(transaction: SignedTransaction): number;
/**
 * Returns the bytes to store before the first submission. Anyone who has them can submit the transaction.
 * @param {SignedTransaction} transaction
 */
declare function saveTransaction(transaction: SignedTransaction): Buffer<ArrayBuffer>;
/**
 * Loads a result of `saveTransaction`, or of its equivalent in Rust or Python. Throws a RangeError if it is corrupt.
 * @param {Uint8Array} bytes
 */
declare function loadTransaction(bytes: Uint8Array): import("./transaction.js").SignedTransaction;
/**
 * Returns the transaction itself, or the one of which it is a clone or the parsed JSON. Returns undefined for other values.
 * @param {SignedTransaction} value
 */
declare function restore(value: SignedTransaction): import("./transaction.js").SignedTransaction | undefined;
/** Whether the magic number and the checksum are correct. @param {Buffer} bytes */
declare function isSaved(bytes: Buffer): boolean;
/**
 * Returns the parts of an envelope. All its copies share them, except the time and the type in the channel header.
 * @param {Buffer} envelope
 */
declare function readContent(envelope: Buffer): {
    creator: Buffer<ArrayBufferLike>;
    nonce: Buffer<ArrayBufferLike>;
    data: Buffer<ArrayBufferLike>;
    channelHeader: Buffer<ArrayBufferLike>;
};
/**
 * Whether a block entry is a copy. The ID would not do, because it hashes nonce and creator without a separator.
 * @param {Buffer} entry
 * @param {ReturnType<typeof readContent>} content
 */
declare function hasContent(entry: Buffer, { creator, nonce, data }: ReturnType<typeof readContent>): boolean;
/** @param {Buffer} envelope */
declare function readChannelHeader(envelope: Buffer): Message;
