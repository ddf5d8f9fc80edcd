export { Answer };
export { DELIVER_CAUSES };
export { Disposition };
export { Text };
import { Message, Status, statusName } from './messages.js';
declare const Text: {
    NO_LEADER: string;
    CHAIN_STOPPED: string;
    CHAIN_NOT_STARTED: string;
    NODE_STOPPING: string;
    INTAKE_PAUSED: string;
    IDENTITY_REFUSED: string;
    MAINTENANCE: string;
    NO_CHANNEL: string;
    ONLY_TRANSACTIONS: string;
    IDENTITY_EXPIRED: string;
    ENVELOPE_TOO_LARGE: string;
    MESSAGE_TOO_LARGE: string;
    TOO_MANY_STREAMS: string;
};
declare const DELIVER_CAUSES: {
    [Status.BAD_REQUEST]: string;
    [Status.FORBIDDEN]: string;
    [Status.NOT_FOUND]: string;
    [Status.INTERNAL_SERVER_ERROR]: string;
    [Status.SERVICE_UNAVAILABLE]: string;
};
/** The fate of one copy of an envelope. Only an ORDERED or UNKNOWN copy can be in a block. */
declare const Disposition: {
    ORDERED: number;
    STALE: number;
    UNSUPPORTED: number;
    RETRY: number;
    INVALID: number;
    UNKNOWN: number;
};
/** The result of a broadcast. */
declare class Answer {
    disposition: number;
    reason: string;
    status: number;
    block: number;
    index: number;
    height: number;
    /** Whether the orderer does not know idempotent requests: it runs Fabric. */
    isUnrecognized: boolean;
    /** @param {number} disposition @param {string} reason */
    constructor(disposition: number, reason: string, status?: number);
    /**
     * Decodes a response. Throws a RangeError if it is malformed.
     * @param {Buffer} content
     * @param {boolean} isIdempotent
     * @returns {Answer}
     */
    static read(content: Buffer, isIdempotent: boolean): Answer;
    /** Whether the orderer has rejected the copy, temporarily or permanently. */
    get isRejection(): boolean;
    /** Whether the orderer is not a member of the channel. */
    get lacksChannel(): boolean;
    /** Pending copies are validated again under each new config, but not when a certificate expires. */
    get isRefusedByConfig(): boolean;
    /** Describes a refusal, and the next step. */
    explain(): string;
}
