'use strict';
// Client library for submitting transactions to a channel and following committed transactions.

const { Client } = require('./client.js');
const { Cursor } = require('./cursor.js');
const {
  ClientError,
  ClosedError,
  FileError,
  RefusedError,
  UnavailableError,
  UnknownOutcomeError,
  UntrustedError,
} = require('./errors.js');
const { InvalidProofError, verifyProof } = require('./proof.js');

/** @typedef {import('./transaction.js').Receipt} Receipt */
/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */
/** @typedef {import('./transaction.js').Transaction} Transaction */
/** @typedef {import('./prover.js').Proof} Proof */
/** @typedef {import('./proof.js').Proven} Proven */

module.exports = {
  Client,
  ClientError,
  ClosedError,
  Cursor,
  FileError,
  InvalidProofError,
  RefusedError,
  UnavailableError,
  UnknownOutcomeError,
  UntrustedError,
  verifyProof,
};
