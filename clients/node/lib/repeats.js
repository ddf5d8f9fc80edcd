'use strict';
// Detects transactions that a channel contains more than once (docs/spec/clients.md, "Repeated transactions").

const { sha256 } = require('./messages.js');
const { statedHeight } = require('./nonce.js');

/** @typedef {import('./messages.js').Block} Block */
/** @typedef {import('./transaction.js').Transaction} Transaction */
/**
 * Identifies the copies of a transaction.
 * @typedef {object} Keys
 * @property {string} own
 * @property {string} signed The key that the transaction has with a valid signer.
 * @property {number | undefined} height No copy is below this height, according to the nonce.
 */

const DIGEST = 16;
/** A record is the digest of a transaction, followed by the digest of its position. */
const RECORD = 2 * DIGEST;
/** The records of as many transactions as the orderers remember. */
const WINDOW = 200_000 * RECORD;
/** Old records are deleted in bulk, from memory and from a cursor's file. */
const KEPT_MAX = 2 * WINDOW;

/** @param {...Buffer} parts */
function digest(...parts) {
  return sha256(...parts).toString('latin1', 0, DIGEST);
}

/**
 * Returns the offset after the record of a position, or 0 if there is no such record.
 * @param {Buffer} records
 * @param {string} position
 */
function endOf(records, position) {
  const end = records.lastIndexOf(digest(Buffer.from(position)), 'latin1') + DIGEST;
  return end % RECORD ? 0 : end;
}

/** @param {Transaction} transaction @param {Block} block @returns {Keys} */
function readKeys({ mspId, place }, block) {
  const envelope = block.envelope(place.index);
  const [payload, header] = [envelope.payload, envelope.signatureHeader()];
  const nonce = header.bytes(2);
  // Orderers accept an empty nonce, which must not make all of a signer's transactions the same.
  const signed = digest(Buffer.of(1), sha256(nonce.length ? nonce : payload), header.bytes(1));
  // Anyone can copy a creator and a nonce, so a transaction without a valid signer must not claim them.
  return { own: mspId ? signed : digest(Buffer.of(0), payload), signed, height: statedHeight(nonce, place.block) };
}

/** Whether the transaction repeats one with these own keys. @param {Keys} keys @param {Set<string>} earlier */
function areIn({ own, signed }, earlier) {
  return earlier.has(signed) || earlier.has(own);
}

/** The window of a stream: the transactions that it remembers. */
class Repeats {
  #buffer = Buffer.alloc(0);
  #length = 0;
  /** @type {Set<string>} */
  #keys = new Set();
  /** False while the window lacks transactions from before its stream. It must then not be saved. */
  isComplete = false;

  /** @param {Buffer} [records] */
  constructor(records = Buffer.alloc(0), isComplete = true) {
    if (isComplete) this.complete(records);
  }

  /**
   * Returns the window at a position, unless `records` lack it or may have lost the start of its window.
   * @param {string} position
   * @param {Buffer} records
   */
  static at(position, records) {
    const end = endOf(records, position);
    return end >= WINDOW || (end && records.length < WINDOW) ? new Repeats(records.subarray(0, end)) : undefined;
  }

  /** Adds the records from before the stream. @param {Buffer} earlier */
  complete(earlier) {
    this.#buffer = Buffer.concat([earlier.subarray(-WINDOW), this.records]);
    [this.#length, this.isComplete] = [this.#buffer.length, true];
    for (let at = Math.max(this.#length - WINDOW, 0); at < this.#length; at += RECORD) this.#keys.add(this.#keyAt(at));
  }

  /** Oldest first. */
  get records() {
    return this.#buffer.subarray(0, this.#length);
  }

  /** Whether the transaction repeats a remembered one. @param {Keys} keys */
  has(keys) {
    return areIn(keys, this.#keys);
  }

  /** Remembers the transaction, unless it repeats a remembered one. @param {Keys} keys @param {string} position */
  add(keys, position) {
    if (this.has(keys)) return;
    if (this.#length === this.#buffer.length) this.#makeRoom();
    this.#keys.add(keys.own);
    this.#length += this.#buffer.write(keys.own + digest(Buffer.from(position)), this.#length, 'latin1');
    if (this.#length <= WINDOW) return;
    this.#keys.delete(this.#keyAt(this.#length - WINDOW - RECORD));
    this.isComplete = true;
  }

  #makeRoom() {
    const kept = this.records.subarray(-WINDOW);
    this.#buffer = Buffer.concat([kept], Math.max(2 * kept.length, RECORD));
    this.#length = kept.length;
  }

  /** @param {number} offset */
  #keyAt(offset) {
    return this.#buffer.toString('latin1', offset, offset + DIGEST);
  }
}

exports.KEPT_MAX = KEPT_MAX;
exports.RECORD = RECORD;
exports.Repeats = Repeats;
exports.WINDOW = WINDOW;
exports.areIn = areIn;
exports.endOf = endOf;
exports.readKeys = readKeys;
