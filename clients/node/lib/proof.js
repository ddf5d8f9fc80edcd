'use strict';
// Offline verification of the proofs that `ordain proof` writes (docs/spec/proofs.md).

const { ChannelConfig, faultyMax, verifies } = require('./config.js');
const { ClientError } = require('./errors.js');
const { Block, Message, encode, sha256 } = require('./messages.js');
const { GROUPS, Member, Update, VALUES, child, messages, satisfies } = require('./policy.js');

const MAGIC = Buffer.from('ordain proof 1\n');
const PROOF_BYTES_MAX = 256 << 20;
const HASH_BYTES = 32;
const MALFORMED = 'the file is corrupt, or is not a proof of format version 1';

// The fields of each message: a number, bytes, a list of bytes, or a list of messages.
const SIGNATURE = { 1: 'bytes', 2: 'bytes' };
const IDENTIFIER_HEADER = { 1: 'number', 2: 'bytes' };
const SIGNATURE_HEADER = { 1: 'bytes', 2: 'bytes' };
const CONFIG = { 1: 'bytes', 2: SIGNATURE, 3: 'number', 4: 'bytes', 5: 'bytes' };
const WHOLE_BLOCK = { 1: 'bytes', 2: SIGNATURE, 3: 'bytes', 4: 'list' };
const PROOF = { 1: CONFIG, 2: 'number', 3: 'number', 4: 'bytes', 5: SIGNATURE, 6: WHOLE_BLOCK };

/** @typedef {{ mspId: string, subject: string }} ProofSigner A member of the channel whose signature was verified. */
/** @typedef {{ orderers: Member[], isBft: boolean }} Witnesses Distinct orderers whose signatures are sufficient. */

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
 * @property {boolean} isBft Whether more than f members of a BFT channel vouch. Otherwise one signature was sufficient.
 * @property {number} configBlock Number of the last config block.
 * @property {string} configHash Its header hash. Keys that were retired before it cannot forge a proof with this hash.
 * @property {boolean} disclosesBlock
 */

/** The proof does not verify against the genesis block. Do not rely on it. */
class InvalidProofError extends ClientError {}

/**
 * Verifies the content of a proof file, without a network or a clock. Throws InvalidProofError.
 * @param {Uint8Array} proof
 * @param {Uint8Array | string} genesis The trusted genesis block, or its header hash as bytes or hexadecimal digits.
 * @returns {Proven}
 */
function verifyProof(proof, genesis) {
  if (!(proof instanceof Uint8Array)) throw new TypeError('proof must be the bytes of the file');
  const genesisHash = readGenesis(genesis);
  try {
    return verify(read(Buffer.from(proof)), genesisHash);
  } catch (cause) {
    throw new InvalidProofError(`the proof is invalid: ${/** @type {Error} */ (cause).message}`, { cause });
  }
}

/** @param {Uint8Array | string} genesis */
function readGenesis(genesis) {
  try {
    const content = typeof genesis === 'string' ? Buffer.from(genesis, 'hex') : Buffer.from(genesis);
    if (content.length === HASH_BYTES) return content;
    const block = new Block(content);
    check(block.number === 0 && block.isConfig(), 'not a genesis block');
    return block.hash();
  } catch (cause) {
    throw new TypeError('genesis must be the content of block 0, or the 64 digits of its header hash', { cause });
  }
}

/** @param {unknown} condition @param {string} reason @returns {asserts condition} */
function check(condition, reason) {
  if (!condition) throw new RangeError(reason);
}

