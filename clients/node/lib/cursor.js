'use strict';
// The position of an application in the chain, as a string or in a file that survives a crash.

const { randomUUID } = require('node:crypto');
const {
  closeSync,
  existsSync,
  fchownSync,
  fstatSync,
  fsyncSync,
  lstatSync,
  openSync,
  readSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} = require('node:fs');
const { basename, dirname, isAbsolute, join } = require('node:path');
const { FileError, PositionLostError } = require('./errors.js');
const { readFile } = require('./files.js');
const { KEPT_MAX, RECORD, WINDOW, endOf } = require('./repeats.js');

/**
 * A position in a chain. The block header's hash identifies the chain, and the index in the block starts at 0.
 * @typedef {{ channel: string, block: number, hash: string, index: number }} Place
 */

const POSITION = /^([^:]+):(0|[1-9][0-9]{0,14}):(0|[1-9][0-9]{0,14}):([0-9a-f]{64})$/;
/** A cursor that is overwritten keeps this size, which a disk writes atomically. */
const SECTOR = 512;
/** The file is mounted, its directory is not writable, or another process has taken the temporary file. */
const IRREPLACEABLE = ['EBUSY', 'EXDEV', 'EROFS', 'EACCES', 'EPERM', 'ENOENT'];
/** As in Linux. */
const LINKS_MAX = 40;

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
   *
   * Throws FileError if the file is invalid or cannot be saved. Symbolic links are resolved now.
   * @param {string} path
   */
  constructor(path) {
    if (typeof path !== 'string') throw new TypeError(`a cursor needs the path of its file, not ${typeof path}`);
    this.#path = saving(path, () => resolveLinks(path));
    seenFiles.set(this, { path: saving(path, () => resolveLinks(`${this.#path}.seen`)) });
    this.#readPlace();
    saving(path, () => rehearseSave(this.#path));
  }

  #readPlace() {
    try {
      this.place = JSON.parse(readFile(this.#path).toString());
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
    try {
      this.#saveWindow(formatPosition(transaction.place));
    } catch (error) {
      // Without that file, a stream reads the earlier blocks instead.
      if (!Object(error).syscall) throw error;
    }
    saving(this.#path, () => write(this.#path, JSON.stringify(transaction.place)));
    this.place = transaction.place;
  }

  /** @param {string} position */
  #saveWindow(position) {
    const seen = seenFiles.get(this);
    if (!seen?.window?.isComplete) return;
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
 * @template Result
 * @param {string} path @param {() => Result} work
 */
function saving(path, work) {
  try {
    return work();
  } catch (cause) {
    throw new FileError(`cannot save cursor ${path}: ${cause}; use an existing, writable directory`, { cause });
  }
}

/** Returns the absolute path without symbolic links. The file itself need not exist. @param {string} path */
function resolveLinks(path) {
  for (let links = 0; links <= LINKS_MAX; links++) {
    const folder = realpathSync.native(dirname(path));
    path = join(folder, basename(path));
    if (!lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink()) return path;
    const target = readlinkSync(path);
    path = isAbsolute(target) ? target : `${folder}/${target}`;
  }
  throw new Error('too many levels of symbolic links');
}

/**
 * Throws the error that a save would throw. Changes no writable cursor, because another process may be using it.
 * @param {string} path
 */
function rehearseSave(path) {
  const probe = `${path}.${randomUUID().slice(0, 8)}`;
  if (tryReplace(probe, '{}', path)) rmSync(probe);
  try {
    synced(path, 'r+', () => {});
  } catch (error) {
    if (!hasCode(error, 'ENOENT')) write(path, readFile(path).toString());
  }
}

/**
 * Durably replaces a cursor. Overwrites one that has hard links or cannot be replaced.
 * @param {string} path @param {string} content
 */
function write(path, content) {
  const { nlink = 1, size = 0 } = statSync(path, { throwIfNoEntry: false }) ?? {};
  if (nlink === 1 && tryReplace(path, content, path)) return;
  synced(path, 'r+', (file) => writeFileSync(file, content.padEnd(Math.max(size, SECTOR))));
}

/**
 * Returns false after an error after which the cursor can still be overwritten.
 * @param {string} path @param {string} content @param {string} cursor
 */
function tryReplace(path, content, cursor) {
  try {
    replace(path, content, cursor);
    return true;
  } catch (error) {
    if (hasCode(error, ...IRREPLACEABLE) && existsSync(cursor)) return false;
    throw error;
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
  try {
    synced(aside, 'w', (file) => {
      writeFileSync(file, content);
      copyOwner(original, file);
    });
    renameSync(aside, path);
  } catch (error) {
    if (existsSync(aside)) rmSync(aside, { force: true });
    throw error;
  }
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
 * @param {'r' | 'r+' | 'w' | 'a+'} mode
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
