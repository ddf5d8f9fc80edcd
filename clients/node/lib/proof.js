'use strict';
// Offline verification of the proofs that `ordain proof` writes (docs/spec/proofs.md).

const { types } = require('node:util');
const { Certificate, subject, unpadded } = require('./certificate.js');
const { BareIdentity, ChannelConfig } = require('./config.js');
const { InvalidProofError } = require('./errors.js');
const { Block, Envelope, Message, encode, isMalformed, sha256 } = require('./messages.js');
const { GROUPS, ORDERER, child, messages } = require('./msp.js');
const { transactionId } = require('./signer.js');
const { statedTime } = require('./transaction.js');

/** Version 1 starts at the genesis block, and version 2 at a later config. Version 3 has timed statements. */
const MAGIC = Buffer.from('ordain proof 1\n');
const MAGIC_2 = Buffer.from('ordain proof 2\n');
const MAGIC_3 = Buffer.from('ordain proof 3\n');
/** The times of statements are below this many milliseconds since the Unix epoch. */
const TIME_END = 253_370_764_800_000;
const PROOF_BYTES_MAX = 256 << 20;
const HASH_BYTES = 32;
const MALFORMED = 'the file is corrupt, or is not a proof of format version 1, 2 or 3';
const NOT_BFT =
  "one orderer's key is enough to make the proof: its config is not BFT, or has fewer than four consenters";
const NO_ORDERER_ROLE =
  'the organisations that vouch for the proof do not define the orderer OU, so any of their users could have made it';

// The fields of each message: a number, bytes, a list of bytes, or a list of messages.
const SIGNATURE = { 1: 'bytes', 2: 'bytes' };
const STATEMENT = { ...SIGNATURE, 3: 'number' };
const IDENTIFIER_HEADER = { 1: 'number', 2: 'bytes' };
const SIGNATURE_HEADER = { 1: 'bytes', 2: 'bytes' };
const CONFIG = { 1: 'bytes', 2: SIGNATURE, 3: 'number', 4: 'bytes', 5: 'bytes' };
const WHOLE_BLOCK = { 1: 'bytes', 2: SIGNATURE, 3: 'bytes', 4: 'list', 5: 'bytes' };
const PROOF = { 1: CONFIG, 2: 'number', 3: 'number', 4: 'bytes', 5: STATEMENT, 6: WHOLE_BLOCK, 7: 'bytes' };

/** @typedef {{ mspId: string, subject: string }} ProofSigner A member of the channel whose signature was verified. */
/** @typedef {import('./msp.js').Identity} Identity */

/**
 * Distinct orderers whose signatures are sufficient under one config.
 * @typedef {object} Witnesses
 * @property {Identity[]} orderers
 * @property {boolean} isBft Whether that config has the consensus type BFT.
 * @property {boolean} needsSeveralKeys
 * @property {number} [time] The time that their statements prove, if they have one.
 */

/**
 * The facts that a valid proof establishes.
 * @typedef {object} Proven
 * @property {string} channel
 * @property {number} block
 * @property {number} index
 * @property {string} txId
 * @property {ProofSigner} signer
 * @property {Buffer} data
 * @property {ProofSigner[]} orderers The orderers that vouch for the position.
 * @property {boolean} isBft Whether one orderer's key cannot make such a proof: more than f of at least four BFT
 * consenters vouch.
 * @property {number} configBlock Number of the last config block.
 * @property {string} configHash Its header hash. Keys that this config rejects cannot forge a proof with this hash.
 * @property {boolean} disclosesBlock
 * @property {Date} [time] The time that the signer has stated. Orderers do not check it.
 * @property {Date} [orderedNoLaterThan] The time by which the orderers had given the transaction its position, if
 * enough of them state one.
 * @property {boolean} isTimeBft Whether one orderer cannot have backdated that time: the proof is BFT, and so is the
 * config of the block.
 * @property {boolean} lacksOrdererRole Whether a user could have made the proof, because the vouching organisations do
 * not define the orderer OU.
 */

/**
 * Verifies the content of a proof file, without a network or a clock. Throws InvalidProofError.
 *
 * `genesis` is the trusted genesis block, or a later trusted config block that the proof contains. `configHash` is the
 * config block at which the proof must end. Each is the content of the block, or its header hash as bytes or
 * hexadecimal digits. `requireBft` rejects a proof for which one orderer's key is sufficient, and removes a time
 * that one orderer may have chosen.
 * @param {Uint8Array} proof
 * @param {Uint8Array | string} genesis
 * @param {{ requireBft?: boolean | undefined, configHash?: Uint8Array | string | undefined }} [options]
 * @returns {Proven}
 */
