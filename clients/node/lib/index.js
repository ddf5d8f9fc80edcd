/// <reference types="node" preserve="true" />
'use strict';
// Client library for submitting transactions to a channel and following committed transactions.

const { Client } = require('./client.js');
const { Cursor } = require('./cursor.js');
const {
  AbortError,
  ClientError,
  ClosedError,
  FileError,
  InvalidProofError,
  PositionLostError,
  RefusedError,
  UnavailableError,
  UnknownOutcomeError,
  UntrustedError,
} = require('./errors.js');
const { verifyProof } = require('./proof.js');
const { loadTransaction, saveTransaction } = require('./saved.js');

/** @typedef {import('./transaction.js').Receipt} Receipt */
/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */
/** @typedef {import('./transaction.js').Transaction} Transaction */
/** @typedef {import('./prover.js').Proof} Proof */
/** @typedef {import('./proof.js').Proven} Proven */

exports.AbortError = AbortError;
exports.Client = Client;
exports.ClientError = ClientError;
exports.ClosedError = ClosedError;
exports.Cursor = Cursor;
exports.FileError = FileError;
exports.InvalidProofError = InvalidProofError;
exports.PositionLostError = PositionLostError;
exports.RefusedError = RefusedError;
exports.UnavailableError = UnavailableError;
exports.UnknownOutcomeError = UnknownOutcomeError;
exports.UntrustedError = UntrustedError;
exports.loadTransaction = loadTransaction;
exports.saveTransaction = saveTransaction;
exports.verifyProof = verifyProof;
