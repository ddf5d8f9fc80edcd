'use strict';
// Signed transactions, and their saved form, which all languages share (`docs/spec/idempotent.md`).

const { types } = require('node:util');
const { Message, isMalformed, sha256 } = require('./messages.js');
const { transactionId } = require('./signer.js');

/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */

const MAGIC = Buffer.from('OTX1');
const FLAG_AT = MAGIC.length;
const HEIGHT_AT = FLAG_AT + 1;
const ENVELOPE_AT = HEIGHT_AT + 8;
const CHECKSUM_BYTES = 32;
/** Milliseconds for which blocks are searched for a plain copy, plus the batch timeout. Orderers retry for 60 s. */
const SETTLE = 65_000;

/**
 * Whether other objects may exist for a signed transaction. Copies do not inherit it.
 * @typedef {object} Origin
 * @property {number} height A height that the channel had reached at the time of signing.
 * @property {boolean} isShared False only during `submit(data)`, when nothing else can submit the transaction.
 */

/** @type {WeakMap<object, Origin>} The objects that this module has created. */
const origins = new WeakMap();

/**
 * Returns a transaction that is in no block below `height`.
 * @param {Buffer} envelope
 * @param {number} height
 * @param {boolean} isShared Whether another object or process may submit it too.
 * @param {Pick<SignedTransaction, 'txId' | 'data' | 'nonce' | 'type'>} fields Saves the decoding, if they are known.
 * @returns {SignedTransaction}
 */
function createTransaction(envelope, height, isShared, { txId, data, nonce, type } = readFields(envelope)) {
  /** @type {SignedTransaction} */
  const transaction = {
    txId,
    data,
    nonce,
    type,
    envelope,
    pendingUntil: 0,
    doubt: '',
    isOrdered: false,
    holders: [],
    get saved() {
      return encodeSaved(transaction).toString('base64');
    },
  };
  origins.set(transaction, { height: Math.max(height, 1), isShared });
  return transaction;
}

/** @param {Buffer} envelope */
function readFields(envelope) {
  const { creator, nonce, data, channelHeader } = readContent(envelope);
  const type = new Message(channelHeader).uint32(1);
  return { txId: transactionId(nonce, creator), data: Buffer.from(data), nonce, type };
}

/** @param {SignedTransaction} transaction A result of `createTransaction` or `restore`. */
function originOf(transaction) {
  return /** @type {Origin} */ (origins.get(transaction));
}

/** Whether another object or process may submit the transaction too. @param {SignedTransaction} transaction */
function isShared(transaction) {
  return originOf(transaction).isShared;
}

/** Whether a correct orderer may have ordered a copy, or may still do so. @param {SignedTransaction} transaction */
function isInDoubt(transaction) {
  return isShared(transaction) || transaction.holders.length > 0;
}

/** A height below which no block contains the transaction. @param {SignedTransaction} transaction */
function absentBelow(transaction) {
  return transaction.firstBlock ?? originOf(transaction).height;
}

/**
 * Returns the bytes to store before the first submission. Anyone who has them can submit the transaction.
 * @param {SignedTransaction} transaction
 */
function saveTransaction(transaction) {
  const restored = restore(transaction);
  if (!restored) throw new TypeError('transaction must be the result of prepare()');
  return encodeSaved(restored);
}

/** @param {SignedTransaction} transaction */
function encodeSaved(transaction) {
  const { envelope, holders, pendingUntil } = transaction;
  const head = Buffer.concat([MAGIC], ENVELOPE_AT);
  head.writeUInt8(Number(holders.length > 0 && pendingUntil > 0), FLAG_AT);
  head.writeBigUInt64BE(BigInt(absentBelow(transaction)), HEIGHT_AT);
  return Buffer.concat([head, envelope, sha256(head, envelope)]);
}

/**
 * Loads a result of `saveTransaction`, or of its equivalent in Rust or Python. Throws a RangeError if it is corrupt.
 * @param {Uint8Array} bytes
 */
function loadTransaction(bytes) {
  if (!types.isUint8Array(bytes)) throw new TypeError('bytes must be a Uint8Array with a saved transaction');
  const saved = Buffer.from(bytes);
  const height = isSaved(saved) ? Number(saved.readBigUInt64BE(HEIGHT_AT)) : 0;
  if (!height || !Number.isSafeInteger(height) || saved.readUInt8(FLAG_AT) > 1) {
    throw new RangeError('the saved transaction is corrupt or has another format; restore it from a backup');
  }
  return createShared(saved.subarray(ENVELOPE_AT, -CHECKSUM_BYTES), height, saved.readUInt8(FLAG_AT) === 1);
}

/** @param {Buffer} envelope @param {number} height @param {boolean} hasPlainCopy */
function createShared(envelope, height, hasPlainCopy) {
  const transaction = createTransaction(envelope, height, true);
  if (hasPlainCopy) Object.assign(transaction, { holders: [''], pendingUntil: Date.now() + SETTLE });
  return transaction;
}

/**
 * Returns the transaction itself, or the one of which it is a clone or the parsed JSON. Returns undefined for other values.
 * @param {SignedTransaction} value
 */
function restore(value) {
  if (origins.has(value)) return value;
  if (typeof value?.saved === 'string') return loadTransaction(Buffer.from(value.saved, 'base64'));
  // A stored object can lack that property.
  if (typeof value?.envelope !== 'object' || !Array.isArray(value.holders)) return undefined;
  const hasPlainCopy = value.holders.length > 0 && value.pendingUntil > 0;
  return createShared(Buffer.from(value.envelope), value.firstBlock ?? 1, hasPlainCopy);
}

/** Whether the magic number and the checksum are correct. @param {Buffer} bytes */
function isSaved(bytes) {
  if (bytes.length < ENVELOPE_AT + CHECKSUM_BYTES || !MAGIC.equals(bytes.subarray(0, FLAG_AT))) return false;
  return sha256(bytes.subarray(0, -CHECKSUM_BYTES)).equals(bytes.subarray(-CHECKSUM_BYTES));
}

/**
 * Returns the parts of an envelope. All its copies share them, except the time and the type in the channel header.
 * @param {Buffer} envelope
 */
function readContent(envelope) {
  const payload = new Message(envelope).message(1);
  const header = payload.embedded(1);
  const signer = header.message(2);
  return { creator: signer.bytes(1), nonce: signer.bytes(2), data: payload.bytes(2), channelHeader: header.bytes(1) };
}

/**
 * Whether a block entry is a copy. The ID would not do, because it hashes nonce and creator without a separator.
 * @param {Buffer} entry
 * @param {ReturnType<typeof readContent>} content
 */
function hasContent(entry, { creator, nonce, data }) {
  if (!entry.includes(nonce)) return false;
  try {
    const other = readContent(entry);
    return other.creator.equals(creator) && other.nonce.equals(nonce) && other.data.equals(data);
  } catch (error) {
    if (isMalformed(error)) return false;
    throw error;
  }
}

/** @param {Buffer} envelope */
function readChannelHeader(envelope) {
  return new Message(envelope).message(1).embedded(1).message(1);
}

exports.SETTLE = SETTLE;
exports.absentBelow = absentBelow;
exports.createTransaction = createTransaction;
exports.hasContent = hasContent;
exports.isInDoubt = isInDoubt;
exports.isSaved = isSaved;
exports.isShared = isShared;
exports.loadTransaction = loadTransaction;
exports.originOf = originOf;
exports.readChannelHeader = readChannelHeader;
exports.readContent = readContent;
exports.restore = restore;
exports.saveTransaction = saveTransaction;
