/**
 * Who signs: MSP id and certificate as in headers, and the key.
 */
export type Identity = {
    creator: Buffer;
    key: import("node:crypto").KeyObject;
};
/** Signs envelopes of one identity for one channel. */
export class Signer {
    /**
     * @param {string} channel
     * @param {Identity} identity
     * @param {Buffer} tlsCertificateHash
     */
    constructor(channel: string, identity: Identity, tlsCertificateHash: Buffer);
    channel: string;
    /**
     * The id of the transaction with this nonce.
     * @param {Buffer} nonce
     */
    txId(nonce: Buffer): string;
    /**
     * A signed `common.Envelope`.
     * @param {number} type
     * @param {Uint8Array} data
     * @param {Buffer} nonce
     */
    envelope(type: number, data: Uint8Array, nonce: Buffer): Buffer<ArrayBuffer>;
    #private;
}
/**
 * Reads an MSP folder: its certificate, and the key that belongs to it.
 * @param {string} mspId
 * @param {string} folder
 * @returns {Identity}
 */
export function readIdentity(mspId: string, folder: string): Identity;
/**
 * SHA-256 of both in hex.
 * @param {Uint8Array} nonce
 * @param {Uint8Array} creator
 */
export function transactionId(nonce: Uint8Array, creator: Uint8Array): string;
