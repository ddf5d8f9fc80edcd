'use strict';
// Reads files with a size limit (docs/spec/limits.md).

const { closeSync, fstatSync, openSync, readSync } = require('node:fs');

/** For the connection file, a key, certificates or a cursor. */
const TEXT_BYTES_MAX = 4 << 20;
const BLOCK_BYTES_MAX = 256 << 20;

/** A larger regular file is refused unread. @param {string} path @returns {Buffer} */
function readFile(path, bytesMax = TEXT_BYTES_MAX) {
  const [file, parts, buffer] = [openSync(path, 'r'), /** @type {Buffer[]} */ ([]), Buffer.allocUnsafe(1 << 16)];
  try {
    for (let stated = fstatSync(file).size, size = 0; Math.max(stated, size) <= bytesMax;) {
      const length = readSync(file, buffer);
      if (!length) return Buffer.concat(parts);
      parts.push(Buffer.from(buffer.subarray(0, length)));
      size += length;
    }
  } finally {
    closeSync(file);
  }
  throw new Error(`${path} exceeds the limit of ${bytesMax >> 20} MiB`);
}

/**
 * Converts a file with a byte-order mark, as Windows programs save it, to plain UTF-8.
 * @param {string} path
 * @returns {Buffer}
 */
function readText(path) {
  const content = readFile(path);
  const encoding = { fffe: 'utf-16le', feff: 'utf-16be' }[content.toString('hex', 0, 2)];
  if (!encoding) return content.subarray(content.toString('hex', 0, 3) === 'efbbbf' ? 3 : 0);
  try {
    return Buffer.from(new TextDecoder(encoding, { fatal: true }).decode(content));
  } catch (cause) {
    throw new Error(`${path} is not valid UTF-16; save the file as UTF-8 text`, { cause });
  }
}

exports.BLOCK_BYTES_MAX = BLOCK_BYTES_MAX;
exports.readFile = readFile;
exports.readText = readText;
