export { KEPT_MAX };
export { RECORD };
export { Repeats };
export { WINDOW };
export { areIn };
export { endOf };
export { readKeys };
export type Block = import('./messages.js').Block;
export type Transaction = import('./transaction.js').Transaction;
export type Keys = {
    own: string;
    /**
     * The key that the transaction has with a valid signer.
     */
    signed: string;
    /**
     * No copy is below this height, according to the nonce.
     */
    height: number | undefined;
};
/** A record is the digest of a transaction, followed by the digest of its position. */
declare const RECORD: number;
/** The records of as many transactions as the orderers remember. */
declare const WINDOW: number;
/** Old records are deleted in bulk, from memory and from a cursor's file. */
declare const KEPT_MAX: number;
/**
 * Returns the offset after the record of a position, or 0 if there is no such record.
 * @param {Buffer} records
 * @param {string} position
 */
declare function endOf(records: Buffer, position: string): number;
/** @param {Transaction} transaction @param {Block} block @returns {Keys} */
declare function readKeys({ mspId, place }: Transaction, block: Block): Keys;
/** Whether the transaction repeats one with these own keys. @param {Keys} keys @param {Set<string>} earlier */
declare function areIn({ own, signed }: Keys, earlier: Set<string>): boolean;
/** The window of a stream: the transactions that it remembers. */
declare class Repeats {
    #private;
    /** False while the window lacks transactions from before its stream. It must then not be saved. */
    isComplete: boolean;
    /** @param {Buffer} [records] */
    constructor(records?: Buffer, isComplete?: boolean);
    /**
     * Returns the window at a position, unless `records` lack it or may have lost the start of its window.
     * @param {string} position
     * @param {Buffer} records
     */
    static at(position: string, records: Buffer): Repeats | undefined;
    /** Adds the records from before the stream. @param {Buffer} earlier */
    complete(earlier: Buffer): void;
    /** Oldest first. */
    get records(): Buffer<ArrayBuffer>;
    /** Whether the transaction repeats a remembered one. @param {Keys} keys */
    has(keys: Keys): boolean;
    /** Remembers the transaction, unless it repeats a remembered one. @param {Keys} keys @param {string} position */
    add(keys: Keys, position: string): void;
}
