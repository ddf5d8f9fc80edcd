'use strict';
// Reads certificates and revocation lists as the orderers do (docs/spec/rules.md §10).
//
// X.509 libraries reject some encodings that orderers accept, and choose other PEM blocks. A member could use either
// difference to appear under another name, or to make a config unverifiable.

const { X509Certificate, constants, createPublicKey, verify } = require('node:crypto');
const { CURVE_ORDERS } = require('./signer.js');

const [BEGIN, END, DASHES] = ['-----BEGIN ', '-----END ', '-----'];
const [BOOLEAN, BIT_STRING, T61_STRING, BMP_STRING, SEQUENCE] = [0x01, 0x03, 0x14, 0x1e, 0x30];
const [KEY_ID, VERSION, LIST_EXTENSIONS, EXTENSIONS] = [0x80, 0xa0, 0xa0, 0xa3];
const [UNIT, SUBJECT_KEY_ID, BASIC_CONSTRAINTS, AUTHORITY_KEY_ID] = ['55040b', '551d0e', '551d13', '551d23'];
const [KEY_USAGES, SERVER_USAGE, ANY_USAGE] = ['551d25', '2b06010505070301', '551d2500'];
const CA_HASH_BITS = [256, 384, 512];
/** Encoded object identifiers without their last arc. */
const [ECDSA_ID, RSA_ID, SHA2_ID] = ['06082a8648ce3d0403', '06092a864886f70d0101', '06096086480165030402'];
const [ED25519_ID, NULL] = ['06032b6570', '0500'];
/** The fields of a revocation list: version, algorithm, issuer, one or two times, entries and extensions. */
const LIST_TAGS = /^(02)?3030..(17|18)?30a0/;

/** @typedef {{ tag: number, content: Buffer, whole: Buffer }} Element */

/**
 * Returns the content of the first well-formed PEM block, whatever its label. Throws a RangeError without one.
 * @param {Buffer} text
 */
function firstPemBlock(text) {
  const labels = new Set();
  /** @type {string[]} */
  let body = [];
  let hasHeaders = false;
  for (const line of text.toString('latin1').split('\n').map(withoutLineEnd)) {
    if (labels.size && !body.length && line.includes(':')) {
      hasHeaders = true;
    } else if (!line.includes('-')) {
      body.push(line);
    } else {
      if (line.startsWith(END) && labels.has(line.slice(END.length)) && (body.length || !hasHeaders)) {
        const digits = body.join('').replace(/[ \t\r]/g, '');
        if (digits.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(digits)) return Buffer.from(digits, 'base64');
      }
      labels.clear();
      body = [];
      hasHeaders = false;
    }
    if (line.startsWith(BEGIN) && line.endsWith(DASHES)) labels.add(line.slice(BEGIN.length));
  }
  throw new RangeError('no PEM block');
}

/** A regular expression would take quadratic time. @param {string} line */
function withoutLineEnd(line) {
  let end = line.length - Number(line.endsWith('\r'));
  while (line[end - 1] === ' ' || line[end - 1] === '\t') end -= 1;
  return line.slice(0, end);
}

/**
 * Stops at the first incomplete element, because orderers ignore data after the fields that they use.
 * @param {Buffer} [rest]
 */
function elements(rest) {
  /** @type {Element[]} */
  const found = [];
  while (rest && rest.length >= 2) {
    const first = rest.readUInt8(1);
    const start = 2 + Math.max(first - 0x80, 0);
    const end = start + (first < 0x80 ? first : rest.subarray(2, start).reduce((sum, digit) => sum * 256 + digit, 0));
    if (end > rest.length) break;
    found.push({ tag: rest.readUInt8(0), content: rest.subarray(start, end), whole: rest.subarray(0, end) });
    rest = rest.subarray(end);
  }
  return found;
}

/** @param {Buffer} [sequence] */
function fields(sequence) {
  return elements(elements(sequence)[0]?.content);
}

/** @param {number} tag @param {...Buffer} parts */
function encode(tag, ...parts) {
  const content = Buffer.concat(parts);
  const length = [];
  for (let rest = content.length; rest; rest >>= 8) length.unshift(rest & 0xff);
  const head = content.length < 0x80 ? [tag, content.length] : [tag, 0x80 + length.length, ...length];
  return Buffer.concat([Buffer.from(head), content]);
}

/** The right-aligned value of a bit string. @param {Element} element */
function bits({ content }) {
  const value = content.subarray(1);
  return Buffer.from(value.map((byte, at) => (((value[at - 1] ?? 0) << 8) | byte) >> (content[0] ?? 0)));
}

/**
 * The first element in the value of an extension.
 * @param {Element[]} outer @param {number} tag @param {string} name
 */
