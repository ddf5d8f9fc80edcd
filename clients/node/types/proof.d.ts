/**
 * A member of the channel whose signature was verified.
 */
export type ProofSigner = {
    mspId: string;
    subject: string;
};
/**
 * Distinct orderers whose signatures are sufficient.
 */
export type Witnesses = {
    orderers: Member[];
    isBft: boolean;
};
/**
 * The facts that a valid proof establishes.
 */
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
     * Whether more than f members of a BFT channel vouch. Otherwise one signature was sufficient.
     */
    isBft: boolean;
    /**
     * Number of the last config block.
     */
    configBlock: number;
    /**
     * Its header hash. Keys that were retired before it cannot forge a proof with this hash.
     */
    configHash: string;
    disclosesBlock: boolean;
};
/** @typedef {{ mspId: string, subject: string }} ProofSigner A member of the channel whose signature was verified. */
/** @typedef {{ orderers: Member[], isBft: boolean }} Witnesses Distinct orderers whose signatures are sufficient. */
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
 * @property {boolean} isBft Whether more than f members of a BFT channel vouch. Otherwise one signature was sufficient.
 * @property {number} configBlock Number of the last config block.
 * @property {string} configHash Its header hash. Keys that were retired before it cannot forge a proof with this hash.
 * @property {boolean} disclosesBlock
 */
/** The proof does not verify against the genesis block. Do not rely on it. */
export class InvalidProofError extends ClientError {
}
/**
 * Verifies the content of a proof file, without a network or a clock. Throws InvalidProofError.
 * @param {Uint8Array} proof
 * @param {Uint8Array | string} genesis The trusted genesis block, or its header hash as bytes or hexadecimal digits.
 * @returns {Proven}
 */
export function verifyProof(proof: Uint8Array, genesis: Uint8Array | string): Proven;
import { Member } from "./policy.js";
import { ClientError } from "./errors.js";
