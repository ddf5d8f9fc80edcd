export { markNonce };
export { statedHeight };
/**
 * Writes a height into a random nonce, and returns that nonce.
 * @param {Buffer} nonce
 * @param {number} height A height that the channel has reached, or 0 if none is known.
 */
declare function markNonce(nonce: Buffer, height: number): Buffer<ArrayBufferLike>;
/**
 * The height in the nonce of a transaction in `block`, unless that block disproves it.
 * @param {Buffer} nonce
 * @param {number} block
 */
declare function statedHeight(nonce: Buffer, block: number): number | undefined;
