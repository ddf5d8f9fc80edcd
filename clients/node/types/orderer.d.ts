/**
 * The result of a broadcast. The envelope may still be ordered for `pending` milliseconds.
 */
export type Answer = {
    status: number;
    reason: string;
    pending: number;
    isUnsent?: boolean;
};
/** Connection timeout. */
export const CONNECT: 5000;
/** No new block arrived within the timeout. */
export class IdleError extends UnavailableError {
}
/** The orderer does not have the channel, or the block. */
export class NotFoundError extends RefusedError {
}
/** One orderer of the connection file. */
export class Orderer {
    /**
     * @param {string} address
     * @param {import('./connection-file.js').Connection['tls']} tls
     */
    constructor(address: string, tls: import("./connection-file.js").Connection["tls"]);
    address: string;
    port: number;
    host: string;
    /** Closes the connections and cancels their calls. */
    close(): void;
    /**
     * Sends an envelope, and waits until it is in a durable block.
     * @param {Buffer} envelope
     * @returns {Promise<Answer>}
     */
    submit(envelope: Buffer): Promise<Answer>;
    /**
     * Requests blocks.
     * @param {Buffer} request
     * @param {number} timeMax
     * @returns {AsyncGenerator<Block, void>}
     */
    deliver(request: Buffer, timeMax: number): AsyncGenerator<Block, void>;
    /**
     * Requests one block.
     * @param {Buffer} request
     * @param {number} timeMax
     */
    block(request: Buffer, timeMax: number): Promise<Block>;
    #private;
}
/** Period during which an unacknowledged envelope may still be ordered. Orderers retry for 60 seconds. */
export const SETTLE: 65000;
/** Response timeout. */
export const SILENCE: 10000;
import { UnavailableError } from "./errors.js";
import { RefusedError } from "./errors.js";
import { Block } from "./messages.js";
