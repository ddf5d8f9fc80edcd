'use strict';
// Error types, grouped by how an application can respond.

/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */

/** Base class of all errors in this package. */
class ClientError extends Error {
  /** @param {string} message @param {{ cause?: unknown }} [options] */
  constructor(message, options) {
    super(message, options);
    this.name = new.target.prototype.name;
  }
}

/** The connection file, a file that it names, or the cursor is unusable. Correct the file. */
class FileError extends ClientError {}

/** No orderer is currently available. A submitted transaction was not ordered. Retry. */
class UnavailableError extends ClientError {}

/** The orderers rejected the request permanently. A submitted transaction was not ordered. Fix the cause. */
class RefusedError extends ClientError {
  /** @param {string} message @param {{ cause?: unknown, status?: number | undefined }} [options] */
  constructor(message, options) {
    super(message, options);
    /** The `common.Status` of the rejection, if there was a single one. */
    this.status = options?.status;
  }
}

/** The orderers' chain differs from the one followed so far. Check that the cursor belongs to this channel. */
class UntrustedError extends ClientError {}

/** The channel does not contain the block of a position or cursor, as after a restore. */
class PositionLostError extends UntrustedError {}

/** The proof does not verify against the trusted block. Do not rely on it. */
class InvalidProofError extends ClientError {}

/** The client was closed. Create a new one. */
class ClosedError extends ClientError {
  constructor() {
    super('the client is closed');
  }
}

/** An AbortSignal has ended `follow`, or a submission whose transaction will not be ordered. */
class AbortError extends ClientError {}

/** The transaction may have been ordered, or may still be. Submit `transaction` to find out. */
class UnknownOutcomeError extends ClientError {
  #transaction;

  /**
   * @param {string} txId @param {string} reason
   * @param {{ cause?: unknown, transaction?: SignedTransaction | undefined }} [options]
   */
  constructor(txId, reason, options) {
    super(
      `it is not known whether transaction ${txId} is or will be in a block: ${reason}; ` +
        "submit this error's transaction or its saved bytes again, because submitting its data again can repeat it",
      options,
    );
    this.txId = txId;
    this.#transaction = options?.transaction;
  }

  /** Can be saved, and submitted any number of times. Logging the error does not disclose it. */
  get transaction() {
    return /** @type {SignedTransaction} */ (this.#transaction);
  }
}

exports.AbortError = AbortError;
exports.ClientError = ClientError;
exports.ClosedError = ClosedError;
exports.FileError = FileError;
exports.InvalidProofError = InvalidProofError;
exports.PositionLostError = PositionLostError;
exports.RefusedError = RefusedError;
exports.UnavailableError = UnavailableError;
exports.UnknownOutcomeError = UnknownOutcomeError;
exports.UntrustedError = UntrustedError;

// A minifier renames classes, but not exports.
for (const [name, Kind] of Object.entries(exports)) Kind.prototype.name = name;
