export { HASH_BYTES };
export { PROOF_BYTES_MAX };
export { VerifiedConfig };
export { isValidTime };
export { statementTime };
export { verify };
export { verifyProof };
export { write };
import { BareIdentity, ChannelConfig } from './config.js';
import { Block, Envelope, Message, encode, isMalformed, sha256 } from './messages.js';
declare const PROOF_BYTES_MAX: number;
declare const HASH_BYTES = 32;
export type ProofSigner = {
    mspId: string;
    subject: string;
};
export type Identity = import('./msp.js').Identity;
export type Witnesses = {
    orderers: Identity[];
    /**
     * Whether that config has the consensus type BFT.
     */
    isBft: boolean;
    needsSeveralKeys: boolean;
    /**
     * The time that their statements prove, if they have one.
     */
    time?: number;
};
export type Proven = {
    channel: string;
    block: number;
    index: number;
    txId: string;
    signer: ProofSigner;
    data: Buffer;
    /**
     * The orderers that vouch for the position.
     */
    orderers: ProofSigner[];
    /**
     * Whether one orderer's key cannot make such a proof: more than f of at least four BFT
     * consenters vouch.
     */
    isBft: boolean;
    /**
     * Number of the last config block.
     */
    configBlock: number;
    /**
     * Its header hash. Keys that this config rejects cannot forge a proof with this hash.
     */
    configHash: string;
    disclosesBlock: boolean;
    /**
     * The time that the signer has stated. Orderers do not check it.
     */
    time?: Date;
    /**
     * The time by which the orderers had given the transaction its position, if
     * enough of them state one.
     */
    orderedNoLaterThan?: Date;
    /**
     * Whether one orderer cannot have backdated that time: the proof is BFT, and so is the
     * config of the block.
     */
    isTimeBft: boolean;
    /**
     * Whether a user could have made the proof, because the vouching organisations do
     * not define the orderer OU.
     */
    lacksOrdererRole: boolean;
};
/** @typedef {{ mspId: string, subject: string }} ProofSigner A member of the channel whose signature was verified. */
/** @typedef {import('./msp.js').Identity} Identity */
/**
 * Distinct orderers whose signatures are sufficient under one config.
 * @typedef {object} Witnesses
 * @property {Identity[]} orderers
 * @property {boolean} isBft Whether that config has the consensus type BFT.
 * @property {boolean} needsSeveralKeys
 * @property {number} [time] The time that their statements prove, if they have one.
 */
/**
 * The facts that a valid proof establishes.
 * @typedef {object} Proven
 * @property {string} channel
 * @property {number} block
 * @property {number} index
 * @property {string} txId
 * @property {ProofSigner} signer
 * @property {Buffer} data
 * @property {ProofSigner[]} orderers The orderers that vouch for the position.
 * @property {boolean} isBft Whether one orderer's key cannot make such a proof: more than f of at least four BFT
 * consenters vouch.
 * @property {number} configBlock Number of the last config block.
 * @property {string} configHash Its header hash. Keys that this config rejects cannot forge a proof with this hash.
 * @property {boolean} disclosesBlock
 * @property {Date} [time] The time that the signer has stated. Orderers do not check it.
 * @property {Date} [orderedNoLaterThan] The time by which the orderers had given the transaction its position, if
 * enough of them state one.
 * @property {boolean} isTimeBft Whether one orderer cannot have backdated that time: the proof is BFT, and so is the
 * config of the block.
 * @property {boolean} lacksOrdererRole Whether a user could have made the proof, because the vouching organisations do
 * not define the orderer OU.
 */
/**
 * Verifies the content of a proof file, without a network or a clock. Throws InvalidProofError.
 *
 * `genesis` is the trusted genesis block, or a later trusted config block that the proof contains. `configHash` is the
 * config block at which the proof must end. Each is the content of the block, or its header hash as bytes or
 * hexadecimal digits. `requireBft` rejects a proof for which one orderer's key is sufficient, and removes a time
 * that one orderer may have chosen.
 * @param {Uint8Array} proof
 * @param {Uint8Array | string} genesis
 * @param {{ requireBft?: boolean | undefined, configHash?: Uint8Array | string | undefined }} [options]
 * @returns {Proven}
 */
declare function verifyProof(proof: Uint8Array, genesis: Uint8Array | string, options?: {
    requireBft?: boolean | undefined;
    configHash?: Uint8Array | string | undefined;
}): Proven;
/**
 * The content of the file with this `Proof` message.
 * @param {Message} file
 */
declare function write(file: Message): Buffer<ArrayBuffer>;
/**
 * Returns 0 if the statement has no time.
 * @param {Message} signature
 */
declare function statementTime(signature: Message): number;
/** @param {number} millis */
declare function isValidTime(millis: number): boolean;
/** A config block of a proof. The constructor trusts it, and `successor` verifies the next one. */
declare class VerifiedConfig {
    #private;
    block: Block;
    config: ChannelConfig;
    isBft: boolean;
    /** Whether one orderer's key can neither vouch under this config, nor have invented its consenters. */
    needsSeveralKeys: boolean;
    /** @type {Witnesses} The orderers that signed the block. */
    witnesses: Witnesses;
    /** False for a Raft or solo config whose update changes nothing. */
    mayEndProof: boolean;
    /** @param {Message} record */
    constructor(record: Message);
    /**
     * Verifies the config that follows this one.
     * @param {Message} record
     */
    successor(record: Message): VerifiedConfig;
    /**
     * Verifies the value and the signatures of a block, which are the first two fields of `signed`.
     * @param {Block} block @param {number} lastConfig @param {Message} signed
     */
    blockWitnesses(block: Block, lastConfig: number, signed: Message): Witnesses;
    /**
     * The lines that all orderers sign alike.
     * @param {Message} file @param {Buffer} genesisHash
     */
    statement(file: Message, genesisHash: Buffer): string;
    /** @param {string} statement @param {Message[]} signatures */
    statementWitnesses(statement: string, signatures: Message[]): {
        orderers: Identity[];
        isBft: boolean;
        needsSeveralKeys: boolean;
        time: number | undefined;
    };
    /**
     * Returns the orderer that made a valid signature of the block.
     * @param {Block} block @param {Buffer} value @param {Buffer} header @param {Buffer} signature
     */
    blockSigner(block: Block, value: Buffer, header: Buffer, signature: Buffer): import("./msp.js").Identity | undefined;
    /**
     * Returns the orderer that made a valid signature of the statement.
     * @param {string} statement @param {Message} signature
     */
    statementSigner(statement: string, signature: Message): import("./msp.js").Identity | undefined;
}
/**
 * Like `verifyProof`, but throws a RangeError.
 * @param {Buffer} proof @param {Buffer} trustedHash
 * @returns {Proven}
 */
declare function verify(proof: Buffer, trustedHash: Buffer): Proven;
