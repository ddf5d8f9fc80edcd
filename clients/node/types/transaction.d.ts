/**
 * The position of an ordered transaction.
 */
export type Receipt = {
    txId: string;
    block: number;
    index: number;
};
/**
 * A transaction that is safe to resubmit. This object records its attempts, so that it is ordered only once.
 */
export type SignedTransaction = {
    txId: string;
    data: Buffer;
    nonce: Buffer;
    type: number;
    envelope: Buffer;
    /**
     * The earliest block that can contain it. Absent if it was never sent.
     */
    firstBlock?: number | undefined;
    /**
     * Until when blocks are searched for a copy that must not be resent; 0 without one.
     */
    pendingUntil: number;
    /**
     * Why the outcome is unknown.
     */
    doubt: string;
    isOrdered: boolean;
    /**
     * Whether a BFT member has seen it. A faulty one may order it after rejecting it.
     */
    hasEarlierCopy?: boolean | undefined;
    /**
     * The address of the orderer for each copy that may be ordered.
     */
    holders: string[];
    receipt?: Receipt | undefined;
    /**
     * The result of `saveTransaction` in Base64. Reading it counts as saving the transaction.
     */
    saved?: string | undefined;
};
/**
 * A transaction in a block.
 */
export type Transaction = {
    data: Buffer;
    txId: string;
    /**
     * Organisation of the submitter.
     */
    mspId: string;
    /**
     * The signer's certificate in PEM.
     */
    certificate: Buffer;
    /**
     * The subject of the certificate; empty for an Idemix identity.
     */
    signer: string;
    /**
     * The time that the signer has stated. Orderers do not check it.
     */
    time?: Date | undefined;
    block: number;
    place: import("./cursor.js").Place;
};
/**
 * The position of an ordered transaction.
 * @typedef {{ txId: string, block: number, index: number }} Receipt
 */
/**
 * A transaction that is safe to resubmit. This object records its attempts, so that it is ordered only once.
 * @typedef {object} SignedTransaction
 * @property {string} txId
 * @property {Buffer} data
 * @property {Buffer} nonce
 * @property {number} type
 * @property {Buffer} envelope
 * @property {number} [firstBlock] The earliest block that can contain it. Absent if it was never sent.
 * @property {number} pendingUntil Until when blocks are searched for a copy that must not be resent; 0 without one.
 * @property {string} doubt Why the outcome is unknown.
 * @property {boolean} isOrdered
 * @property {boolean} [hasEarlierCopy] Whether a BFT member has seen it. A faulty one may order it after rejecting it.
 * @property {string[]} holders The address of the orderer for each copy that may be ordered.
 * @property {Receipt} [receipt]
 * @property {string} [saved] The result of `saveTransaction` in Base64. Reading it counts as saving the transaction.
 */
/**
 * A transaction in a block.
 * @typedef {object} Transaction
 * @property {Buffer} data
 * @property {string} txId
 * @property {string} mspId Organisation of the submitter.
 * @property {Buffer} certificate The signer's certificate in PEM.
 * @property {string} signer The subject of the certificate; empty for an Idemix identity.
 * @property {Date} [time] The time that the signer has stated. Orderers do not check it.
 * @property {number} block
 * @property {import('./cursor.js').Place} place
 */
/**
 * The transactions of a block, without configs.
 * @param {string} channel
 * @param {import('./messages.js').Block} block
 * @returns {Generator<Transaction, void>}
 */
export function transactions(channel: string, block: import("./messages.js").Block): Generator<Transaction, void>;
