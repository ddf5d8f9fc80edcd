export { KEPT_MAX };
export { RECORD };
export { Repeats };
export { WINDOW };
export { endOf };
export type Block = import('./messages.js').Block;
export type Transaction = import('./transaction.js').Transaction;
export type Read = (first: number, end: number) => AsyncIterable<{
    block: Block;
    found: Iterable<Transaction>;
}>;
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
/** The window of a stream: the transactions that it remembers. */
declare class Repeats {
    #private;
    /** @param {Buffer} [records] */
    constructor(records?: Buffer);
    /**
     * Returns the window at a position, unless `records` lack it or may have lost the start of its window.
     * @param {string} position
     * @param {Buffer} records
     */
    static at(position: string, records: Buffer): Repeats | undefined;
    /**
     * Rebuilds the window before block `end` from the newest blocks, as far as they are not pruned.
     * @param {number} end
     * @param {Read} read
     */
    static before(end: number, read: Read): Promise<Repeats>;
    /** Oldest first. */
    get records(): Buffer<ArrayBuffer>;
    /**
     * Remembers the transaction, unless it repeats a remembered one.
     * @param {Transaction} transaction
     * @param {Block} block
     */
    isRepeat({ mspId, place, position }: Transaction, block: Block): boolean;
}
