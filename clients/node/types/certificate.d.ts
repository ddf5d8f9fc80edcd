export { Certificate };
export { subject };
export { unpadded };
export type Element = {
    tag: number;
    content: Buffer;
    whole: Buffer;
};
/**
 * Removes the bytes after the two numbers of an ECDSA signature, which orderers ignore.
 * @param {Buffer} signature
 */
declare function unpadded(signature: Buffer): Buffer<ArrayBuffer>;
/** The first certificate of a PEM text. The constructor throws a RangeError if it is malformed. */
declare class Certificate {
    #private;
    /** Identifies the certificate. Anyone can re-encode its other parts. */
    signed: Buffer<ArrayBufferLike>;
    /** The public key in hexadecimal. */
    key: string;
    /** Absent unless the key is an ECDSA key that orderers accept. */
    curveOrder: bigint | undefined;
    /** The organisational units of the subject. */
    units: string[];
    /** The certificate alone, in the usual encoding. */
    pem: Buffer<ArrayBuffer>;
    /** @param {Buffer} pem */
    constructor(pem: Buffer);
    /** False for a CA, and for extended key usages without that of a server. */
    mayBeIdentity(): boolean;
    /**
     * Like the orderers, accepts only the lower of the two ECDSA signatures, and ignores padding.
     * @param {Buffer} message @param {Buffer} signature @param {string} hash
     */
    hasSigned(message: Buffer, signature: Buffer, hash: string): boolean;
    /**
     * Ignores the validity periods, because blocks outlive certificates.
     * @param {Certificate} other
     */
    hasIssued(other: Certificate): boolean;
    /**
     * Whether this CA has signed the revocation list, which is PEM or DER, and it includes the certificate.
     *
     * Never applies a list that the orderers ignore. An organisation could otherwise void the blocks of its consenter.
     * @param {Certificate} other @param {Buffer} crl
     */
    hasRevoked(other: Certificate, crl: Buffer): boolean;
}
/**
 * The subject of a `Certificate.pem` as text; empty if it has no standard encoding.
 * @param {Buffer} pem
 */
declare function subject(pem: Buffer): string;
