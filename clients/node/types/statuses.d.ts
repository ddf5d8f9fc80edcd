/** The result of a broadcast. */
export class Answer {
    /**
     * Decodes a response. Throws a RangeError if it is malformed.
     * @param {Buffer} content
     * @param {boolean} isIdempotent
     * @returns {Answer}
     */
    static read(content: Buffer, isIdempotent: boolean): Answer;
    /** @param {number} disposition @param {string} reason */
    constructor(disposition: number, reason: string, status?: number);
    block: number;
    index: number;
    height: number;
    /** Whether the orderer does not know idempotent requests: it runs Fabric. */
    isUnrecognized: boolean;
    disposition: number;
    reason: string;
    status: number;
    /** Whether the orderer has rejected the copy, temporarily or permanently. */
    get isRejection(): boolean;
    /** Whether the orderer is not a member of the channel. */
    get lacksChannel(): boolean;
    /** Pending copies are validated again under each new config, but not when a certificate expires. */
    get isRefusedByConfig(): boolean;
    /** Describes a refusal, and the next step. */
    explain(): string;
}
export const DELIVER_CAUSES: {
    [Status.BAD_REQUEST]: string;
    [Status.FORBIDDEN]: string;
    [Status.NOT_FOUND]: string;
    [Status.INTERNAL_SERVER_ERROR]: string;
    [Status.SERVICE_UNAVAILABLE]: string;
};
export namespace Disposition {
    let ORDERED: number;
    let STALE: number;
    let UNSUPPORTED: number;
    let RETRY: number;
    let INVALID: number;
    let UNKNOWN: number;
}
export namespace Text {
    let NO_LEADER: string;
    let CHAIN_STOPPED: string;
    let CHAIN_NOT_STARTED: string;
    let NODE_STOPPING: string;
    let INTAKE_PAUSED: string;
    let IDENTITY_REFUSED: string;
    let MAINTENANCE: string;
    let NO_CHANNEL: string;
    let ONLY_TRANSACTIONS: string;
    let IDENTITY_EXPIRED: string;
    let ENVELOPE_TOO_LARGE: string;
    let MESSAGE_TOO_LARGE: string;
}
import { Status } from "./messages.js";
