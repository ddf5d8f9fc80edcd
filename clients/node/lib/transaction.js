'use strict';
// Transactions before and after they are ordered.

const { subject } = require('./certificate.js');
const { formatPosition } = require('./cursor.js');
const { isMalformed } = require('./messages.js');
const { unlessMalformed } = require('./msp.js');
const { transactionId } = require('./signer.js');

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
function* transactions(channel, block, organisations) {
  const hash = block.hash().toString('hex');
  for (const index of block.entries.keys()) {
    const transaction = readTransaction(block, { channel, block: block.number, hash, index }, organisations);
    if (transaction) yield transaction;
  }
}

/**
 * @param {import('./messages.js').Block} block @param {import('./cursor.js').Place} place
 * @param {Organisations} [organisations]
 */
function readTransaction(block, place, organisations) {
  try {
    const envelope = block.envelope(place.index);
    const [channelHeader, signatureHeader] = [envelope.channelHeader, envelope.signatureHeader()];
    if (envelope.isConfig) return undefined;
    const signer = channelHeader.bytes(4).toString() === place.channel ? organisations?.signer(envelope) : undefined;
    const certificate = Buffer.from(signer?.certificate.pem ?? []);
    return {
      data: envelope.data,
      txId: transactionId(signatureHeader.bytes(2), signatureHeader.bytes(1)),
      mspId: signer?.msp.id ?? '',
      certificate,
      get signer() {
        return subject(certificate);
      },
      // A policy that needs no signature also admits a malformed creator.
      claimedMspId: signer?.msp.id ?? unlessMalformed(() => signatureHeader.message(1).bytes(1).toString()) ?? '',
      time: statedTime(channelHeader),
      block: place.block,
      place,
      position: formatPosition(place),
    };
  } catch (error) {
    if (isMalformed(error)) return undefined; // orderers accept none of these
    throw error;
  }
}

/**
 * The timestamp of a channel header.
 * @param {import('./messages.js').Message} channelHeader
 */
function statedTime(channelHeader) {
  const stamp = channelHeader.embedded(3);
  const time = new Date(stamp.number(1) * 1000 + stamp.uint32(2) / 1e6);
  return channelHeader.all(3).length && !Number.isNaN(time.getTime()) ? time : undefined;
}

exports.statedTime = statedTime;
exports.transactions = transactions;
