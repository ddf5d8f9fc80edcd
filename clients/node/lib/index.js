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

/** @typedef {import('./transaction.js').Receipt} Receipt */
/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */
/** @typedef {import('./transaction.js').Transaction} Transaction */

module.exports = {
  Client,
  ClientError,
  ClosedError,
  Cursor,
  FileError,
  RefusedError,
  UnavailableError,
  UnknownOutcomeError,
  UntrustedError,
};
