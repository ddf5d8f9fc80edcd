export { fetchProof };
import { Deadline } from './deadline.js';
export type Chain = import('./chain.js').Chain;
export type Block = import('./messages.js').Block;
export type Orderer = import('./orderer.js').Orderer;
export type Receipt = import('./transaction.js').Receipt;
export type Proof = {
    /**
     * The content of the proof file.
     */
    bytes: Buffer;
    proven: import('./proof.js').Proven;
};
/** @typedef {import('./chain.js').Chain} Chain */
/** @typedef {import('./messages.js').Block} Block */
/** @typedef {import('./orderer.js').Orderer} Orderer */
/** @typedef {import('./transaction.js').Receipt} Receipt */
/**
 * A proof that was fetched and verified.
 * @typedef {object} Proof
 * @property {Buffer} bytes The content of the proof file.
 * @property {import('./proof.js').Proven} proven
 */
/**
 * Tries each orderer as the source of the blocks, for up to `patience` while any is unavailable.
 * @param {Chain} chain @param {Receipt} receipt @param {number} fromConfig @param {number} patience
 * @param {Deadline} deadline
 * @returns {Promise<Proof>}
 */
declare function fetchProof(chain: Chain, receipt: Receipt, fromConfig: number, patience: number, deadline: Deadline): Promise<Proof>;
