'use strict';
// The parts of a channel config that determine who may sign blocks.

const { X509Certificate, verify } = require('node:crypto');
const { Message, bftConsenters, ordererMsps } = require('./messages.js');

/** @typedef {import('./messages.js').Block} Block */

/** A block may have this many signatures, or four per consenter. */
const SIGNATURES_MAX_FLOOR = 64;
/** Prefix of a nonce that identifies the view of its signature. */
const MADE_FOR = Buffer.from('for view');
const DER_SEQUENCE = 0x30;

/**
 * How many members of a BFT channel may be faulty.
 * @param {number} members
 */
function faultyMax(members) {
  return Math.floor(Math.max(members - 1, 0) / 3);
}

/** The config in a config block. The constructor throws a RangeError if the block is malformed. */
class ChannelConfig {
  #msps;
  /** @type {Buffer | undefined} Consecutive blocks usually have the same signer. */
  #lastOrderer;

  /** @param {Block} block */
  constructor(block) {
    if (!block.isConfig()) throw new RangeError(`block ${block.number} is not a config block`);
    this.channel = block.channel();
    /** The certificates of the consenters by id; empty unless the channel is of type BFT. */
    this.consenters = bftConsenters(block);
    this.#msps = ordererMsps(block);
  }

  /**
   * Whether an orderer organisation has issued the identity, and has not revoked it.
   * @param {Buffer} serializedIdentity
   */
  isOrderer(serializedIdentity) {
    if (this.#lastOrderer?.equals(serializedIdentity)) return true;
    const identity = new Message(serializedIdentity);
    const isValid = this.#msps.some(
      (msp) => msp.bytes(1).equals(identity.bytes(1)) && isMember(identity.bytes(2), msp),
    );
    if (isValid) this.#lastOrderer = Buffer.from(serializedIdentity);
    return isValid;
  }

  /**
   * Whether the block has the signatures of a BFT quorum, or on other channels the signature of one orderer.
   * @param {Block} block
   */
  hasSigned(block) {
    const signatures = block.metadata.all(2);
    if (signatures.length > Math.max(SIGNATURES_MAX_FLOOR, 4 * this.consenters.size)) return false;
    if (this.consenters.size) return this.#hasQuorum(block);
    return signatures.some((content) => {
      const signature = new Message(content);
      const creator = signature.message(1).bytes(1);
      const signed = Buffer.concat([block.metadata.bytes(1), signature.bytes(1), block.headerBytes()]);
      return this.isOrderer(creator) && accepts(new Message(creator).bytes(2), signed, signature.bytes(2));
    });
  }

  /**
   * Whether a quorum of the consenters has signed the block in one view (docs/spec/bft.md).
   * @param {Block} block
   */
  #hasQuorum(block) {
    const valid = block.metadata.all(2).flatMap((content) => {
      const signature = new Message(content);
      const header = signature.message(3);
      const [signer, nonce] = [header.uint32(1), header.bytes(2)];
      const certificate = this.consenters.get(signer);
      const signed = Buffer.concat([block.metadata.bytes(1), signature.bytes(3), block.headerBytes()]);
      if (!certificate || !accepts(certificate, signed, signature.bytes(2))) return [];
      const namesView = nonce.length >= 16 && nonce.subarray(0, 8).equals(MADE_FOR);
      return [{ signer, view: namesView ? nonce.toString('hex', 8, 16) : undefined }];
    });
    const quorum = Math.ceil((this.consenters.size + faultyMax(this.consenters.size) + 1) / 2);
    return valid.some(({ view }) => {
      const together = valid.filter((other) => other.view === undefined || other.view === view);
      return new Set(together.map(({ signer }) => signer)).size >= quorum;
    });
  }
}

/**
 * The orderers have validated the MSP's CAs. Expiry is ignored, because blocks outlive certificates.
 * @param {Buffer} pem
 * @param {Message} msp
 */
function isMember(pem, msp) {
  return [...msp.all(2), ...msp.all(3)].some((ca) => {
    try {
      const [certificate, issuer] = [new X509Certificate(pem), new X509Certificate(ca)];
      const isIssued = certificate.issuer === issuer.subject && certificate.verify(issuer.publicKey);
      return isIssued && !msp.all(5).some((crl) => revokes(crl, issuer.publicKey, certificate));
    } catch {
      return false;
    }
  });
}

/**
 * Node.js cannot parse revocation lists (RFC 5280, section 5.1).
 * @param {Buffer} crl
 * @param {import('node:crypto').KeyObject} issuer
 * @param {X509Certificate} certificate
 */
function revokes(crl, issuer, certificate) {
  const base64 = /-----BEGIN[^-]*-----([^-]*)/.exec(crl.toString())?.[1];
  const [list, , signature] = derElements(derElements(base64 ? Buffer.from(base64, 'base64') : crl)[0]?.content);
  if (!list || !signature) throw new RangeError('malformed revocation list');
  // The first two sequences are the algorithm and the issuer.
  const entries = derElements(list.content).filter(({ whole }) => whole[0] === DER_SEQUENCE)[2];
  const serials = derElements(entries?.content).map(({ content }) => derElements(content)[0]?.content.toString('hex'));
  if (!serials.some((serial) => BigInt(`0x${serial}`) === BigInt(`0x${certificate.serialNumber}`))) return false;
  const hashes = issuer.asymmetricKeyType === 'ed25519' ? [null] : ['sha256', 'sha384', 'sha512'];
  return hashes.some((hash) => verify(hash, list.whole, issuer, signature.content.subarray(1)));
}

/** @param {Buffer} [rest] */
function derElements(rest) {
  const elements = [];
  while (rest?.length) {
    const lengthBytes = Math.max(rest.readUInt8(1) - 0x80, 0);
    const end = 2 + lengthBytes + (lengthBytes ? rest.readUIntBE(2, lengthBytes) : rest.readUInt8(1));
    elements.push({ whole: rest.subarray(0, end), content: rest.subarray(2 + lengthBytes, end) });
    rest = rest.subarray(end);
  }
  return elements;
}

/**
 * Orderers ignore padding, so a faulty member's padded signature may be part of a quorum.
 * @param {Buffer} certificate @param {Buffer} signed @param {Buffer} signature
 */
function accepts(certificate, signed, signature) {
  return verifies(certificate, signed, signature) || verifies(certificate, signed, readEcdsa(signature).unpadded);
}

/**
 * Returns an ECDSA signature without the bytes after its two numbers, and the second number in DER.
 * @param {Buffer} signature
 */
function readEcdsa(signature) {
  const numberAt = (/** @type {number} */ at) => signature.subarray(at, at + 2 + (signature[at + 1] ?? 0));
  const start = 2 + Math.max((signature[1] ?? 0) - 0x80, 0);
  const r = numberAt(start);
  const s = numberAt(start + r.length);
  const length = r.length + s.length;
  return { unpadded: Buffer.from([signature[0] ?? 0, ...(length < 0x80 ? [] : [0x81]), length, ...r, ...s]), s };
}

/**
 * Whether the key of a PEM certificate has made the signature.
 * @param {Buffer} certificate
 * @param {Buffer} signed
 * @param {Buffer} signature
 */
function verifies(certificate, signed, signature) {
  try {
    const key = new X509Certificate(certificate).publicKey;
    return verify(key.asymmetricKeyType === 'ed25519' ? null : 'sha256', signed, key, signature);
  } catch {
    return false;
  }
}

module.exports = { ChannelConfig, faultyMax, isMember, readEcdsa, verifies };
