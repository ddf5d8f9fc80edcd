export { CURVE_ORDERS };
export { Signer };
export { newNonce };
export { readIdentity };
export { transactionId };
/** The group orders of the ECDSA curves that orderers accept. */
declare const CURVE_ORDERS: Map<string, bigint>;
export type Identity = {
    creator: Buffer;
    key: import('node:crypto').KeyObject;
    order?: bigint;
};
/**
 * A signer: MSP id and certificate as in headers, the key, and for ECDSA the order of its curve.
 * @typedef {{ creator: Buffer, key: import('node:crypto').KeyObject, order?: bigint }} Identity
 */
/**
 * Reads an MSP folder: the first certificate that has a key in the keystore, and that key.
 * @param {string} mspId
 * @param {string} folder
 * @returns {Identity}
 */
declare function readIdentity(mspId: string, folder: string): Identity;
/**
 * Returns the SHA-256 of the nonce and the creator, in hex.
 * @param {Uint8Array} nonce
 * @param {Uint8Array} creator
 */
declare function transactionId(nonce: Uint8Array, creator: Uint8Array): string;
/** Signs envelopes of one identity for one channel. */
declare class Signer {
    #private;
    channel: string;
    /**
     * @param {string} channel
     * @param {Identity} identity
     * @param {Buffer} tlsCertificateHash
     */
    constructor(channel: string, identity: Identity, tlsCertificateHash: Buffer);
    /**
     * The id of the transaction with this nonce.
     * @param {Buffer} nonce
     */
    txId(nonce: Buffer): string;
    /**
     * Whether the envelope's signature is this signer's.
     * @param {Buffer} envelope
     */
    hasSigned(envelope: Buffer): boolean;
    /**
     * A signed `common.Envelope`.
     * @param {number} type
     * @param {Uint8Array} data
     * @param {Buffer} nonce
     */
    envelope(type: number, data: Uint8Array, nonce: Buffer, txId?: string): Buffer<ArrayBuffer>;
}
/** Takes random bytes in batches, because each call to the generator has a high fixed cost. */
declare function newNonce(): Buffer<ArrayBuffer>;
