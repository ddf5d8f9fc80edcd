'use strict';
// The parts of a channel config that determine who may sign blocks.

const { Certificate } = require('./certificate.js');
const { Message, bftEntries, channelGroup, encode } = require('./messages.js');
const { GROUPS, Identity, Msp, Organisations, child, messages, unlessMalformed } = require('./msp.js');
const { Signers } = require('./policy.js');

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

  /** @param {Block} block */
  constructor(block) {
    if (!block.isConfig()) throw new RangeError(`block ${block.number} is not a config block`);
    this.number = block.number;
    this.hash = block.hash();
    this.channel = block.channel();
    this.root = channelGroup(block);
    this.organisations = new Organisations(this.root);
    /** Each `common.Consenter` by id; empty unless the channel is of type BFT. */
    this.consenters = new Map(bftEntries(block).map((entry) => [entry.uint32(1), entry]));
    this.signaturesMax = Math.max(SIGNATURES_MAX_FLOOR, 4 * this.consenters.size);
  }

  /**
   * A BFT consenter. The organisations have agreed on its key, whereas one of them alone controls its MSP.
   * @param {number} id
   * @returns {Identity | undefined}
   */
  consenter(id) {
    const entry = this.consenters.get(id);
    if (entry && !this.#listed.has(id)) {
      const consenter = unlessMalformed(() => new BareIdentity(entry.bytes(4), entry.bytes(5)));
      this.#listed.set(id, consenter);
    }
    return this.#listed.get(id);
  }

  /**
   * Whether the block has the signatures of a BFT quorum, or on other channels the signature of one orderer.
   * @param {Block} block
   */
  hasSigned(block) {
    const signatures = block.metadata.all(2);
    if (signatures.length > this.signaturesMax) return false;
    if (this.consenters.size) return this.#hasQuorum(block);
    const signers = messages(block.metadata, 2).flatMap((signature) => {
      const member = this.organisations.orderer(signature.message(1).bytes(1));
      const signed = Buffer.concat([block.metadata.bytes(1), signature.bytes(1), block.headerBytes()]);
      return member?.hasSigned(signed, signature.bytes(2)) ? [member] : [];
    });
    // The policy is not evaluated for a node, so that no organisation can make the package reject one.
    return signers.some((signer) => signer.mayBeNode()) || (signers.length > 0 && this.maySignBlocks(signers, true));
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
    const quorum = Math.ceil((this.consenters.size + faultyMax(this.consenters.size) + 1) / 2);
    return valid.some(({ view }) => {
      const together = valid.filter((other) => other.view === undefined || other.view === view);
      return new Set(together.map(({ signer }) => signer)).size >= quorum;
    });
  }
}

exports.BareIdentity = BareIdentity;
exports.ChannelConfig = ChannelConfig;
exports.faultyMax = faultyMax;
