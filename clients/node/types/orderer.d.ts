export { CONNECT };
export { IdleError };
export { Orderer };
export { SILENCE };
export { SLOW };
export { seek };
import { ClosedError, RefusedError, UnavailableError, UntrustedError } from './errors.js';
import { Block, HeaderType, Message, Status, encode, isMalformed, statusName } from './messages.js';
import { Answer, DELIVER_CAUSES, Disposition, Text } from './statuses.js';
import { Permits, shared } from './window.js';
/** Timeout for connecting, and for requests that need no consensus. */
declare const CONNECT = 5000;
/** Response timeout. */
declare const SILENCE = 10000;
/** An orderer that takes longer to respond is not waited for if others have responded. */
declare const SLOW = 500;
/** No new block arrived within the timeout. */
declare class IdleError extends UnavailableError {
}
/** One orderer of the channel. */
declare class Orderer {
    #private;
    address: string;
    /** Whether the orderer has failed to respond, and has not responded since. */
    isSuspect: boolean;
    /** Names the other endpoints that were tried in vain. */
    failoverError: string;
    pingedAt: number;
    /**
     * By default, responses have no size limit, because blocks may exceed gRPC's default of 4 MB.
     * @param {string} address @param {import('./connection-file.js').Connection} file
     */
    constructor(address: string, file: import('./connection-file.js').Connection, responseBytesMax?: number);
    /**
     * Uses other TLS settings for new calls. Calls in flight keep their connection until the next change.
     * @param {import('./connection-file.js').Connection} file
     */
    use(file: import('./connection-file.js').Connection): void;
    /** Closes the connection and cancels its calls. */
    close(): void;
    /** Rejects unless the orderer responds. Without this, a message that was never sent looks like a lost one. */
    ping(unlessHeardWithin?: number): Promise<void>;
    /** Waits until the orderer has capacity for a submission. The caller must release the result. */
    reserveStream(): Promise<Permits>;
    /**
     * Sends a request, and waits until its envelope is in a durable block.
     * @param {Buffer} request
     * @param {boolean} isIdempotent
     */
    submit(request: Buffer, isIdempotent: boolean): Promise<Answer>;
    /**
     * Requests blocks.
     * @param {Buffer} request
     * @param {number} timeMax
     * @param {{ mayIdle?: boolean, signal?: AbortSignal }} [options]
     * @returns {AsyncGenerator<Block, void>}
     */
    deliver(request: Buffer, timeMax: number, options?: {
        mayIdle?: boolean;
        signal?: AbortSignal;
    }): AsyncGenerator<Block, void>;
    /**
     * Requests one block.
     * @param {Buffer} request
     * @param {number} timeMax
     */
    block(request: Buffer, timeMax: number): Promise<Block>;
    /**
     * Returns a header, or a whole config block. An optional request does not wait for a missing block.
     *
     * gRPC limits sizes by connection, so optional requests use another.
     * @param {import('./signer.js').Signer} signer @param {number} number @param {boolean} isOptional
     * @returns {Promise<Block>}
     */
    header(signer: import('./signer.js').Signer, number: number, isOptional: boolean): Promise<Block>;
    /**
     * Returns the orderer's identity, its signature of a statement and the time, or undefined if it lacks the method.
     * @param {Buffer} request
     */
    signStatement(request: Buffer): Promise<{
        signer: Buffer<ArrayBufferLike>;
        signature: Buffer<ArrayBufferLike>;
        time: number;
    } | undefined>;
}
/**
 * Builds a request for blocks. Without numbers, requests the header of the newest block.
 * @param {import('./signer.js').Signer} signer
 * @param {number | undefined} first
 * @param {number | undefined} last
 * @param {boolean} isBestEffort
 */
declare function seek(signer: import('./signer.js').Signer, first: number | undefined, last: number | undefined, isBestEffort: boolean, wantsHeaders?: boolean, waits?: boolean): Buffer<ArrayBuffer>;
