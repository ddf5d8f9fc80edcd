'use strict';
// Makes and signs envelopes.

const { X509Certificate, createPrivateKey, sign } = require('node:crypto');
const { readFileSync, readdirSync } = require('node:fs');
const { join } = require('node:path');
const { encode, sha256 } = require('./messages.js');

const P256_ORDER = BigInt('0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551');

/**
 * Who signs: MSP id and certificate as in headers, and the key.
 * @typedef {{ creator: Buffer, key: import('node:crypto').KeyObject }} Identity
 */

/**
 * Parses the files of a folder in order of name, and skips those that cannot be read or parsed.
 * @template T
 * @param {string} folder
 * @param {(content: Buffer) => T} parse
 * @returns {T[]}
 */
function parseFiles(folder, parse) {
  const names = readdirSync(folder).sort();
  return names.flatMap((name) => {
    try {
      return [parse(readFileSync(join(folder, name)))];
    } catch {
      return [];
    }
  });
}

/**
 * Reads an MSP folder: its certificate, and the key that belongs to it.
 * @param {string} mspId
 * @param {string} folder
 * @returns {Identity}
 */
function readIdentity(mspId, folder) {
  const [first] = parseFiles(join(folder, 'signcerts'), (pem) => ({ pem, certificate: new X509Certificate(pem) }));
  if (!first) throw new Error(`${join(folder, 'signcerts')} has no certificate`);
  const { pem, certificate } = first;
  const keys = parseFiles(join(folder, 'keystore'), (file) => createPrivateKey(file));
  const key = keys.find((candidate) => certificate.checkPrivateKey(candidate));
  if (!key) throw new Error(`${join(folder, 'keystore')} has no key that belongs to the certificate`);
  return { creator: encode({ 1: mspId, 2: pem }), key };
}

/**
 * SHA-256 of both in hex.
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
   * A signed `common.Envelope`.
   * @param {number} type
   * @param {Uint8Array} data
   * @param {Buffer} nonce
   */
  envelope(type, data, nonce) {
    const now = Date.now();
    const channelHeader = {
      1: type,
      3: encode({ 1: Math.floor(now / 1000), 2: (now % 1000) * 1e6 }),
      4: this.channel,
      5: this.txId(nonce),
      8: this.#tlsCertificateHash,
    };
    const signatureHeader = { 1: this.#identity.creator, 2: nonce };
    const header = encode({ 1: encode(channelHeader), 2: encode(signatureHeader) });
    const payload = encode({ 1: header, 2: data });
    return encode({ 1: payload, 2: this.#sign(payload) });
  }

  /** @param {Buffer} message */
  #sign(message) {
    const { key } = this.#identity;
    if (key.asymmetricKeyType === 'ed25519') return sign(null, message, key);
    for (;;) {
      const signature = sign('sha256', message, key);
      // A signature ends with S. Of the two values that are valid, orderers accept the smaller one.
      const s = BigInt(`0x${signature.toString('hex', (signature[3] ?? 0) + 6)}`);
      if (s <= P256_ORDER / 2n) return signature;
    }
  }
}

module.exports = { Signer, readIdentity, transactionId };
