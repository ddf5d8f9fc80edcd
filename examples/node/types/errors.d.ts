/** All errors of this package. */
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
/** The orderers refuse, and will do so again. Correct what the reason names; a submission is in no block. */
export class RefusedError extends ClientError {
}
/** No orderer is of use at the moment. A submission is in no block. Try again. */
export class UnavailableError extends ClientError {
}
/** A submission may be in a block, or may still get there. Submitting the same signed transaction again is safe. */
export class UnknownOutcomeError extends ClientError {
    /** @param {string} txId @param {string} reason */
    constructor(txId: string, reason: string);
    txId: string;
}
/** The orderers have another chain than the one that was followed. Check that the cursor is of this channel. */
export class UntrustedError extends ClientError {
}
