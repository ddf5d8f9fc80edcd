export { Chain };
export { STREAM };
export { isNotFound };
export { ordererFault };
import { Deadline, PAUSE, logFailure } from './deadline.js';
import { Discovery } from './discovery.js';
import { Block, Status, isMalformed } from './messages.js';
import { Trust } from './trust.js';
export type Orderer = import('./orderer.js').Orderer;
export type ReadOptions = {
    /**
     * Whether the wait for the first block ends after `patience`.
     */
    mustExist?: boolean;
    /**
     * Whether to end at a block that an orderer has pruned and no other delivers.
     */
    untilPruned?: boolean;
    /**
     * Cancels the stream, and prevents further attempts.
     */
    signal?: AbortSignal;
};
/** @typedef {import('./orderer.js').Orderer} Orderer */
/**
 * @typedef {object} ReadOptions
 * @property {boolean} [mustExist] Whether the wait for the first block ends after `patience`.
 * @property {boolean} [untilPruned] Whether to end at a block that an orderer has pruned and no other delivers.
 * @property {AbortSignal} [signal] Cancels the stream, and prevents further attempts.
 */
/** Time until a stream of existing blocks is reopened. A stream that waits for new blocks lasts for SILENCE. */
declare const STREAM = 60000;
/** The blocks of a channel. */
declare class Chain {
    #private;
    discovery: Discovery;
    orderers: import("./orderer.js").Orderer[];
    trust: Trust<import("./orderer.js").Orderer>;
    /** @param {import('./connection-file.js').Connection} file */
    constructor(file: import('./connection-file.js').Connection);
    /**
     * Starts the timeout of a call, which excludes the verification of a long config history.
     * @param {number} patience
     */
    deadline(patience: number): Deadline;
    /** Signs with the newest certificate that the orderers accept. */
    get signer(): import("./signer.js").Signer;
    /** Returns the most advanced orderer and its newest header, as of at most `ageMax` ago. */
    newest(ageMax?: number): Promise<{
        orderer: Orderer;
        newest: Block;
    }>;
    /**
     * Yields the blocks from `number` on, until the client is closed.
     * @param {number} number
     * @param {number} patience
     * @param {ReadOptions} options
     * @returns {AsyncGenerator<Block, void>}
     */
    follow(number: number, patience: number, options: ReadOptions): AsyncGenerator<Block, void>;
    /**
     * Yields every block from `number` to below `until`, or throws. Waits for blocks that are missing.
     *
     * Only a block's header and data are verified, and not always its own signatures, so it must not be stored.
     * @param {number} number
     * @param {number} until
     * @param {number} patience
     * @param {ReadOptions} [options]
     * @returns {AsyncGenerator<Block, void>}
     */
    blocks(number: number, until: number, patience: number, { mustExist, untilPruned, signal }?: ReadOptions): AsyncGenerator<Block, void>;
    /**
     * Returns a verified block.
     * @param {number} number
     */
    block(number: number): Promise<Block>;
}
/**
 * Returns an error that concerns one orderer, and throws any other.
 * @param {unknown} error
 * @returns {Error}
 */
declare function ordererFault(error: unknown): Error;
/** @param {unknown} error */
declare function isNotFound(error: unknown): boolean;
