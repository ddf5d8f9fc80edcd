'use strict';
// The subset of Fabric's protocol messages that a client needs.

const crypto = require('node:crypto');

const VARINT = 0;
const FIXED64 = 1;
const LENGTH_DELIMITED = 2;
const START_GROUP = 3;
const END_GROUP = 4;
const FIXED32 = 5;

/** `common.Status`. */
const Status = {
  SUCCESS: 200,
  BAD_REQUEST: 400,
  FORBIDDEN: 403,
  NOT_FOUND: 404,
  REQUEST_ENTITY_TOO_LARGE: 413,
  INTERNAL_SERVER_ERROR: 500,
  NOT_IMPLEMENTED: 501,
  SERVICE_UNAVAILABLE: 503,
};

/**
 * The name of a status, or its number.
 * @param {number} status
 */
function statusName(status) {
  const known = Object.entries(Status).find(([, value]) => value === status);
  return known ? known[0] : `status ${status}`;
}

/** `common.HeaderType`. */
const HeaderType = { MESSAGE: 0, CONFIG: 1, ENDORSER_TRANSACTION: 3, DELIVER_SEEK_INFO: 5 };

/** @param {...Uint8Array} parts */
function sha256(...parts) {
  // One call is cheaper for the small inputs of a submission.
  if (parts.length <= 3)
    return crypto.hash('sha256', (parts.length === 1 && parts[0]) || Buffer.concat(parts), 'buffer');
  const hash = crypto.createHash('sha256');
  for (const part of parts) hash.update(part);
  return hash.digest();
}

/** @param {number[]} bytes @param {number} value */
function pushVarint(bytes, value) {
  for (; value > 0x7f; value = Math.floor(value / 128)) bytes.push((value % 128) | 0x80);
  bytes.push(value);
}

/**
 * Encodes a message from a map of field numbers to values.
 * @param {Record<number, number | string | Uint8Array>} fields
 */
function encode(fields) {
  /** @type {(number[] | Uint8Array)[]} */
  const parts = [];
  for (const field of Object.keys(fields)) {
    const value = fields[Number(field)] ?? 0;
    const content = typeof value === 'string' ? Buffer.from(value) : value;
    /** @type {number[]} */
    const head = [];
    pushVarint(head, Number(field) * 8 + (typeof content === 'number' ? VARINT : LENGTH_DELIMITED));
    pushVarint(head, typeof content === 'number' ? content : content.length);
    parts.push(head);
    if (typeof content !== 'number') parts.push(content);
  }
  const encoded = Buffer.allocUnsafe(parts.reduce((size, part) => size + part.length, 0));
  let at = 0;
  for (const part of parts) {
    encoded.set(part, at);
    at += part.length;
  }
  return encoded;
}

/**
 * Prefixes an envelope with the statement that it is in no block below `height`.
 * @param {Buffer} envelope
 * @param {number} height
 */
function withHeight(envelope, height) {
  const statement = Buffer.alloc(16, 'x-height');
  statement.writeBigUInt64BE(BigInt(height), 8);
  return Buffer.concat([encode({ 2: statement }), encode({ 2: '' }), envelope]);
}

/**
 * Whether input was malformed. `instanceof` would miss the errors of Node.js's own modules in a sandbox such as Jest's.
 * @param {unknown} error
 * @returns {error is RangeError}
 */
function isMalformed(error) {
  return Object(error).name === 'RangeError';
}

/** A decoded message. The constructor throws if the bytes are malformed. */
class Message {
  /** @type {{ tag: number, start: number, end: number }[]} */
  #fields = [];
  #content;
  #at = 0;

  /** @param {Buffer} content */
  constructor(content) {
    this.#content = content;
    let openGroups = 0;
    while (this.#at < content.length || openGroups) {
      const tag = this.#readVarint();
      const kind = tag % 8;
      if (tag < 8) throw new RangeError('malformed message');
      if (kind === START_GROUP || (kind === END_GROUP && openGroups)) {
        openGroups += kind === START_GROUP ? 1 : -1;
        continue;
      }
      const start = this.#skipValue(kind);
      // No known field is a group.
      if (!openGroups) this.#fields.push({ tag, start, end: this.#at });
    }
  }

