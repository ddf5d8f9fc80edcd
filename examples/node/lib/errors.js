'use strict';
// Errors for applications, by what they can do about them.

/** All errors of this package. */
class ClientError extends Error {
  /** @param {string} message @param {ErrorOptions} [options] */
  constructor(message, options) {
    super(message, options);
    this.name = new.target.name;
  }
}

/** The connection file, a file that it names, or the cursor is unusable. Correct the file. */
class FileError extends ClientError {}

/** No orderer is of use at the moment. A submission is in no block. Try again. */
class UnavailableError extends ClientError {}

/** The orderers refuse, and will do so again. Correct what the reason names; a submission is in no block. */
class RefusedError extends ClientError {}

/** The orderers have another chain than the one that was followed. Check that the cursor is of this channel. */
class UntrustedError extends ClientError {}

/** The client was closed. Create a new one. */
class ClosedError extends ClientError {
  constructor() {
    super('the client is closed');
  }
}

/** A submission may be in a block, or may still get there. Submitting the same signed transaction again is safe. */
class UnknownOutcomeError extends ClientError {
  /** @param {string} txId @param {string} reason */
  constructor(txId, reason) {
    super(
      `it is not known whether transaction ${txId} is or will be in a block: ${reason}; ` +
        'submit the same signed transaction again, or look for its id among the transactions',
    );
    this.txId = txId;
  }
}

module.exports = {
  ClientError,
  ClosedError,
  FileError,
  RefusedError,
  UnavailableError,
  UnknownOutcomeError,
  UntrustedError,
};