function verifyProof(proof, genesis, options = {}) {
  if (!types.isUint8Array(proof)) throw new TypeError('proof must be the bytes of the file');
  const { requireBft, configHash, ...unknown } = options;
  // A misspelled requirement must not be ignored.
  if (typeof options !== 'object' || Object.keys(unknown).length) {
    throw new TypeError('options must be an object with only requireBft and configHash');
  }
  const trusted = readHash(genesis, 'genesis');
  const required = configHash === undefined ? undefined : readHash(configHash, 'configHash').toString('hex');
  let proven;
  try {
    proven = verify(Buffer.from(proof), trusted);
  } catch (cause) {
    throw new InvalidProofError(`the proof is invalid: ${/** @type {Error} */ (cause).message}`, { cause });
  }
  if (requireBft && !proven.isBft) throw new InvalidProofError(NOT_BFT);
  if (required && required !== proven.configHash) {
    throw new InvalidProofError(`the proof ends at a config with the hash ${proven.configHash}, not ${required}`);
  }
  if (proven.lacksOrdererRole) process.emitWarning(NO_ORDERER_ROLE);
  return requireBft && !proven.isTimeBft ? { ...proven, orderedNoLaterThan: undefined } : proven;
}

/** @param {Uint8Array | string} argument @param {string} name */
function readHash(argument, name) {
  try {
    const content = typeof argument === 'string' ? Buffer.from(argument, 'hex') : Buffer.from(argument);
    if (content.length === HASH_BYTES) return content;
    const block = new Block(content);
    check(block.isConfig(), 'not a config block');
    return block.hash();
  } catch (cause) {
    throw new TypeError(`${name} must be the content of a config block, or the 64 digits of its hash`, { cause });
  }
}

/** @param {unknown} condition @param {string} reason @returns {asserts condition} */
function check(condition, reason) {
  if (!condition) throw new RangeError(reason);
}

/**
 * The content of the file with this `Proof` message.
 * @param {Message} file
 */
function write(file) {
  const untimed = firstConfig(file).number(3) ? MAGIC_2 : MAGIC;
  return Buffer.concat([messages(file, 5).some(statementTime) ? MAGIC_3 : untimed, canonical(file, PROOF)]);
}

/**
 * Returns 0 if the statement has no time.
 * @param {Message} signature
 */
function statementTime(signature) {
  return signature.number(3);
}

/** @param {number} millis */
function isValidTime(millis) {
  return millis > 0 && millis < TIME_END;
}

/** @param {Message} file */
function firstConfig(file) {
  return new Message(file.all(1)[0] ?? Buffer.alloc(0));
}

/** @param {Buffer} proof */
function read(proof) {
  const hasMagic = [MAGIC, MAGIC_2, MAGIC_3].some((magic) => proof.subarray(0, magic.length).equals(magic));
  check(hasMagic && proof.length <= PROOF_BYTES_MAX, MALFORMED);
  const file = new Message(proof.subarray(MAGIC.length));
  const first = firstConfig(file);
  check(write(file).equals(proof) && file.all(1).length && file.number(2), MALFORMED);
  check(file.all(6).length === (file.all(5).length ? 0 : 1), MALFORMED);
  check(file.bytes(7).length === (first.number(3) && file.all(5).length ? HASH_BYTES : 0), MALFORMED);
  const times = messages(file, 5).map(statementTime);
  check(!times.some(Boolean) || times.every(isValidTime), MALFORMED);
  check(!first.all(1).length && !first.all(2).length, MALFORMED);
  return file;
}

/** @param {Message} message @param {object} schema @returns {Buffer} */
function canonical(message, schema) {
  /** @param {number} field @param {string | object} kind */
  const values = (field, kind) => {
    if (typeof kind === 'object') return messages(message, field).map((inner) => canonical(inner, kind));
    if (kind === 'list') return message.all(field);
    if (kind === 'number') return [message.number(field)].filter(Boolean);
    return [message.bytes(field)].filter((value) => value.length);
  };
  const parts = Object.entries(schema).flatMap(([field, kind]) =>
    values(Number(field), kind).map((value) => encode({ [field]: value })),
  );
  return Buffer.concat(parts);
}

/** @param {Partial<Block>} fields @returns {Block} */
function blockWith(fields) {
  return Object.assign(new Block(Buffer.alloc(0)), fields);
}

/** @param {Message} record */
function configBlock(record) {
  const [number, previousHash, entry] = [record.number(3), record.bytes(4), record.bytes(5)];
  return blockWith({ number, previousHash, dataHash: sha256(entry), entries: [entry] });
}

