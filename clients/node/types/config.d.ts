export type Block = import("./messages.js").Block;
/** The config in a config block. The constructor throws a RangeError if the block is malformed. */
export class ChannelConfig {
    /** @param {Block} block */
    constructor(block: Block);
    channel: string;
    /** The certificates of the consenters by id; empty unless the channel is of type BFT. */
    consenters: Map<number, Buffer<ArrayBufferLike>>;
    /**
     * Whether an orderer organisation has issued the identity, and has not revoked it.
     * @param {Buffer} serializedIdentity
     */
    isOrderer(serializedIdentity: Buffer): boolean;
    /**
     * Whether the block has the signatures of a BFT quorum, or on other channels the signature of one orderer.
     * @param {Block} block
     */
    hasSigned(block: Block): boolean;
    #private;
}
/**
 * How many members of a BFT channel may be faulty.
 * @param {number} members
 */
export function faultyMax(members: number): number;
/**
 * The orderers have validated the MSP's CAs. Expiry is ignored, because blocks outlive certificates.
 * @param {Buffer} pem
 * @param {Message} msp
 */
export function isMember(pem: Buffer, msp: Message): boolean;
/**
 * Returns an ECDSA signature without the bytes after its two numbers, and the second number in DER.
 * @param {Buffer} signature
 */
export function readEcdsa(signature: Buffer): {
    unpadded: Buffer<ArrayBuffer>;
    s: Buffer<ArrayBufferLike>;
};
/**
 * Whether the key of a PEM certificate has made the signature.
 * @param {Buffer} certificate
 * @param {Buffer} signed
 * @param {Buffer} signature
 */
export function verifies(certificate: Buffer, signed: Buffer, signature: Buffer): boolean;
import { Message } from "./messages.js";
