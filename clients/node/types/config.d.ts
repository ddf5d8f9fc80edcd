export { BareIdentity };
export { ChannelConfig };
export { faultyMax };
import { Message, bftEntries, channelGroup, configSequence, encode, lastUpdate } from './messages.js';
import { GROUPS, Identity, Msp, Organisations, child, messages, unlessMalformed } from './msp.js';
import { Signers, Update } from './policy.js';
export type Block = import('./messages.js').Block;
/**
 * How many members of a BFT channel may be faulty.
 * @param {number} members
 */
declare function faultyMax(members: number): number;
/** An identity that ignores the settings of its MSP. The constructor throws a RangeError if it is malformed. */
declare class BareIdentity extends Identity {
    /** @param {Buffer | string} mspId @param {Buffer} pem */
    constructor(mspId: Buffer | string, pem: Buffer);
    /** @override @param {Buffer} message @param {Buffer} signature */
    hasSigned(message: Buffer, signature: Buffer): boolean;
}
/** The config in a config block. The constructor throws a RangeError if the block is malformed. */
declare class ChannelConfig {
    #private;
    number: number;
    hash: Buffer<ArrayBufferLike>;
    channel: string;
    root: Message;
    /** After `verifyUpdate`, only the verified organisations. */
    organisations: Organisations;
    /** Each `common.Consenter` by id; empty unless the channel is of type BFT. */
    consenters: Map<number, Message>;
    /** How many orderers' keys make a block: a BFT quorum, and otherwise one. */
    keysForBlock: number;
    /** How many orderers' keys make a proof: one, unless the channel is BFT with at least four consenters. */
    keysForProof: number;
    signaturesMax: number;
    /** @param {Block} block */
    constructor(block: Block);
    /**
     * Throws a RangeError unless this config results from an update that `previous` may have authorised.
     * @param {ChannelConfig} previous
     */
    verifyUpdate(previous: ChannelConfig, { isLenient }?: {
        isLenient?: boolean | undefined;
    }): Update;
    /** Whether no unverified change affects this config. */
    get isFullyVerified(): boolean;
    /**
     * A BFT consenter, unless it is revoked. Ignores the rest of its MSP, which one organisation controls.
     * @param {number} id
     * @returns {Identity | undefined}
     */
    consenter(id: number): Identity | undefined;
    /**
     * Whether the block has the signatures of a BFT quorum, or on other channels satisfies `BlockValidation`.
     * @param {Block} block
     */
    hasSigned(block: Block): boolean;
    /**
     * Whether the signers satisfy the `BlockValidation` policy.
     * @param {Identity[]} signers
     */
    maySignBlocks(signers: Identity[], mayReuse?: boolean): boolean;
}
