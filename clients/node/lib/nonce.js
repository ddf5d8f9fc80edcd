'use strict';
// Nonces that state a height below which their transaction cannot be (docs/spec/clients.md, "Heights in nonces").

const MARKER = Buffer.from('OTN1');
const NONCE_BYTES = 24;

/**
 * Writes a height into a random nonce, and returns that nonce.
 * @param {Buffer} nonce
 * @param {number} height A height that the channel has reached, or 0 if none is known.
 */
function markNonce(nonce, height) {
  if (height) nonce.writeBigUInt64BE(BigInt(height), MARKER.copy(nonce));
  return nonce;
}

/**
 * The height in the nonce of a transaction in `block`, unless that block disproves it.
 * @param {Buffer} nonce
 * @param {number} block
 */
function statedHeight(nonce, block) {
  if (nonce.length !== NONCE_BYTES || MARKER.compare(nonce, 0, MARKER.length)) return undefined;
  const height = Number(nonce.readBigUInt64BE(MARKER.length));
  return height > 0 && height <= block ? height : undefined;
}

exports.markNonce = markNonce;
exports.statedHeight = statedHeight;
