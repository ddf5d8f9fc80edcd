/**
 * A position in a chain. The block header's hash identifies the chain, and the index in the block starts at 0.
 */
export type Place = {
    channel: string;
    block: number;
    hash: string;
    index: number;
};
/**
 * A file that stores the last transaction that an application processed. Compatible with the `sdk` crate.
 *
 * A second file, with `.seen` added to the name, stores the recent transactions that `follow` must not repeat.
 */
export class Cursor {
    /**
     * Reads the file. If it does not exist, the cursor starts at the channel's first transaction.
     * @param {string} path
     */
    constructor(path: string);
    /** @type {Place | undefined} */
    place: Place | undefined;
    /**
     * Marks this transaction as processed. Blocks until the file is synced to disk.
     * @param {{ place: Place }} transaction
     */
    save(transaction: {
        place: Place;
    }): void;
    #private;
}
/** @param {string} original @param {number} file */
export function copyOwner(original: string, file: number): void;
/** @param {Place} place */
export function formatPosition({ channel, block, index, hash }: Place): string;
/** @param {Cursor} cursor @param {import('./repeats.js').Repeats} window */
export function keepWindow(cursor: Cursor, window: import("./repeats.js").Repeats): void;
/** @param {string} text @param {string} channel @returns {Place} */
export function parsePosition(text: string, channel: string): Place;
/** @param {string} reason */
export function positionLost(reason: string): PositionLostError;
/** @param {Cursor} cursor */
export function readRecords(cursor: Cursor): Buffer<ArrayBuffer>;
import { PositionLostError } from "./errors.js";
