export { BLOCK_BYTES_MAX };
export { readFile };
declare const BLOCK_BYTES_MAX: number;
/** A larger regular file is refused unread. @param {string} path @returns {Buffer} */
declare function readFile(path: string, bytesMax?: number): Buffer;