/** A config block of a proof. The constructor trusts it, and `successor` verifies the next one. */
class VerifiedConfig {
  /** False for a Raft or solo config whose update changes nothing. */
  mayEndProof = true;

  /** @param {Message} record */
  constructor(record) {
    this.block = configBlock(record);
    check(this.block.isWellFormed(), `config block ${this.block.number} is malformed`);
    this.config = new ChannelConfig(this.block);
    this.isBft = this.config.consenters.size > 0;
    /** Whether one orderer's key can neither vouch under this config, nor have invented its consenters. */
    this.needsSeveralKeys = this.config.keysForProof > 1;
    /** @type {Witnesses} The orderers that signed the block. */
    this.witnesses = { orderers: [], isBft: this.isBft, needsSeveralKeys: this.needsSeveralKeys };
  }

  /**
   * Verifies the config that follows this one.
   * @param {Message} record
   */
  successor(record) {
    const next = new VerifiedConfig(record);
    const name = `config block ${next.block.number}`;
    next.witnesses = this.blockWitnesses(next.block, next.block.number, record);
    const update = next.config.verifyUpdate(this.config);
    // Otherwise one Raft organisation could invent the consenters of a BFT config.
    const isUnverified = update.unverified.has(child(next.config.root, GROUPS, 'Orderer'));
    check(this.isBft || !(next.isBft && isUnverified), `${name} is an unverified migration to BFT`);
    next.needsSeveralKeys &&= this.needsSeveralKeys || !isUnverified;
    next.mayEndProof = update.changesConfig || this.isBft;
    return next;
  }

  /**
   * Verifies the value and the signatures of a block, which are the first two fields of `signed`.
   * @param {Block} block @param {number} lastConfig @param {Message} signed
   */
  blockWitnesses(block, lastConfig, signed) {
    const [name, value, signatures] = [`block ${block.number}`, signed.bytes(1), messages(signed, 2)];
    // The signed bytes do not mark the end of the value, which could be moved to the start of every header.
    const schema = this.isBft ? IDENTIFIER_HEADER : SIGNATURE_HEADER;
    const hasCanonical = signatures.some((one) => canonical(one.message(1), schema).equals(one.bytes(1)));
    check(hasCanonical, `no signature of ${name} has a canonical header`);
    const named = value.length ? signed.message(1).embedded(1).number(1) : lastConfig;
    check(named === lastConfig, `${name} does not name config block ${lastConfig}`);
    const witnesses = this.#witnesses(signatures, name, (one) =>
      this.blockSigner(block, value, one.bytes(1), one.bytes(2)),
    );
    const slot = signatures.map((one) => encode({ 2: encode({ 2: one.bytes(2), 3: one.bytes(1) }) }));
    const metadata = new Message(Buffer.concat([encode({ 1: value }), ...slot]));
    const isSufficient = this.isBft
      ? this.config.hasSigned(blockWith({ ...block, metadata }))
      : this.config.maySignBlocks(witnesses.orderers);
    check(isSufficient, `the signatures of ${name} do not satisfy the channel's policy`);
    return witnesses;
  }

  /**
   * The lines that all orderers sign alike.
   * @param {Message} file @param {Buffer} genesisHash
   */
  statement(file, genesisHash) {
    return (
      `genesis ${genesisHash.toString('hex')}\nconfig ${this.block.hash().toString('hex')}\n` +
      `block ${file.number(2)}\nindex ${file.number(3)}\nentry ${sha256(file.bytes(4)).toString('hex')}\n`
    );
  }

  /** @param {string} statement @param {Message[]} signatures */
  statementWitnesses(statement, signatures) {
    check(signatures.length <= this.config.signaturesMax, 'the statement has too many signatures');
    const counted = signatures.filter((one) => !this.#isIgnored(statement, one));
    const witnesses = this.#witnesses(counted, 'the statement', (one) => this.statementSigner(statement, one));
    const [found, needed] = [witnesses.orderers.length, this.config.keysForProof];
    check(found >= needed, `the statement has ${found} of the ${needed} required signatures`);
    // One of the earliest times is from a correct orderer, so the others cannot backdate the latest of them.
    const times = counted.map(statementTime).sort((one, other) => one - other);
    return { ...witnesses, time: times[needed - 1] };
  }

  /**
   * A Raft node that only this package rejects must not void the other statements.
   * @param {string} statement @param {Message} signature
   */
  #isIgnored(statement, signature) {
    if (this.isBft || this.statementSigner(statement, signature)) return false;
    const bare = new BareIdentity('', signature.message(1).bytes(2));
    return Boolean(ifSigned(bare, signedText(statement, signature), signature.bytes(2)));
  }

  /**
   * Returns the orderer that made a valid signature of the block.
   * @param {Block} block @param {Buffer} value @param {Buffer} header @param {Buffer} signature
   */
  blockSigner(block, value, header, signature) {
    const fields = new Message(header);
    const orderer = this.isBft ? this.config.consenter(fields.uint32(1)) : this.#node(fields.bytes(1));
    return ifSigned(orderer, Buffer.concat([value, header, block.headerBytes()]), signature);
  }

  /**
   * Returns the orderer that made a valid signature of the statement.
   * @param {string} statement @param {Message} signature
   */
  statementSigner(statement, signature) {
    const identity = signature.bytes(1);
    const orderer = this.isBft ? this.#consenterWithKey(identity) : this.#node(identity);
    if (orderer && !this.isBft && !this.config.maySignBlocks([orderer])) return undefined;
    return ifSigned(orderer, signedText(statement, signature), signature.bytes(2));
  }

  /**
   * Compares keys, because a node may have renewed the certificate that the config lists.
   * @param {Buffer} identity
   */
  #consenterWithKey(identity) {
    const { key } = new Certificate(new Message(identity).bytes(2));
    const consenters = [...this.config.consenters.keys()].map((id) => this.config.consenter(id));
    return consenters.find((one) => one?.certificate.key === key);
  }

  /**
   * Returns a member of an orderer organisation, unless its MSP shows that it is not an orderer.
   * @param {Buffer} identity
   */
  #node(identity) {
    const member = this.config.organisations.orderer(identity);
    return member?.mayBeNode() ? member : undefined;
  }

  /**
   * @param {Message[]} signatures @param {string} name
   * @param {(signature: Message) => Identity | undefined} findSigner
   * @returns {Witnesses}
   */
  #witnesses(signatures, name, findSigner) {
    /** @type {Map<string, Identity>} */
    const orderers = new Map();
    for (const signature of signatures) {
      const signer = findSigner(signature);
      const reason = `a signature of ${name} is repeated, wrong, or not from an orderer`;
      check(signer && !orderers.has(signer.certificate.key), reason);
      orderers.set(signer.certificate.key, signer);
    }
    check(orderers.size, `${name} has no signature of an orderer`);
    return { orderers: [...orderers.values()], isBft: this.isBft, needsSeveralKeys: this.needsSeveralKeys };
  }
}

