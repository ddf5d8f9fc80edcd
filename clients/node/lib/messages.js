'use strict';
// The subset of Fabric's protocol messages that a client needs.

const { createHash } = require('node:crypto');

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
  const hash = createHash('sha256');
  for (const part of parts) hash.update(part);
  return hash.digest();
}

/** @param {number} value */
function varint(value) {
  const digits = [];
  for (; value > 0x7f; value = Math.floor(value / 128)) digits.push((value % 128) | 0x80);
  return Buffer.from([...digits, value]);
}

/**
 * Encodes a message from a map of field numbers to values.
 * @param {Record<number, number | string | Uint8Array>} fields
 */
function encode(fields) {
  const parts = Object.entries(fields).flatMap(([field, value]) => {
    const tag = Number(field) * 8;
    if (typeof value === 'number') return [varint(tag + VARINT), varint(value)];
    const content = Buffer.from(value);
    return [varint(tag + LENGTH_DELIMITED), varint(content.length), content];
  });
  return Buffer.concat(parts);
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

/** A decoded message. The constructor throws if the bytes are malformed. */
class Message {
  /** @type {Map<number, (bigint | Buffer)[]>} */
  #fields = new Map();
  /** @type {Map<number, number>} */
  #numberEnds = new Map();
  #content;
  #at = 0;

  /** @param {Buffer} content */
  constructor(content) {
    this.#content = content;
    let openGroups = 0;
    while (this.#at < content.length || openGroups) {
      const tag = Number(this.#readVarint());
      const [field, kind] = [Math.floor(tag / 8), tag % 8];
      if (kind === START_GROUP || (kind === END_GROUP && openGroups)) {
        openGroups += kind === START_GROUP ? 1 : -1;
        continue;
      }
      const value = this.#readValue(kind);
      // No known field is a group or has a fixed size.
      if (openGroups || kind === FIXED64 || kind === FIXED32) continue;
      const values = this.#fields.get(field) ?? [];
      values.push(value);
      this.#fields.set(field, values);
      if (kind === VARINT) this.#numberEnds.set(field, this.#at);
    }
  }

  #readVarint() {
    let value = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      const digit = this.#read(1)[0] ?? 0;
      value += BigInt(digit % 128) << shift;
      if (digit < 128) return value;
    }
    throw new RangeError('varint is too long');
  }

  /** @param {number} kind */
  #readValue(kind) {
    if (kind === VARINT) return this.#readVarint();
    if (kind === LENGTH_DELIMITED) return this.#read(Number(this.#readVarint()));
    if (kind === FIXED64) return this.#read(8);
    if (kind === FIXED32) return this.#read(4);
    throw new RangeError('malformed message');
  }

  /** @param {number} size */
  #read(size) {
    const start = this.#at;
    this.#at += size;
    if (this.#at > this.#content.length) throw new RangeError('truncated or malformed message');
    return this.#content.subarray(start, this.#at);
  }

  /**
   * The value of a numeric field; 0 if it is missing. Numbers above 2^53 lose precision.
   * @param {number} field
   */
  number(field) {
    return Number(this.#lastVarint(field));
  }

  /**
   * The value of a 32-bit field. Protobuf ignores higher bits.
   * @param {number} field
   */
  uint32(field) {
    return Number(BigInt.asUintN(32, this.#lastVarint(field)));
  }

  /** @param {number} field */
  #lastVarint(field) {
    return (this.#fields.get(field) ?? []).filter((value) => typeof value === 'bigint').at(-1) ?? 0n;
  }

  /**
   * The values of a repeated field.
   * @param {number} field
   * @returns {Buffer[]}
   */
  all(field) {
    return (this.#fields.get(field) ?? []).flatMap((value) => (typeof value === 'bigint' ? [] : [value]));
  }

  /**
   * The value of a field; empty if it is missing.
   * @param {number} field
   */
  bytes(field) {
    return this.all(field).at(-1) ?? Buffer.alloc(0);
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
    return new Message(Buffer.concat(this.all(field)));
  }

  /**
   * The fields after the last value of a numeric field, which replaces the earlier variants of its `oneof`.
   * @param {number} field
   * @returns {Message}
   */
  after(field) {
    return this.#numberEnds.has(field) ? new Message(this.#content.subarray(this.#numberEnds.get(field))) : this;
  }
}

/** @param {number} tag @param {Uint8Array} content */
function der(tag, content) {
  return Buffer.concat([Buffer.from([tag, content.length]), content]);
}

/** A block. Has no data if only the header was requested. */
class Block {
  /** @param {Buffer} content */
  constructor(content) {
    const block = new Message(content);
    const header = block.message(1);
    this.number = header.number(1);
    this.previousHash = header.bytes(2);
    this.dataHash = header.bytes(3);
    this.entries = block.message(2).all(1);
    /** The first slot of the metadata: a value and its signatures. */
    this.metadata = new Message(block.message(3).all(1)[0] ?? Buffer.alloc(0));
    // Early versions of Fabric stored the number only in the second slot.
    const naming = this.metadata.bytes(1).length ? this.metadata.bytes(1) : block.message(3).all(1)[1];
    /** Number of the latest config block. */
    this.lastConfig = new Message(naming ?? Buffer.alloc(0)).message(1).number(1);
  }

  /** SHA-256 of the header, to which the next block links. */
  hash() {
    return sha256(this.headerBytes());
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

  /** The channel that the first envelope names. */
  channel() {
    const envelope = new Message(this.entries[0] ?? Buffer.alloc(0));
    return envelope.message(1).embedded(1).message(1).bytes(4).toString();
  }

  /** Whether its only entry is a config. */
  isConfig() {
    const [only, second] = this.entries;
    if (!only || second) return false;
    return new Message(only).message(1).embedded(1).message(1).uint32(1) === HeaderType.CONFIG;
  }

  /** Whether each entry is one whole envelope. The data hash does not cover the boundaries between entries. */
  isWellFormed() {
    return this.isConfig() || this.entries.every(isEnvelope);
  }
}

/** @param {Buffer} content */
function isEnvelope(content) {
  const envelope = new Message(content);
  const start = encode({ 1: envelope.bytes(1), 2: envelope.bytes(2) });
  const isSingle = envelope.all(1).length === 1 && envelope.all(2).length === 1;
  return isSingle && content.subarray(0, start.length).equals(start);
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

/** @param {Block} configBlock */
function configOf(configBlock) {
  return new Message(configBlock.entries[0] ?? Buffer.alloc(0)).message(1).message(2).embedded(1);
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

module.exports = {
  Block,
  HeaderType,
  Message,
  Status,
  batchTimeout,
  bftConsenters,
  bftEntries,
  channelAddresses,
  channelGroup,
  configSequence,
  encode,
  ordererOrgs,
  raftEntries,
  sha256,
  statusName,
  withHeight,
};
