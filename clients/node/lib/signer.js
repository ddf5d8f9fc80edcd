'use strict';
// Builds and signs envelopes.

const { X509Certificate, createPrivateKey, randomBytes, sign, verify } = require('node:crypto');
const { readdirSync } = require('node:fs');
const { join } = require('node:path');
const { readText } = require('./files.js');
const { Message, encode, sha256 } = require('./messages.js');

/** The group orders of the ECDSA curves that orderers accept. */
const CURVE_ORDERS = new Map([
  ['secp224r1', 2n ** 224n - 0xe95d1f470fc1ec22d6baa3a3d5c3n],
  ['prime256v1', 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n],
  ['secp384r1', 2n ** 384n - 0x389cb27e0bc8d220a7e5f24db74f58851313e695333ad68dn],
  ['secp521r1', 2n ** 521n - 0x5ae79787c40d069948033feb708f65a2fc44a36477663b851449048e16ec79bf7n],
]);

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
function readIdentity(mspId, folder) {
  const certificates = parseFiles(join(folder, 'signcerts'), (pem) => ({ pem, certificate: new X509Certificate(pem) }));
  if (!certificates.length) throw new Error(`${join(folder, 'signcerts')} has no PEM certificate`);
  const keys = parseFiles(join(folder, 'keystore'), (pem) => createPrivateKey({ key: pem, passphrase: '' }));
  for (const { pem, certificate } of certificates) {
    const key = keys.find((candidate) => certificate.checkPrivateKey(candidate));
    if (!key) continue;
    const order = CURVE_ORDERS.get(key.asymmetricKeyDetails?.namedCurve ?? '');
    if (!order && key.asymmetricKeyType !== 'ed25519') {
      throw new Error(`unsupported key type in ${folder}: orderers accept Ed25519, P-224, P-256, P-384 and P-521`);
    }
    return { creator: encode({ 1: mspId, 2: pem }), key, order };
  }
  throw new Error(`${join(folder, 'keystore')} has no readable, unencrypted key that matches the certificate`);
}

/**
 * Parses the files of a folder, and skips those that are unreadable or have other content.
 * @template Parsed
 * @param {string} folder
 * @param {(content: Buffer) => Parsed} parse
 */
function parseFiles(folder, parse) {
  const names = readdirSync(folder).sort();
  return names.flatMap((name) => {
    try {
      return [parse(readText(join(folder, name)))];
    } catch {
      return [];
    }
  });
}

/**
 * Returns the SHA-256 of the nonce and the creator, in hex.
 * @param {Uint8Array} nonce
 * @param {Uint8Array} creator
 */
function transactionId(nonce, creator) {
  return sha256(nonce, creator).toString('hex');
}

/** Signs envelopes of one identity for one channel. */
class Signer {
  #identity;
  #tlsCertificateHash;

  /**
   * @param {string} channel
   * @param {Identity} identity
   * @param {Buffer} tlsCertificateHash
   */
  constructor(channel, identity, tlsCertificateHash) {
    this.channel = channel;
    this.#identity = identity;
    this.#tlsCertificateHash = tlsCertificateHash;
  }

  /**
   * The id of the transaction with this nonce.
   * @param {Buffer} nonce
   */
  txId(nonce) {
    return transactionId(nonce, this.#identity.creator);
  }

  /**
   * Whether the envelope's signature is this signer's.
   * @param {Buffer} envelope
   */
  hasSigned(envelope) {
    const { key, order } = this.#identity;
    const message = new Message(envelope);
    return verify(order ? 'sha256' : null, message.bytes(1), key, message.bytes(2));
  }

  /**
   * A signed `common.Envelope`.
   * @param {number} type
   * @param {Uint8Array} data
   * @param {Buffer} nonce
   */
  envelope(type, data, nonce, txId = this.txId(nonce)) {
    const now = Date.now();
    const channelHeader = {
      1: type,
      3: encode({ 1: Math.floor(now / 1000), 2: (now % 1000) * 1e6 }),
      4: this.channel,
      5: txId,
      8: this.#tlsCertificateHash,
    };
    const signatureHeader = { 1: this.#identity.creator, 2: nonce };
    const header = encode({ 1: encode(channelHeader), 2: encode(signatureHeader) });
    const payload = encode({ 1: header, 2: data });
    return encode({ 1: payload, 2: this.#sign(payload) });
  }

  /** @param {Buffer} message */
  #sign(message) {
    const { key, order } = this.#identity;
    return order ? withLowS(sign('sha256', message, key), order) : sign(null, message, key);
  }
}

/**
 * Returns the form of an ECDSA signature that orderers accept. Both S and the order minus S are valid.
 * @param {Buffer} signature DER: a sequence of the integers R and S.
 * @param {bigint} order
 */
function withLowS(signature, order) {
  // The sequence's length takes an extra byte if it is 128 or more.
  const rStart = signature.readUInt8(1) < 0x80 ? 2 : 3;
  const sStart = rStart + 2 + signature.readUInt8(rStart + 1);
  const s = BigInt(`0x${signature.toString('hex', sStart + 2)}`);
  if (s <= order / 2n) return signature;
  const digits = (order - s).toString(16);
  // An integer has whole bytes, and its first bit is its sign.
  const low = Buffer.from(digits.length % 2 ? `0${digits}` : digits.replace(/^[89a-f]/, '00$&'), 'hex');
  const length = sStart - rStart + 2 + low.length;
  const head = length < 0x80 ? [0x30, length] : [0x30, 0x81, length];
  return Buffer.concat([Buffer.from(head), signature.subarray(rStart, sStart), Buffer.from([2, low.length]), low]);
}

const NONCE_BYTES = 24;
let unusedRandom = Buffer.alloc(0);

/** Takes random bytes in batches, because each call to the generator has a high fixed cost. */
function newNonce() {
  if (!unusedRandom.length) unusedRandom = randomBytes(128 * NONCE_BYTES);
  const nonce = Buffer.from(unusedRandom.subarray(0, NONCE_BYTES));
  unusedRandom = unusedRandom.subarray(NONCE_BYTES);
  return nonce;
}

exports.CURVE_ORDERS = CURVE_ORDERS;
exports.Signer = Signer;
exports.newNonce = newNonce;
exports.readIdentity = readIdentity;
exports.transactionId = transactionId;