function extension(outer, tag, name) {
  const all = fields(outer.find((field) => field.tag === tag)?.content).map(({ content }) => elements(content));
  const found = all.find(([id]) => id?.content.toString('hex') === name);
  return elements(found?.filter((part) => part.tag !== BOOLEAN)[1]?.content)[0];
}

/** @param {Element} value */
function text({ tag, content }) {
  if (tag === BMP_STRING && content.length % 2 === 0) return Buffer.from(content).swap16().toString('utf16le');
  return content.toString(tag === T61_STRING ? 'latin1' : 'utf8');
}

/** @param {string} stem @param {number} arc @param {string} parameters */
function identifier(stem, arc, parameters = '') {
  return Buffer.concat([Buffer.from(stem, 'hex'), Buffer.of(arc), Buffer.from(parameters, 'hex')]);
}

/**
 * Declares RSA-PSS with the hash function `arc` for the message and the mask.
 * @param {number} arc @param {number} saltLength @param {string} hashParameters
 */
function pssAlgorithm(arc, saltLength, hashParameters) {
  const hashing = encode(SEQUENCE, identifier(SHA2_ID, arc, hashParameters));
  const parameters = [hashing, encode(SEQUENCE, identifier(RSA_ID, 8), hashing), Buffer.of(2, 1, saltLength)];
  const tagged = parameters.map((one, at) => encode(0xa0 + at, one));
  return Buffer.concat([identifier(RSA_ID, 10), encode(SEQUENCE, ...tagged)]);
}

/**
 * Removes the bytes after the two numbers of an ECDSA signature, which orderers ignore.
 * @param {Buffer} signature
 */
function unpadded(signature) {
  const numbers = fields(signature).slice(0, 2);
  return encode(signature[0] ?? 0, ...numbers.map(({ whole }) => whole));
}

/** The first certificate of a PEM text. The constructor throws a RangeError if it is malformed. */
class Certificate {
  #serial;
  #issuer;
  #subject;
  #signature;
  #optional;
  /** @type {import('node:crypto').KeyObject | undefined} Absent if the type of the key is unknown. */
  #publicKey;

