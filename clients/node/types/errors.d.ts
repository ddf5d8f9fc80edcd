export { AbortError };
export { ClientError };
export { ClosedError };
export { FileError };
export { InvalidProofError };
export { PositionLostError };
export { RefusedError };
export { UnavailableError };
export { UnknownOutcomeError };
export { UntrustedError };
export type SignedTransaction = import('./transaction.js').SignedTransaction;
/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */
/** Base class of all errors in this package. */
declare class ClientError extends Error {
    /** @param {string} message @param {{ cause?: unknown }} [options] */
    constructor(message: string, options?: {
        cause?: unknown;
    });
}
/** The connection file, a file that it names, or the cursor is unusable. Correct the file. */
declare class FileError extends ClientError {
}
/** No orderer is currently available. A submitted transaction was not ordered. Retry. */
declare class UnavailableError extends ClientError {
}
/** The orderers rejected the request permanently. A submitted transaction was not ordered. Fix the cause. */
declare class RefusedError extends ClientError {
    /** The `common.Status` of the rejection, if there was a single one. */
    status: number | undefined;
    /** @param {string} message @param {{ cause?: unknown, status?: number | undefined }} [options] */
    constructor(message: string, options?: {
        cause?: unknown;
        status?: number | undefined;
    });
}
/** The orderers' chain differs from the one followed so far. Check that the cursor belongs to this channel. */
declare class UntrustedError extends ClientError {
}
/** The channel does not contain the block of a position or cursor, as after a restore. */
declare class PositionLostError extends UntrustedError {
}
/** The proof does not verify against the trusted block. Do not rely on it. */
declare class InvalidProofError extends ClientError {
}
/** The client was closed. Create a new one. */
declare class ClosedError extends ClientError {
    constructor();
}
/** An AbortSignal has ended `follow`, or a submission whose transaction will not be ordered. */
declare class AbortError extends ClientError {
}
/** The transaction may have been ordered, or may still be. Submit `transaction` to find out. */
declare class UnknownOutcomeError extends ClientError {
    #private;
    txId: string;
    /**
     * @param {string} txId @param {string} reason
     * @param {{ cause?: unknown, transaction?: SignedTransaction | undefined }} [options]
     */
    constructor(txId: string, reason: string, options?: {
        cause?: unknown;
        transaction?: SignedTransaction | undefined;
    });
    /** Can be saved, and submitted any number of times. Logging the error does not disclose it. */
    get transaction(): SignedTransaction;
}
