export { Cursor };
export { copyOwner };
export { formatPosition };
export { keepWindow };
export { parsePosition };
export { positionLost };
export { readRecords };
import { FileError, PositionLostError } from './errors.js';
export type Place = {
    channel: string;
    block: number;
    hash: string;
    index: number;
};
/** @param {Place} place */
declare function formatPosition({ channel, block, index, hash }: Place): string;
/** @param {string} text @param {string} channel @returns {Place} */
declare function parsePosition(text: string, channel: string): Place;
/** @param {string} reason */
declare function positionLost(reason: string): PositionLostError;
/**
 * A file that stores the last transaction that an application processed. Compatible with the `sdk` crate.
 *
 * A second file, with `.seen` added to the name, stores the recent transactions that `follow` must not repeat.
 */
declare class Cursor {
    #private;
    /** @type {Place | undefined} */
    place: Place | undefined;
    /**
     * Reads the file. If it does not exist, the cursor starts at the channel's first transaction.
     *
     * Throws FileError if the file is invalid or cannot be saved. Symbolic links are resolved now.
     * @param {string} path
     */
    constructor(path: string);
    /**
     * Marks this transaction as processed. Blocks until the file is synced to disk.
     * @param {{ place: Place }} transaction
     */
    save(transaction: {
        place: Place;
    }): void;
}
/** @param {Cursor} cursor @param {import('./repeats.js').Repeats} window */
declare function keepWindow(cursor: Cursor, window: import('./repeats.js').Repeats): void;
/** @param {Cursor} cursor */
declare function readRecords(cursor: Cursor): Buffer<ArrayBufferLike>;
/** @param {string} original @param {number} file */
declare function copyOwner(original: string, file: number): void;
