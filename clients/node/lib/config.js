'use strict';
// The parts of a channel config that determine who may sign blocks and updates.

const { Certificate } = require('./certificate.js');
const { Message, bftEntries, channelGroup, configSequence, encode, lastUpdate } = require('./messages.js');
const { GROUPS, Identity, Msp, Organisations, child, messages, unlessMalformed } = require('./msp.js');
const { Signers, Update } = require('./policy.js');

/** @typedef {import('./messages.js').Block} Block */

/** A block or statement may have this many signatures, or four per consenter. */
const SIGNATURES_MAX_FLOOR = 64;
/** Prefix of a nonce that identifies the view of its signature. */
const MADE_FOR = Buffer.from('for view');

/**
 * How many members of a BFT channel may be faulty.
 * @param {number} members
 */
function faultyMax(members) {
  return Math.floor(Math.max(members - 1, 0) / 3);
}

/** An identity that ignores the settings of its MSP. The constructor throws a RangeError if it is malformed. */
class BareIdentity extends Identity {
  /** @param {Buffer | string} mspId @param {Buffer} pem */
  constructor(mspId, pem) {
    super(new Msp(new Message(encode({ 1: mspId })), []), new Certificate(pem), true);
  }

  /** @override @param {Buffer} message @param {Buffer} signature */
  hasSigned(message, signature) {
    return ['sha256', 'sha3-256'].some((hash) => this.certificate.hasSigned(message, signature, hash));
  }
}

/** The config in a config block. The constructor throws a RangeError if the block is malformed. */
class ChannelConfig {
  /** @type {Map<number, Identity | undefined>} */
  #listed = new Map();
  #block;
  #stated;
  /** @type {Identity[]} */
  #acceptedSigners = [];

  /** @param {Block} block */
  constructor(block) {
    if (!block.isConfig()) throw new RangeError(`block ${block.number} is not a config block`);
    this.number = block.number;
    this.hash = block.hash();
    this.channel = block.channel();
    this.root = channelGroup(block);
    this.#block = block;
    this.#stated = new Organisations(this.root);
    /** After `verifyUpdate`, only the verified organisations. */
    this.organisations = this.#stated;
    /** Each `common.Consenter` by id; empty unless the channel is of type BFT. */
    this.consenters = new Map(bftEntries(block).map((entry) => [entry.uint32(1), entry]));
    const faulty = faultyMax(this.consenters.size);
    /** How many orderers' keys make a block: a BFT quorum, and otherwise one. */
    this.keysForBlock = Math.ceil((this.consenters.size + faulty + 1) / 2);
    /** How many orderers' keys make a proof: one, unless the channel is BFT with at least four consenters. */
    this.keysForProof = faulty + 1;
    this.signaturesMax = Math.max(SIGNATURES_MAX_FLOOR, 4 * this.consenters.size);
  }

  /**
   * Throws a RangeError unless this config results from an update that `previous` may have authorised.
   * @param {ChannelConfig} previous
   */
  verifyUpdate(previous, { isLenient = false } = {}) {
    const name = `config block ${this.number}`;
    const isNext = this.number > previous.number && configSequence(this.#block) === configSequence(previous.#block) + 1;
    if (!isNext || this.channel !== previous.channel) throw new RangeError(`${name} is out of order`);
    const update = new Update(lastUpdate(this.#block), previous.root, previous.organisations, isLenient);
    if (!update.produces(this.channel, this.root)) throw new RangeError(`${name} lacks an authorised update`);
    if (update.unverified.size || update.barred.size) this.organisations = update.organisationsIn(this.root);
    return update;
  }

  /** Whether no unverified change affects this config. */
  get isFullyVerified() {
    return this.organisations === this.#stated;
  }

  /**
   * A BFT consenter, unless it is revoked. Ignores the rest of its MSP, which one organisation controls.
   * @param {number} id
   * @returns {Identity | undefined}
   */
  consenter(id) {
    const entry = this.consenters.get(id);
    if (entry && !this.#listed.has(id)) {
      const consenter = unlessMalformed(() => new BareIdentity(entry.bytes(4), entry.bytes(5)));
      const isRevoked = consenter && this.#stated.revokes(consenter.msp.id, consenter.certificate);
      this.#listed.set(id, isRevoked ? undefined : consenter);
    }
    return this.#listed.get(id);
  }

  /**
   * Whether the block has the signatures of a BFT quorum, or on other channels satisfies `BlockValidation`.
   * @param {Block} block
   */
  hasSigned(block) {
    const signatures = block.metadata.all(2);
    if (signatures.length > this.signaturesMax) return false;
    if (this.consenters.size) return this.#hasQuorum(block);
    const signers = messages(block.metadata, 2).flatMap((signature) => {
      // Unverified organisations count, because streams must continue after updates that only the orderers can verify.
      const member = this.#stated.orderer(signature.message(1).bytes(1));
      const signed = Buffer.concat([block.metadata.bytes(1), signature.bytes(1), block.headerBytes()]);
      return member?.hasSigned(signed, signature.bytes(2)) ? [member] : [];
    });
    // An organisation can make the policy expensive, and most blocks have the signer of the previous one.
    const accepted = this.#acceptedSigners;
    const isKnown = signers.length === accepted.length && signers.every((signer, at) => signer === accepted[at]);
    if (!signers.length || (!isKnown && !this.maySignBlocks(signers, true))) return false;
    this.#acceptedSigners = signers;
    return true;
  }

  /**
   * Whether the signers satisfy the `BlockValidation` policy.
   * @param {Identity[]} signers
   */
  maySignBlocks(signers, mayReuse = false) {
    return new Signers(signers, new Set(), mayReuse).satisfy(child(this.root, GROUPS, 'Orderer'), 'BlockValidation');
  }

  /**
   * Whether a quorum of the consenters has signed the block in one view (docs/spec/bft.md).
   * @param {Block} block
   */
  #hasQuorum(block) {
    const valid = messages(block.metadata, 2).flatMap((signature) => {
      const header = signature.message(3);
      const [consenter, nonce] = [this.consenter(header.uint32(1)), header.bytes(2)];
      const signed = Buffer.concat([block.metadata.bytes(1), signature.bytes(3), block.headerBytes()]);
      if (!consenter?.hasSigned(signed, signature.bytes(2))) return [];
      const signer = consenter.certificate.signed.toString('latin1');
      const namesView = nonce.length >= 16 && nonce.subarray(0, 8).equals(MADE_FOR);
      return [{ signer, view: namesView ? nonce.toString('hex', 8, 16) : undefined }];
    });
    return valid.some(({ view }) => {
      const together = valid.filter((other) => other.view === undefined || other.view === view);
      return new Set(together.map(({ signer }) => signer)).size >= this.keysForBlock;
    });
  }
}

exports.BareIdentity = BareIdentity;
exports.ChannelConfig = ChannelConfig;
exports.faultyMax = faultyMax;
