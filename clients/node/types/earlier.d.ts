export { Earlier };
export { Filters };
import { RECORD, Repeats, WINDOW, areIn, readKeys } from './repeats.js';
export type Block = import('./messages.js').Block;
export type Keys = import('./repeats.js').Keys;
export type Transaction = import('./transaction.js').Transaction;
export type Read = (first: number, end: number) => AsyncIterable<{
    block: Block;
    found: Iterable<Transaction>;
}>;
export type Finding = 'copy' | 'no copy' | 'unknown';
/** Reads the blocks before a window, and keeps the results for further transactions. */
declare class Earlier {
    #private;
    read: Read;
    /** @param {Read} read */
    constructor(read: Read);
    /**
     * Looks for a copy in the blocks from `height` to below `end`, which must never decrease.
     * @param {Keys} keys @param {number} height @param {number} end
     */
    search(keys: Keys, height: number, end: number): Promise<Finding>;
    /** Returns the window before block `end`, which must never change. @param {number} end */
    records(end: number): Promise<Buffer<ArrayBufferLike>>;
    /**
     * Returns the records before block `end`, from the newest blocks as far as they are not pruned.
     * @param {number} end
     * @param {Read} read
     */
    static rebuild(end: number, read: Read): Promise<Buffer<ArrayBuffer>>;
}
/** Decides which transactions of one stream are repeats. */
declare class Filter {
    #private;
    window: Repeats;
    /** @param {Repeats} window @param {number} start @param {Earlier} earlier */
    constructor(window: Repeats, start: number, earlier: Earlier);
    /**
     * Takes each transaction from the start of the stream's first block, even if an earlier stream returned it.
     * @param {Transaction} transaction @param {Block} block @param {boolean} isProcessed
     */
    isNew(transaction: Transaction, block: Block, isProcessed: boolean): Promise<boolean>;
}
/** Lets a stream continue after an earlier one without reading the same blocks again. */
declare class Filters {
    #private;
    /** @param {Read} read */
    constructor(read: Read);
    /**
     * Returns the filter of a stream that starts with block `first`, or after a position in it.
     * @param {Block} first @param {string | undefined} position @param {Buffer | undefined} saved
     */
    open(first: Block, position: string | undefined, saved: Buffer | undefined): Filter;
    /**
     * Records a stream's window.
     * @param {Repeats} window @param {Block} [last] The block that the stream has just finished.
     */
    share(window: Repeats, last?: Block): void;
}