/**
 * The text that one orderer signs. Only version 2 has a time.
 * @param {string} statement @param {Message} signature
 */
function signedText(statement, signature) {
  const [time, signer] = [statementTime(signature), sha256(signature.bytes(1)).toString('hex')];
  const [version, line] = time ? [2, `time ${time}\n`] : [1, ''];
  return Buffer.from(`\0ordain statement ${version}\n${statement}${line}signer ${signer}\n`);
}

/** @param {Identity | undefined} orderer @param {Buffer} message @param {Buffer} signature */
function ifSigned(orderer, message, signature) {
  const isPadded = orderer?.certificate.curveOrder && !signature.equals(unpadded(signature));
  return !isPadded && orderer?.hasSigned(message, signature) ? orderer : undefined;
}

/**
 * Like `verifyProof`, but throws a RangeError.
 * @param {Buffer} proof @param {Buffer} trustedHash
 * @returns {Proven}
 */
function verify(proof, trustedHash) {
  const file = read(proof);
  const { orderedUnder, last } = verifyConfigs(file, trustedHash);
  const disclosesBlock = file.all(6).length > 0;
  const genesisHash = file.all(7)[0] ?? configBlock(firstConfig(file)).hash();
  const { orderers, isBft, needsSeveralKeys, time } = disclosesBlock
    ? wholeBlockWitnesses(file, last)
    : last.statementWitnesses(last.statement(file, genesisHash), messages(file, 5));
  // The statements repeat the block's time, which is only as strong as the config that has signed the block.
  // One key can give a config any block number, unless several keys have signed that config too.
  const isConfigBft = orderedUnder.needsSeveralKeys && orderedUnder.witnesses.needsSeveralKeys;
  const isBlockBft = orderedUnder.block.number < file.number(2) && isConfigBft;
  return {
    channel: last.config.channel,
    block: file.number(2),
    index: file.number(3),
    ...verifyTransaction(file.bytes(4), orderedUnder),
    orderedNoLaterThan: time ? new Date(time) : undefined,
    isTimeBft: Boolean(time) && needsSeveralKeys && isBlockBft,
    orderers: orderers.map(named),
    isBft: needsSeveralKeys,
    configBlock: last.block.number,
    configHash: last.block.hash().toString('hex'),
    disclosesBlock,
    lacksOrdererRole: !isBft && orderers.length > 0 && !orderers.some((orderer) => orderer.hasRole(ORDERER)),
  };
}