  #readVarint() {
    let value = 0;
    for (let scale = 1; scale < 2 ** 70; scale *= 128) {
      const digit = this.#content[this.#skip(1)] ?? 0;
      value += (digit % 128) * scale;
      if (digit < 128) return value;
    }
    throw new RangeError('varint is too long');
  }

  /** Returns the start of the value. @param {number} kind */
  #skipValue(kind) {
    if (kind === LENGTH_DELIMITED) return this.#skip(this.#readVarint());
    if (kind === FIXED64 || kind === FIXED32) return this.#skip(kind === FIXED64 ? 8 : 4);
    if (kind !== VARINT) throw new RangeError('malformed message');
    const start = this.#at;
    this.#readVarint();
    return start;
  }

  /** Returns the start of the skipped bytes. @param {number} size */
  #skip(size) {
    const start = this.#at;
    this.#at += size;
    if (this.#at > this.#content.length) throw new RangeError('truncated or malformed message');
    return start;
  }

  /** @param {number} field @param {number} kind */
  #last(field, kind) {
    return this.#fields.findLast(({ tag }) => tag === field * 8 + kind);
  }

  /**
   * The value of a numeric field; 0 if it is missing. Numbers above 2^53 lose precision.
   * @param {number} field
   */
  number(field) {
    return this.#number(field, Infinity);
  }

  /**
   * The value of a 32-bit field. Protobuf ignores higher bits.
   * @param {number} field
   */
  uint32(field) {
    return this.#number(field, 5) % 2 ** 32;
  }

  /** @param {number} field @param {number} digitsMax */
  #number(field, digitsMax) {
    const found = this.#last(field, VARINT);
    if (!found) return 0;
    let value = 0;
    for (let at = Math.min(found.end, found.start + digitsMax) - 1; at >= found.start; at--) {
      value = value * 128 + ((this.#content[at] ?? 0) % 128);
    }
    return value;
  }

  /**
   * The values of a repeated field.
   * @param {number} field
   * @returns {Buffer[]}
   */
  all(field) {
    const found = this.#fields.filter(({ tag }) => tag === field * 8 + LENGTH_DELIMITED);
    return found.map(({ start, end }) => this.#content.subarray(start, end));
  }

  /**
   * The value of a field; empty if it is missing.
   * @param {number} field
   */
  bytes(field) {
    const found = this.#last(field, LENGTH_DELIMITED);
    return found ? this.#content.subarray(found.start, found.end) : Buffer.alloc(0);
  }

  /**
   * The serialized message in the last value of a field.
   * @param {number} field
   */
  message(field) {
    return new Message(this.bytes(field));
  }

  /**
   * The value of a field of a message type. Protobuf merges all its occurrences.
   * @param {number} field
   */
  embedded(field) {
    const parts = this.all(field);
    return new Message(parts.length === 1 && parts[0] ? parts[0] : Buffer.concat(parts));
  }

  /**
   * The fields after the last value of a numeric field, which replaces the earlier variants of its `oneof`.
   * @param {number} field
   * @returns {Message}
   */
  after(field) {
    const found = this.#last(field, VARINT);
    return found ? new Message(this.#content.subarray(found.end)) : this;
  }
}

/** @param {number} tag @param {Uint8Array} content */
function der(tag, content) {
  return Buffer.concat([Buffer.from([tag, content.length]), content]);
}

/** A decoded `common.Envelope`. The constructor throws if the bytes are malformed. */
class Envelope {
  #header;
  /** @type {Message | undefined} */
  #signatureHeader;

  /** @param {Buffer} content */
  constructor(content) {
    const envelope = new Message(content);
    this.payload = envelope.bytes(1);
    this.signature = envelope.bytes(2);
    const payload = new Message(this.payload);
    this.data = payload.bytes(2);
    this.#header = payload.embedded(1);
    this.channelHeader = this.#header.message(1);
    this.isConfig = this.channelHeader.uint32(1) === HeaderType.CONFIG;
  }

  /** The creator and the nonce. Throws if they are malformed. */
  signatureHeader() {
    return (this.#signatureHeader ??= this.#header.message(2));
  }
}

/** A block, which must not be changed after its first use. Has no data if only the header was requested. */
class Block {
  /** @type {Buffer | undefined} */
  #hash;
  /** @type {Envelope[]} */
  #envelopes = [];

  /** @param {Buffer} content */
  constructor(content) {
    const block = new Message(content);
    const header = block.message(1);
    const slots = block.message(3).all(1);
    /** The number of received bytes. */
    this.size = content.length;
    this.number = header.number(1);
    this.previousHash = header.bytes(2);
    this.dataHash = header.bytes(3);
    this.entries = block.message(2).all(1);
    /** The first slot of the metadata: a value and its signatures. */
    this.metadata = new Message(slots[0] ?? Buffer.alloc(0));
    // Early versions of Fabric stored the number only in the second slot.
    const naming = this.metadata.bytes(1).length ? this.metadata.bytes(1) : slots[1];
    /** Number of the latest config block. */
    this.lastConfig = new Message(naming ?? Buffer.alloc(0)).message(1).number(1);
  }

  /** SHA-256 of the header, to which the next block links. */
  hash() {
    return (this.#hash ??= sha256(this.headerBytes()));
  }

  /** The header in DER. */
  headerBytes() {
    let digits = this.number.toString(16);
    if (digits.length % 2) digits = `0${digits}`;
    // The top bit is the sign.
    if (digits[0] && digits[0] >= '8') digits = `00${digits}`;
    const fields = [der(0x02, Buffer.from(digits, 'hex')), der(0x04, this.previousHash), der(0x04, this.dataHash)];
    return der(0x30, Buffer.concat(fields));
  }

  /** Whether the entries match the header's data hash. */
  hasItsData() {
    return sha256(...this.entries).equals(this.dataHash);
  }

  /** Decodes an entry once. @param {number} index */
  envelope(index) {
    return (this.#envelopes[index] ??= new Envelope(this.entries[index] ?? Buffer.alloc(0)));
  }

  /** The channel that the first envelope names. */
  channel() {
    return this.envelope(0).channelHeader.bytes(4).toString();
  }

  /** Whether its only entry is a config. */
  isConfig() {
    return this.entries.length === 1 && this.envelope(0).isConfig;
  }

  /** Whether each entry is one whole envelope. The data hash does not cover the boundaries between entries. */
  isWellFormed() {
    // The config of a genesis block has no signature.
    const isUnsigned = this.isConfig() && !this.envelope(0).signature.length;
    return this.entries.every((entry) => startsWithFields(entry, isUnsigned ? [1] : [1, 2]));
  }
}

/**
 * Whether an envelope has exactly these known fields, in their canonical encoding, before any unknown ones.
 * @param {Buffer} content @param {number[]} fields
 */
function startsWithFields(content, fields) {
  const envelope = new Message(content);
  /** @type {Record<number, Buffer>} */
  const values = {};
  for (const field of fields) values[field] = envelope.bytes(field);
  const start = encode(values);
  const isSingle = envelope.all(1).length + envelope.all(2).length === fields.length;
  return isSingle && fields.every((field) => values[field]?.length) && content.subarray(0, start.length).equals(start);
}

/**
 * The certificates of the consenters by id; empty unless the channel is of type BFT.
 * @param {Block} configBlock
 * @returns {Map<number, Buffer>}
 */
function bftConsenters(configBlock) {
  return new Map(bftEntries(configBlock).map((consenter) => [consenter.uint32(1), consenter.bytes(5)]));
}

/**
 * Each `common.Consenter`; empty unless the channel is of type BFT.
 * @param {Block} configBlock
 */
function bftEntries(configBlock) {
  const isBft = configBlock.isConfig() && ordererValue(configBlock, 'ConsensusType').bytes(1).toString() === 'BFT';
  const listed = isBft ? ordererValue(configBlock, 'Orderers').all(1) : [];
  return listed.map((content) => new Message(content));
}

/**
 * Each `etcdraft.Consenter`; empty unless the channel uses Raft.
 * @param {Block} configBlock
 */
function raftEntries(configBlock) {
  const consensus = ordererValue(configBlock, 'ConsensusType');
  const listed = consensus.bytes(1).toString() === 'etcdraft' ? consensus.message(2).all(1) : [];
  return listed.map((content) => new Message(content));
}

/**
 * The MSP config and the endpoints of each orderer organisation.
 * @param {Block} configBlock
 */
function ordererOrgs(configBlock) {
  const group = ordererGroup(configBlock);
  const names = new Set(group.all(2).map((content) => new Message(content).bytes(1).toString()));
  return [...names].sort().map((name) => {
    const org = entry(group, 2, name);
    return { msp: entry(org, 3, 'MSP').message(2).message(2), endpoints: entry(org, 3, 'Endpoints').message(2) };
  });
}

/**
 * The channel-wide orderer addresses.
 * @param {Block} configBlock
 */
function channelAddresses(configBlock) {
  return entry(channelGroup(configBlock), 3, 'OrdererAddresses').message(2);
}

/**
 * The root of the config.
 * @param {Block} configBlock
 */
function channelGroup(configBlock) {
  return configOf(configBlock).embedded(2);
}

/**
 * The number of config updates since the channel's creation.
 * @param {Block} configBlock
 */
function configSequence(configBlock) {
  return configOf(configBlock).number(1);
}

/**
 * The `common.ConfigUpdateEnvelope` from which the config results.
 * @param {Block} configBlock
 */
function lastUpdate(configBlock) {
  return configEnvelope(configBlock).embedded(2).message(1).message(2);
}

/** @param {Block} configBlock */
function configOf(configBlock) {
  return configEnvelope(configBlock).embedded(1);
}

/** @param {Block} configBlock */
function configEnvelope(configBlock) {
  return new Message(configBlock.envelope(0).data);
}

/** @param {Block} configBlock */
function ordererGroup(configBlock) {
  return entry(channelGroup(configBlock), 2, 'Orderer');
}

/** @param {Block} configBlock @param {string} key */
function ordererValue(configBlock, key) {
  return entry(ordererGroup(configBlock), 3, key).message(2);
}

/**
 * Returns the batch timeout of a config block, in milliseconds.
 * @param {Block} configBlock
 */
function batchTimeout(configBlock) {
  const value = ordererValue(configBlock, 'BatchTimeout').bytes(1).toString();
  /** @type {Record<string, number>} */
  const units = { h: 3_600_000, m: 60_000, s: 1_000, ms: 1, us: 1e-3, µs: 1e-3, ns: 1e-6 };
  const parts = [...value.matchAll(/([\d.]+)(h|ms|m|s|us|µs|ns)/g)];
  return parts.reduce((sum, [, number, unit = '']) => sum + Number(number) * (units[unit] ?? 0), 0);
}

/**
 * The value of a key in a map. The last entry for a key replaces the others.
 * @param {Message} message
 * @param {number} field
 * @param {string} key
 */
function entry(message, field, key) {
  const entries = message.all(field).map((content) => new Message(content));
  const found = entries.reverse().find((candidate) => candidate.bytes(1).toString() === key);
  return found ? found.embedded(2) : new Message(Buffer.alloc(0));
}

exports.Block = Block;
exports.Envelope = Envelope;
exports.HeaderType = HeaderType;
exports.Message = Message;
exports.Status = Status;
exports.batchTimeout = batchTimeout;
exports.bftConsenters = bftConsenters;
exports.bftEntries = bftEntries;
exports.channelAddresses = channelAddresses;
exports.channelGroup = channelGroup;
exports.configSequence = configSequence;
exports.encode = encode;
exports.isMalformed = isMalformed;
exports.lastUpdate = lastUpdate;
exports.ordererOrgs = ordererOrgs;
exports.raftEntries = raftEntries;
exports.sha256 = sha256;
exports.statusName = statusName;
exports.withHeight = withHeight;
