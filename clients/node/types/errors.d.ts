export type SignedTransaction = import("./transaction.js").SignedTransaction;
/** An AbortSignal has ended `follow`, or a submission whose transaction will not be ordered. */
export class AbortError extends ClientError {
}
/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */
/** Base class of all errors in this package. */
export class ClientError extends Error {
    /** @param {string} message @param {ErrorOptions} [options] */
    constructor(message: string, options?: ErrorOptions);
}
/** The client was closed. Create a new one. */
export class ClosedError extends ClientError {
    constructor();
}
/** The connection file, a file that it names, or the cursor is unusable. Correct the file. */
export class FileError extends ClientError {
}
/** The channel does not contain the block of a position or cursor, as after a restore. */
export class PositionLostError extends UntrustedError {
}
/** The orderers rejected the request permanently. A submitted transaction was not ordered. Fix the cause. */
export class RefusedError extends ClientError {
    /** @param {string} message @param {ErrorOptions & { status?: number }} [options] */
    constructor(message: string, options?: ErrorOptions & {
        status?: number;
    });
    /** The `common.Status` of the rejection, if there was a single one. */
    status: number | undefined;
}
/** No orderer is currently available. A submitted transaction was not ordered. Retry. */
export class UnavailableError extends ClientError {
}
/** The transaction may have been ordered, or may still be. Submit `transaction` to find out. */
export class UnknownOutcomeError extends ClientError {
    /**
     * @param {string} txId @param {string} reason
     * @param {ErrorOptions & { transaction?: SignedTransaction }} [options]
     */
    constructor(txId: string, reason: string, options?: ErrorOptions & {
        transaction?: SignedTransaction;
    });
    txId: string;
    /** Can be saved, and submitted any number of times. Logging the error does not disclose it. */
    get transaction(): SignedTransaction;
    #private;
}
/** The orderers' chain differs from the one followed so far. Check that the cursor belongs to this channel. */
export class UntrustedError extends ClientError {
}