  /** @param {Buffer} pem */
  constructor(pem) {
    const [signed, , signature] = fields(firstPemBlock(pem));
    const parts = elements(signed?.content).filter(({ tag }, at) => at > 0 || tag !== VERSION);
    const [serial, algorithm, issuer, , subject, keyInfo, ...optional] = parts;
    const [keyAlgorithm, key] = elements(keyInfo?.content);
    if (!(signed && signature && serial && algorithm && issuer && subject && keyAlgorithm && key)) {
      throw new RangeError('malformed certificate');
    }
    /** Identifies the certificate. Anyone can re-encode its other parts. */
    this.signed = signed.whole;
    /** The public key in hexadecimal. */
    this.key = bits(key).toString('hex');
    this.#serial = serial.content;
    this.#issuer = issuer.whole;
    this.#subject = subject.whole;
    this.#signature = bits(signature);
    this.#optional = optional;
    this.#publicKey = readKey(encode(SEQUENCE, keyAlgorithm.whole, encode(key.tag, Buffer.of(0), bits(key))));
    /** Absent unless the key is an ECDSA key that orderers accept. */
    this.curveOrder = CURVE_ORDERS.get(this.#publicKey?.asymmetricKeyDetails?.namedCurve ?? '');
    const attributes = fields(subject.whole).flatMap(({ content }) => elements(content));
    /** The organisational units of the subject. */
    this.units = attributes
      .map(({ content }) => elements(content))
      .flatMap(([name, value]) => (value && name?.content.toString('hex') === UNIT ? [text(value)] : []));
    const der = encode(SEQUENCE, signed.whole, algorithm.whole, encode(BIT_STRING, Buffer.of(0), this.#signature));
    const lines = der.toString('base64').replace(/.{1,64}/g, '$&\n');
    /** The certificate alone, in the usual encoding. */
    this.pem = Buffer.from(`-----BEGIN CERTIFICATE-----\n${lines}-----END CERTIFICATE-----\n`);
  }

  /** False for a CA, and for extended key usages without that of a server. */
  mayBeIdentity() {
    const [first] = elements(extension(this.#optional, EXTENSIONS, BASIC_CONSTRAINTS)?.content);
    if (first?.tag === BOOLEAN && first.content.some(Boolean)) return false;
    const usages = elements(extension(this.#optional, EXTENSIONS, KEY_USAGES)?.content);
    return !usages.length || usages.some(({ content }) => [SERVER_USAGE, ANY_USAGE].includes(content.toString('hex')));
  }

  /**
   * Like the orderers, accepts only the lower of the two ECDSA signatures, and ignores padding.
   * @param {Buffer} message @param {Buffer} signature @param {string} hash
   */
  hasSigned(message, signature, hash) {
    if (!this.curveOrder) {
      return this.#publicKey?.asymmetricKeyType === 'ed25519' && this.#verifies(message, signature, hash);
    }
    const s = BigInt(`0x0${fields(signature)[1]?.content.toString('hex') ?? ''}`);
    return s <= this.curveOrder / 2n && this.#verifies(message, unpadded(signature), hash);
  }

  /**
   * Ignores the validity periods, because blocks outlive certificates.
   * @param {Certificate} other
   */
  hasIssued(other) {
    const signature = this.curveOrder ? unpadded(other.#signature) : other.#signature;
    return other.#issuer.equals(this.#subject) && this.#hasCertified(other.signed, signature);
  }

  /**
   * Whether this CA has signed the revocation list, which is PEM or DER, and it includes the certificate.
   *
   * Never applies a list that the orderers ignore. An organisation could otherwise void the blocks of its consenter.
   * @param {Certificate} other @param {Buffer} crl
   */
  hasRevoked(other, crl) {
    const der = crl.toString('latin1', 0, BEGIN.length) === BEGIN ? firstPemBlock(crl) : crl;
    const [signed, algorithm, signature] = fields(der);
    if (!signed || !algorithm || !signature) throw new RangeError('malformed revocation list');
    const all = elements(signed.content);
    const tags = LIST_TAGS.exec(Buffer.from(all.map(({ tag }) => tag)).toString('hex'));
    if (!tags) return false;
    const parts = all.slice(0, tags[0].length / 2).slice(-2);
    const entries = elements(parts[0]?.content);
    if (!entries.some(({ content }) => elements(content)[0]?.content.equals(other.#serial))) return false;
    const [named] = elements(extension(parts, LIST_EXTENSIONS, AUTHORITY_KEY_ID)?.content);
    const own = extension(this.#optional, EXTENSIONS, SUBJECT_KEY_ID);
    if (named?.tag !== KEY_ID || !own?.content.equals(named.content)) return false;
    return this.#hasCertified(signed.whole, bits(signature), algorithm.content);
  }

  /**
   * Tries the `declared` algorithm, or else all algorithms.
   * @param {Buffer} signed @param {Buffer} signature @param {Buffer} [declared]
   */
  #hasCertified(signed, signature, declared) {
    const usable = this.#algorithms().filter(({ names }) => !declared || names.some((name) => name.equals(declared)));
    return usable.some(({ hash, pss }) => this.#verifies(signed, signature, hash, pss));
  }

  /**
   * Yields each signature algorithm for this key: its standard identifiers, hash function and padding.
   * @returns {Generator<{ names: Buffer[], hash: string, pss?: object }>}
   */
  *#algorithms() {
    for (const [at, size] of CA_HASH_BITS.entries()) {
      const [arc, hash] = [at + 1, `sha${size}`];
      if (this.#publicKey?.asymmetricKeyType === 'rsa') {
        yield { names: ['', NULL].map((none) => identifier(RSA_ID, 10 + arc, none)), hash };
        const pss = { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: size / 8 };
        yield { names: ['', NULL].map((none) => pssAlgorithm(arc, pss.saltLength, none)), hash, pss };
      } else if (this.curveOrder) {
        yield { names: ['', NULL].map((none) => identifier(ECDSA_ID, 1 + arc, none)), hash };
      } else {
        yield { names: [Buffer.from(ED25519_ID, 'hex')], hash };
      }
    }
  }

  /** @param {Buffer} message @param {Buffer} signature @param {string} hash @param {object} [pss] */
  #verifies(message, signature, hash, pss) {
    const key = this.#publicKey;
    if (!key) return false;
    try {
      return verify(key.asymmetricKeyType === 'ed25519' ? null : hash, message, { key, ...pss }, signature);
    } catch {
      return false;
    }
  }
}

/** @param {Buffer} key */
function readKey(key) {
  try {
    return createPublicKey({ key, format: 'der', type: 'spki' });
  } catch {
    return undefined;
  }
}

/**
 * The subject of a `Certificate.pem` as text; empty if it has no standard encoding.
 * @param {Buffer} pem
 */
function subject(pem) {
  try {
    // RFC 4514 has no spaces between the attributes of one component. A plus sign in a value is escaped.
    return new X509Certificate(pem).subject.split('\n').reverse().join(',').replaceAll(' + ', '+');
  } catch {
    return '';
  }
}

exports.Certificate = Certificate;
exports.subject = subject;
exports.unpadded = unpadded;