/** @param {Buffer} proof */
function read(proof) {
  const body = proof.subarray(MAGIC.length);
  check(proof.subarray(0, MAGIC.length).equals(MAGIC) && proof.length <= PROOF_BYTES_MAX, MALFORMED);
  const file = new Message(body);
  check(canonical(file, PROOF).equals(body) && file.number(2), MALFORMED);
  check(file.all(6).length === (file.all(5).length ? 0 : 1), MALFORMED);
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

/** A config block, with the orderers that signed it. */
class Config {
  #config;
  #envelope;
  #sequence;
  #orderer;
  #isBft;
  /** @type {Map<number, Member | undefined>} */
  #consenters = new Map();

  /** @param {Message} record @param {Witnesses} witnesses */
  constructor(record, witnesses) {
    this.block = configBlock(record);
    this.witnesses = witnesses;
    this.#config = new ChannelConfig(this.block);
    this.#envelope = record.message(5).message(1).message(2);
    this.#sequence = this.#envelope.embedded(1).number(1);
    this.root = this.#envelope.embedded(1).embedded(2);
    this.#orderer = child(this.root, GROUPS, 'Orderer');
    this.#isBft = this.#config.consenters.size > 0;
    for (const consenter of this.#isBft ? messages(child(this.#orderer, VALUES, 'Orderers').message(2), 1) : []) {
      const identity = encode({ 1: consenter.bytes(4), 2: consenter.bytes(5) });
      this.#consenters.set(consenter.uint32(1), Member.find(identity, this.#orderer));
    }
  }

  /** @param {Message} record */
  successor(record) {
    const [block, channel] = [configBlock(record), this.block.channel()];
    const next = new Config(record, this.blockWitnesses(block, block.number, record));
    const isNext = block.number > this.block.number && next.#sequence === this.#sequence + 1;
    check(isNext && block.channel() === channel, `config block ${block.number} is out of order`);
    const update = new Update(next.#envelope.embedded(2).message(1).message(2), this.root);
    check(update.produces(channel, next.root), `config block ${block.number} lacks an authorised update`);
    return next;
  }

  /** @param {Block} block @param {number} lastConfig @param {Message} signed */
  blockWitnesses(block, lastConfig, signed) {
    const [name, value, signatures] = [`block ${block.number}`, signed.bytes(1), messages(signed, 2)];
    // The signed bytes do not mark the end of the value, which could be moved to the start of every header.
    const schema = this.#isBft ? IDENTIFIER_HEADER : SIGNATURE_HEADER;
    const hasCanonical = signatures.some((one) => canonical(one.message(1), schema).equals(one.bytes(1)));
    check(hasCanonical, `no signature of ${name} has a canonical header`);
    const named = value.length ? signed.message(1).embedded(1).number(1) : lastConfig;
    check(named === lastConfig, `${name} does not name config block ${lastConfig}`);
    const witnesses = this.#witnesses(signatures, name, (header) => ({
      signer: this.#blockSigner(new Message(header)),
      message: Buffer.concat([value, header, block.headerBytes()]),
    }));
    const slot = signatures.map((one) => encode({ 2: encode({ 2: one.bytes(2), 3: one.bytes(1) }) }));
    const metadata = new Message(Buffer.concat([encode({ 1: value }), ...slot]));
    const isSufficient = this.#isBft
      ? this.#config.hasSigned(blockWith({ ...block, metadata }))
      : satisfies(witnesses.orderers, this.#orderer, 'BlockValidation');
    check(isSufficient, `the signatures of ${name} do not satisfy the channel's policy`);
    return witnesses;
  }

  /** @param {Message} file @param {Buffer} genesisHash */
  statementWitnesses(file, genesisHash) {
    const statement =
      `\0ordain statement 1\ngenesis ${genesisHash.toString('hex')}\nconfig ${this.block.hash().toString('hex')}\n` +
      `block ${file.number(2)}\nindex ${file.number(3)}\nentry ${sha256(file.bytes(4)).toString('hex')}\n`;
    const witnesses = this.#witnesses(messages(file, 5), 'the statement', (identity) => ({
      signer: this.#statementSigner(identity),
      message: Buffer.from(`${statement}signer ${sha256(identity).toString('hex')}\n`),
    }));
    const [found, needed] = [witnesses.orderers.length, faultyMax(this.#consenters.size) + 1];
    check(found >= needed, `the statement has ${found} of the ${needed} required signatures`);
    return witnesses;
  }

  /** @param {Message} header */
  #blockSigner(header) {
    return this.#isBft ? this.#consenters.get(header.uint32(1)) : Member.find(header.bytes(1), this.#orderer);
  }

  /** @param {Buffer} identity */
  #statementSigner(identity) {
    if (this.#isBft) return [...this.#consenters.values()].find((one) => one?.hasKeyOf(new Message(identity).bytes(2)));
    const member = Member.find(identity, this.#orderer);
    return member && satisfies([member], this.#orderer, 'BlockValidation') ? member : undefined;
  }

  /**
   * @param {Message[]} signatures @param {string} name
   * @param {(signer: Buffer) => { signer: Member | undefined, message: Buffer }} claim
   * @returns {Witnesses}
   */
  #witnesses(signatures, name, claim) {
    /** @type {Member[]} */
    const orderers = [];
    for (const signature of signatures) {
      const { signer, message } = claim(signature.bytes(1));
      check(
        signer && !orderers.some(({ pem }) => signer.hasKeyOf(pem)) && signer.hasSigned(message, signature.bytes(2)),
        `a signature of ${name} is repeated, wrong, or not from an orderer`,
      );
      check(verifies(signer.pem, message, signature.bytes(2)), `a signature of ${name} is padded`);
      orderers.push(signer);
    }
    check(orderers.length, `${name} has no signature`);
    return { orderers, isBft: this.#isBft };
  }
}

/** @param {Message} file @param {Buffer} genesisHash @returns {Proven} */
function verify(file, genesisHash) {
  const { orderedUnder, last } = verifyConfigs(file, genesisHash);
  const disclosesBlock = file.all(6).length > 0;
  const { orderers, isBft } = disclosesBlock
    ? wholeBlockWitnesses(file, genesisHash, last)
    : last.statementWitnesses(file, genesisHash);
  return {
    channel: last.block.channel(),
    block: file.number(2),
    index: file.number(3),
    ...verifyTransaction(file.message(4), orderedUnder),
    orderers: orderers.map(named),
    isBft,
    configBlock: last.block.number,
    configHash: last.block.hash().toString('hex'),
    disclosesBlock,
  };
}

/** @param {Message} file @param {Buffer} genesisHash */
function verifyConfigs(file, genesisHash) {
  const [genesis, ...later] = messages(file, 1);
  check(genesis && !genesis.all(1).length && !genesis.all(2).length && !genesis.number(3), MALFORMED);
  check(configBlock(genesis).hash().equals(genesisHash), 'it starts at a different genesis block');
  let last = new Config(genesis, { orderers: [], isBft: false });
  let orderedUnder = last;
  for (const record of later) {
    last = last.successor(record);
    if (last.block.number < file.number(2)) orderedUnder = last;
  }
  return { orderedUnder, last };
}

/** @param {Message} file @param {Buffer} genesisHash @param {Config} last */
function wholeBlockWitnesses(file, genesisHash, last) {
  const [whole, index] = [file.message(6), file.number(3)];
  const entries = whole.all(4);
  entries.splice(index, 0, file.bytes(4));
  check(index < entries.length && blockWith({ entries }).isWellFormed(), 'an entry is malformed');
  const header = linkHeaders(file, genesisHash, sha256(Buffer.concat(entries)));
  if (header.number > last.block.number) return last.blockWitnesses(header, last.block.number, whole);
  check(!whole.all(1).length && !whole.all(2).length, MALFORMED);
  return last.witnesses;
}

/**
 * Rebuilds the headers, which must include the entry's block and all configs, and returns the last header.
 * @param {Message} file @param {Buffer} genesisHash @param {Buffer} blockDataHash
 */
function linkHeaders(file, genesisHash, blockDataHash) {
  const [, ...unlinked] = messages(file, 1).map((record) => configBlock(record).hash());
  const [dataHashes, header] = [file.message(6).bytes(3), blockWith({})];
  let [hash, hasBlock] = [genesisHash, false];
  for (let at = 0; at < dataHashes.length; at += HASH_BYTES) {
    header.number += 1;
    header.previousHash = hash;
    header.dataHash = dataHashes.subarray(at, at + HASH_BYTES);
    hash = header.hash();
    if (unlinked[0]?.equals(hash)) unlinked.shift();
    hasBlock ||= header.number === file.number(2) && header.dataHash.equals(blockDataHash);
  }
  check(hasBlock && !unlinked.length, 'a block does not link to the genesis block');
  return header;
}

/** @param {Message} envelope @param {Config} config */
function verifyTransaction(envelope, config) {
  const header = envelope.message(1).embedded(1);
  check(header.message(1).bytes(4).toString() === config.block.channel(), 'the transaction names another channel');
  const [creator, nonce] = [header.message(2).bytes(1), header.message(2).bytes(2)];
  const signer = Member.find(creator, config.root);
  check(signer, "the transaction's signer is not an X.509 member of the channel; Idemix needs `ordain verify`");
  check(signer.hasSigned(envelope.bytes(1), envelope.bytes(2)), "the transaction's signature is wrong");
  return { txId: sha256(nonce, creator).toString('hex'), signer: named(signer), data: envelope.message(1).bytes(2) };
}

/** @param {Member} member */
function named({ mspId, subject }) {
  return { mspId, subject };
}

module.exports = { InvalidProofError, verifyProof };
