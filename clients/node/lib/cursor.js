'use strict';
// The position of an application in the chain, as a string or in a file that survives a crash.

const {
  closeSync,
  existsSync,
  fchownSync,
  fstatSync,
  fsyncSync,
  openSync,
  readSync,
  renameSync,
  statSync,
  writeFileSync,
} = require('node:fs');
const { dirname } = require('node:path');
const { FileError, PositionLostError } = require('./errors.js');
const { readFile } = require('./files.js');
const { KEPT_MAX, RECORD, WINDOW, endOf } = require('./repeats.js');

/**
 * A position in a chain. The block header's hash identifies the chain, and the index in the block starts at 0.
 * @typedef {{ channel: string, block: number, hash: string, index: number }} Place
 */

const POSITION = /^([^:]+):(0|[1-9][0-9]{0,14}):(0|[1-9][0-9]{0,14}):([0-9a-f]{64})$/;

/** @param {Place} place */
function formatPosition({ channel, block, index, hash }) {
  return `${channel}:${block}:${index}:${hash}`;
}

/** @param {string} text @param {string} channel @returns {Place} */
function parsePosition(text, channel) {
  const [, name, block, index, hash] = POSITION.exec(text) ?? [];
  if (name === channel && hash) return { channel, block: Number(block), hash, index: Number(index) };
  throw new RangeError(`start must be a transaction's position, ${channel}:BLOCK:INDEX:HASH, not '${text}'`);
}

/** @param {string} reason */
function positionLost(reason) {
  return new PositionLostError(
    `the channel does not contain the position: ${reason}; if it was restored, undo the transactions after the ` +
      'last kept block, and follow from there (docs/operating/recover.md)',
  );
}

/**
 * Each cursor's second file, and the window of the last stream that has started at the cursor.
 * @type {WeakMap<Cursor, { path: string, window?: import('./repeats.js').Repeats }>}
 */
const seenFiles = new WeakMap();

/**
 * A file that stores the last transaction that an application processed. Compatible with the `sdk` crate.
 *
 * A second file, with `.seen` added to the name, stores the recent transactions that `follow` must not repeat.
 */
class Cursor {
  #path;
  /** @type {Place | undefined} */
  place;

  /**
   * Reads the file. If it does not exist, the cursor starts at the channel's first transaction.
   * @param {string} path
   */
  constructor(path) {
    if (typeof path !== 'string') throw new TypeError(`a cursor needs the path of its file, not ${typeof path}`);
    this.#path = path;
    seenFiles.set(this, { path: `${path}.seen` });
    try {
      this.place = JSON.parse(readFile(path).toString());
    } catch (error) {
      if (!hasCode(error, 'ENOENT')) throw this.#wrong(error);
      return;
    }
    const { channel, block, hash, index } = this.place ?? {};
    const isPlace = typeof channel === 'string' && typeof hash === 'string';
    if (!isPlace || ![block, index].every((number) => Number.isSafeInteger(number) && Number(number) >= 0))
      throw this.#wrong('not a valid cursor file');
  }

  /**
   * Marks this transaction as processed. Blocks until the file is synced to disk.
   * @param {{ place: Place }} transaction
   */
  save(transaction) {
    if (!transaction?.place?.hash) throw new TypeError('a cursor saves a transaction from follow()');
    // The window comes first, so that it includes the cursor's position after any crash.
    this.#saveWindow(formatPosition(transaction.place));
    replace(this.#path, JSON.stringify(transaction.place), this.#path);
    this.place = transaction.place;
  }

  /** @param {string} position */
  #saveWindow(position) {
    const seen = seenFiles.get(this);
    if (!seen?.window) return;
    const { records } = seen.window;
    const [end, saved] = [endOf(records, position), this.place ? endOf(records, formatPosition(this.place)) : 0];
    const [last, added] = [records.subarray(saved - RECORD, saved), records.subarray(saved, end)];
    if (end && !(saved && saved <= end && append(seen.path, last, added))) {
      replace(seen.path, records.subarray(0, end).subarray(-WINDOW), this.#path);
    }
  }

  /** @param {unknown} reason */
  #wrong(reason) {
    return new FileError(`cursor ${this.#path}: ${reason}; to begin with the first transaction, delete it`);
  }
}

/** @param {Cursor} cursor @param {import('./repeats.js').Repeats} window */
function keepWindow(cursor, window) {
  const seen = seenFiles.get(cursor);
  if (seen) seen.window = window;
}

/** @param {Cursor} cursor */
function readRecords(cursor) {
  const path = seenFiles.get(cursor)?.path;
  try {
    return path && existsSync(path) && statSync(path).size <= KEPT_MAX ? readFile(path, KEPT_MAX) : Buffer.alloc(0);
  } catch (error) {
    throw new FileError(`cursor ${path}: ${error}; to rebuild it from the channel, delete it`);
  }
}

/**
 * Durably replaces a file with one that has the owner of `original`.
 * @param {string} path
 * @param {string | Buffer} content
 * @param {string} original
 */
function replace(path, content, original) {
  const aside = `${path}.new`;
  synced(aside, 'w', (file) => {
    writeFileSync(file, content);
    copyOwner(original, file);
  });
  renameSync(aside, path);
  // The rename is durable once the directory is synced.
  try {
    synced(dirname(path), 'r', () => {});
  } catch (error) {
    if (!hasCode(error, 'EPERM', 'EISDIR')) throw error; // Windows cannot sync a directory
  }
}

/**
 * Durably appends to a file of records, unless it is full or does not end with the record `last`.
 * @param {string} path
 * @param {Buffer} last
 * @param {Buffer} records
 */
function append(path, last, records) {
  try {
    return synced(path, 'a+', (file) => {
      const [{ size }, tail] = [fstatSync(file), Buffer.alloc(RECORD)];
      readSync(file, tail, 0, RECORD, Math.max(size - RECORD, 0));
      const continues = size % RECORD === 0 && size + records.length <= KEPT_MAX && tail.equals(last);
      if (continues) writeFileSync(file, records);
      return continues;
    });
  } catch (error) {
    if (hasCode(error, 'EACCES')) return false; // a file that another user has created can still be replaced
    throw error;
  }
}

/** @param {unknown} error @param {...unknown} codes */
function hasCode(error, ...codes) {
  return codes.includes(Object(error).code);
}

/** @param {string} original @param {number} file */
function copyOwner(original, file) {
  try {
    const { uid, gid } = statSync(original);
    fchownSync(file, uid, gid);
  } catch {
    // The original may not exist, and only root may give a file away.
  }
}

/**
 * Opens a path, runs an operation on it, and syncs it before returning.
 * @template Result
 * @param {string} path
 * @param {'r' | 'w' | 'a+'} mode
 * @param {(file: number) => Result} work
 */
function synced(path, mode, work) {
  const file = openSync(path, mode);
  try {
    const result = work(file);
    fsyncSync(file);
    return result;
  } finally {
    closeSync(file);
  }
}

exports.Cursor = Cursor;
exports.copyOwner = copyOwner;
exports.formatPosition = formatPosition;
exports.keepWindow = keepWindow;
exports.parsePosition = parsePosition;
exports.positionLost = positionLost;
exports.readRecords = readRecords;
