'use strict';
// Detects transactions that a channel contains more than once (docs/spec/clients.md, "Repeated transactions").

const { sha256 } = require('./messages.js');

/** @typedef {import('./messages.js').Block} Block */
/** @typedef {import('./transaction.js').Transaction} Transaction */
/**
 * Returns the blocks from `first` to below `end`, with their transactions. Ends early at a pruned block.
 * @typedef {(first: number, end: number) => AsyncIterable<{ block: Block, found: Iterable<Transaction> }>} Read
 */

const DIGEST = 16;
/** A record is the digest of a transaction, followed by the digest of its position. */
const RECORD = 2 * DIGEST;
/** The records of as many transactions as the orderers remember. */
const WINDOW = 200_000 * RECORD;
/** Old records are deleted in bulk, from memory and from a cursor's file. */
const KEPT_MAX = 2 * WINDOW;
/** Bounds the time to rebuild a window of large transactions. */
const REREAD_BYTES_MAX = 1 << 30;
/** Blocks per request of a rebuild. Each verifies its config history, and the last may read too many. */
const [STEP_MIN, STEP_MAX] = [256, 1024];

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

/** The window of a stream: the transactions that it remembers. */
class Repeats {
  #buffer;
  #length;
  /** @type {Set<string>} */
  #keys = new Set();

  /** @param {Buffer} [records] */
  constructor(records = Buffer.alloc(0)) {
    this.#buffer = Buffer.from(records.subarray(-WINDOW));
    this.#length = this.#buffer.length;
    for (let at = 0; at < this.#length; at += RECORD) this.#keys.add(this.#keyAt(at));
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

  /**
   * Rebuilds the window before block `end` from the newest blocks, as far as they are not pruned.
   * @param {number} end
   * @param {Read} read
   */
  static async before(end, read) {
    let [records, size, step, stepMax] = [Buffer.alloc(0), 0, STEP_MIN, STEP_MAX];
    while ((step = Math.min(step, stepMax, end - 1)) > 0 && records.length < WINDOW && size < REREAD_BYTES_MAX) {
      const part = new Repeats();
      let count = 0;
      for await (const { block, found } of read(end - step, end)) {
        [count, size] = [count + 1, block.entries.reduce((sum, entry) => sum + entry.length, size)];
        for (const transaction of found) part.isRepeat(transaction, block);
      }
      if (count === step) [records, end, step] = [Buffer.concat([part.records, records]), end - step, 2 * step];
      else stepMax = Math.floor(step / 2);
    }
    return new Repeats(records);
  }

  /** Oldest first. */
  get records() {
    return this.#buffer.subarray(0, this.#length);
  }

  /**
   * Remembers the transaction, unless it repeats a remembered one.
   * @param {Transaction} transaction
   * @param {Block} block
   */
  isRepeat({ mspId, place, position }, block) {
    const envelope = block.envelope(place.index);
    const [payload, header] = [envelope.payload, envelope.signatureHeader()];
    // Orderers accept an empty nonce, which must not make all of a signer's transactions the same.
    const signed = digest(Buffer.of(1), sha256(header.bytes(2).length ? header.bytes(2) : payload), header.bytes(1));
    // Anyone can copy a creator and a nonce, so a transaction without a valid signer must not claim them.
    const key = mspId ? signed : digest(Buffer.of(0), payload);
    if (this.#keys.has(signed) || this.#keys.has(key)) return true;
    if (this.#length === this.#buffer.length) this.#makeRoom();
    this.#keys.add(key);
    this.#length += this.#buffer.write(key + digest(Buffer.from(position)), this.#length, 'latin1');
    if (this.#length > WINDOW) this.#keys.delete(this.#keyAt(this.#length - WINDOW - RECORD));
    return false;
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
exports.endOf = endOf;
