export { statedTime };
export { transactions };
export type Receipt = {
    txId: string;
    block: number;
    index: number;
};
export type SignedTransaction = {
    txId: string;
    data: Buffer;
    nonce: Buffer;
    type: number;
    envelope: Buffer;
    /**
     * The earliest block that can contain it. Absent if it was never sent.
     */
    firstBlock?: number;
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
    hasEarlierCopy?: boolean;
    /**
     * The address of the orderer for each copy that may be ordered.
     */
    holders: string[];
    receipt?: Receipt;
    /**
     * The result of `saveTransaction` in Base64.
     */
    saved?: string;
};
export type Transaction = {
    data: Buffer;
    txId: string;
    /**
     * Organisation of the signer.
     */
    mspId: string;
    /**
     * The signer's certificate in PEM.
     */
    certificate: Buffer;
    /**
     * The subject of the certificate.
     */
    signer: string;
    /**
     * The organisation that the transaction names, without validation. This package cannot
     * validate Idemix.
     */
    claimedMspId: string;
    /**
     * The time that the signer has stated. Orderers do not check it.
     */
    time?: Date | undefined;
    block: number;
    place: import('./cursor.js').Place;
    /**
     * `follow` resumes after this string, in any language. Store it atomically with the
     * transaction's effects.
     */
    position: string;
};
export type Organisations = import('./msp.js').Organisations;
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
 * @property {string} [saved] The result of `saveTransaction` in Base64.
 */
/**
 * A transaction in a block. `mspId`, `certificate` and `signer` are empty unless a valid X.509 member of the channel has
 * signed it.
 * @typedef {object} Transaction
 * @property {Buffer} data
 * @property {string} txId
 * @property {string} mspId Organisation of the signer.
 * @property {Buffer} certificate The signer's certificate in PEM.
 * @property {string} signer The subject of the certificate.
 * @property {string} claimedMspId The organisation that the transaction names, without validation. This package cannot
 * validate Idemix.
 * @property {Date | undefined} [time] The time that the signer has stated. Orderers do not check it.
 * @property {number} block
 * @property {import('./cursor.js').Place} place
 * @property {string} position `follow` resumes after this string, in any language. Store it atomically with the
 * transaction's effects.
 */
/** @typedef {import('./msp.js').Organisations} Organisations */
/**
 * The transactions of a block, without configs. Names only signers that `organisations` validates.
 * @param {string} channel
 * @param {import('./messages.js').Block} block
 * @param {Organisations} [organisations]
 * @returns {Generator<Transaction, void>}
 */
declare function transactions(channel: string, block: import('./messages.js').Block, organisations?: Organisations): Generator<Transaction, void>;
/**
 * The timestamp of a channel header.
 * @param {import('./messages.js').Message} channelHeader
 */
declare function statedTime(channelHeader: import('./messages.js').Message): Date | undefined;
