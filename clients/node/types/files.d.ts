export { BLOCK_BYTES_MAX };
export { readFile };
export { readText };
declare const BLOCK_BYTES_MAX: number;
/** A larger regular file is refused unread. @param {string} path @returns {Buffer} */
declare function readFile(path: string, bytesMax?: number): Buffer;
/**
 * Converts a file with a byte-order mark, as Windows programs save it, to plain UTF-8.
 * @param {string} path
 * @returns {Buffer}
 */
declare function readText(path: string): Buffer;