/**
 * Returns the config that validates the transaction's signer, and the last config.
 * @param {Message} file @param {Buffer} trustedHash
 */
function verifyConfigs(file, trustedHash) {
  const records = messages(file, 1);
  const at = records.findIndex((record) => configBlock(record).hash().equals(trustedHash));
  const trusted = records[at];
  check(trusted, 'it starts at a different genesis block or config');
  let last = new VerifiedConfig(trusted);
  let orderedUnder = last;
  for (const record of records.slice(at + 1)) {
    last = last.successor(record);
    if (last.block.number < file.number(2)) orderedUnder = last;
  }
  check(last.mayEndProof, `config block ${last.block.number} changes nothing, so it cannot end a proof`);
  return { orderedUnder, last };
}

/** @param {Message} file @param {VerifiedConfig} last */
function wholeBlockWitnesses(file, last) {
  const [whole, index] = [file.message(6), file.number(3)];
  const entries = whole.all(4);
  entries.splice(index, 0, file.bytes(4));
  check(index < entries.length && blockWith({ entries }).isWellFormed(), 'an entry is malformed');
  // A config block before the trusted one may join a transaction and the config in one entry.
  const hasConfig = entries.length > 1 && entries.some(isConfig);
  check(!hasConfig, `block ${file.number(2)} contains a config among other entries`);
  const header = linkHeaders(file, sha256(Buffer.concat(entries)));
  if (header.number > last.block.number) return last.blockWitnesses(header, last.block.number, whole);
  check(!whole.all(1).length && !whole.all(2).length, MALFORMED);
  return last.witnesses;
}

/** @param {Buffer} entry */
function isConfig(entry) {
  try {
    return new Envelope(entry).isConfig;
  } catch (error) {
    if (isMalformed(error)) return false;
    throw error;
  }
}

/**
 * Rebuilds the headers, which must include the entry's block and all configs, and returns the last header.
 * @param {Message} file @param {Buffer} blockDataHash
 */
function linkHeaders(file, blockDataHash) {
  const start = configBlock(firstConfig(file));
  const followsConfig = file.number(2) > start.number;
  const [dataHashes, previousHash] = [file.message(6).bytes(3), file.message(6).bytes(5)];
  check(previousHash.length === (followsConfig ? 0 : HASH_BYTES), MALFORMED);
  const unlinked = messages(file, 1).map((record) => configBlock(record).hash());
  if (followsConfig) unlinked.shift();
  let header = blockWith({ number: followsConfig ? start.number : file.number(2) - 1 });
  let [hash, hasBlock] = [followsConfig ? start.hash() : previousHash, false];
  for (let at = 0; at < dataHashes.length; at += HASH_BYTES) {
    const dataHash = dataHashes.subarray(at, at + HASH_BYTES);
    header = blockWith({ number: header.number + 1, previousHash: hash, dataHash });
    hash = header.hash();
    if (unlinked[0]?.equals(hash)) unlinked.shift();
    hasBlock ||= header.number === file.number(2) && header.dataHash.equals(blockDataHash);
  }
  check(hasBlock && !unlinked.length, 'a block does not link to the trusted block');
  return header;
}

/** @param {Buffer} entry @param {VerifiedConfig} config */
function verifyTransaction(entry, { block, config }) {
  const envelope = new Envelope(entry);
  const [channelHeader, signatureHeader] = [envelope.channelHeader, envelope.signatureHeader()];
  check(channelHeader.bytes(4).toString() === config.channel, 'the transaction names another channel');
  const signer = config.organisations.signer(envelope);
  check(
    signer,
    `no X.509 member of config block ${block.number} has signed the transaction; ` +
      'an organisation that is unverified or uses Idemix needs `ordain verify`',
  );
  const txId = transactionId(signatureHeader.bytes(2), signatureHeader.bytes(1));
  return { txId, signer: named(signer), data: envelope.data, time: statedTime(channelHeader) };
}

/** @param {Identity} member */
function named({ msp, certificate }) {
  return { mspId: msp.id, subject: subject(certificate.pem) };
}

exports.HASH_BYTES = HASH_BYTES;
exports.PROOF_BYTES_MAX = PROOF_BYTES_MAX;
exports.VerifiedConfig = VerifiedConfig;
exports.isValidTime = isValidTime;
exports.statementTime = statementTime;
exports.verify = verify;
exports.verifyProof = verifyProof;
exports.write = write;
