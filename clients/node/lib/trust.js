'use strict';
// Block verification. Raft orderers are trusted, but no single member of a BFT channel is.

const { X509Certificate, verify } = require('node:crypto');
const { RefusedError, UnavailableError, UntrustedError } = require('./errors.js');
const { Message, bftConsenters } = require('./messages.js');

/** @typedef {import('./messages.js').Block} Block */
/** @typedef {Map<number, Buffer>} Consenters Certificates by id; empty unless the type is BFT. */

/** A block may have this many signatures, or four per consenter. */
const SIGNATURES_MAX_FLOOR = 64;
/** Prefix of a nonce that identifies the view of its signature. */
const MADE_FOR = Buffer.from('for view');
/** How many hashes of verified blocks are kept. A block that links to none of them must be confirmed. */
const RECENT_MAX = 256;

/**
 * How many members of a BFT channel may be faulty.
 * @param {number} members
 */
function faultyMax(members) {
  return Math.floor(Math.max(members - 1, 0) / 3);
}

/**
 * The channel that the first envelope names.
 * @param {Block} block
 */
function channelOf(block) {
  const envelope = new Message(block.entries[0] ?? Buffer.alloc(0));
  return envelope.message(1).embedded(1).message(1).bytes(4).toString();
}

/**
 * The client's knowledge of its channel's consensus type and consenters.
 * @template Node
 */
class Trust {
  #nodes;
  #genesis;
  #fetch;
  #mostConsenters;
  /** @type {Map<Node, number>} */
  #reported = new Map();
  /** @type {Map<number, Consenters>} */
  #proven = new Map();
  #channel = '';
  /** @type {Set<string>} */
  #configHashes = new Set();
  /** @type {string[]} */
  #recentHashes = [];

  /**
   * @param {Node[]} nodes
   * @param {Block | undefined} genesis
   * @param {(node: Node, number: number) => Promise<Block>} fetch Resolves to the block with a number from a node.
   */
  constructor(nodes, genesis, fetch) {
    this.#nodes = nodes;
    this.#genesis = genesis;
    this.#fetch = fetch;
    this.#mostConsenters = genesis ? bftConsenters(genesis).size : 0;
  }

  /** Whether the genesis block or any node has shown a BFT config. Once true, it stays true. */
  get isBft() {
    return this.#mostConsenters > 0;
  }

  /** How many nodes must agree: f + 1, or all listed nodes if there are fewer. One under Raft. */
  get witnesses() {
    const listed = this.#nodes.length;
    const consenters = this.#proven.get(Math.max(...this.#proven.keys()))?.size;
    // Any node can claim a number of consenters, so that number is the last resort.
    const members = consenters || (listed >= 4 ? listed : this.#mostConsenters);
    return this.isBft ? Math.min(faultyMax(Math.max(members, listed)) + 1, listed) : 1;
  }

  /**
   * Reads the configs that the nodes' newest blocks refer to. Up to `members` nodes may have the channel.
   * @param {{ orderer: Node, newest: Block }[]} found
   * @param {number} members
   */
  async learn(found, members) {
    const results = await Promise.allSettled(
      found.map(async ({ orderer, newest }) => {
        if (this.isBft || this.#reported.get(orderer) === newest.lastConfig) return;
        const consenters = bftConsenters(await this.#fetch(orderer, newest.lastConfig));
        this.#mostConsenters = Math.max(this.#mostConsenters, consenters.size);
        this.#reported.set(orderer, newest.lastConfig);
      }),
    );
    const answers = results.filter((result) => result.status === 'fulfilled').length;
    // A single member could hide a migration to BFT.
    if (!this.isBft && answers <= faultyMax(members)) {
      throw new UnavailableError(`too few orderers responded to be trusted: ${answers} of ${members}`);
    }
  }

  /**
   * Rejects unless `block` is verified. Configs are fetched from `source`, which delivered the block.
   * @param {Block} block
   * @param {Node} source
   */
  async check(block, source) {
    if (!this.isBft) return;
    try {
      await this.#prove(block, source);
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      throw new UntrustedError(`block ${block.number} cannot be verified: ${error.message}`);
    }
  }

  /** @param {Block} block @param {Node} source */
  async #prove(block, source) {
    if (!block.hasItsData() || !block.isWellFormed()) {
      throw new UntrustedError(`block ${block.number} does not match the data hash in its header`);
    }
    const consenters = await this.#signers(block, source);
    if (consenters.size) {
      if (!hasQuorum(block, consenters)) {
        throw new UntrustedError(`block ${block.number} lacks the signatures of a quorum`);
      }
      if (channelOf(block) !== this.#channel) {
        throw new UntrustedError(`block ${block.number} belongs to another channel`);
      }
      await this.#proveInChain(block, source);
    } else if (block.number === 0 && this.#genesis) {
      if (!block.hash().equals(this.#genesis.hash())) {
        throw new UntrustedError('block 0 is not the genesis block of the connection file');
      }
    } else {
      await this.#confirm(block, source);
    }
    if (block.number === 0) this.#channel = channelOf(block);
    if (this.#recentHashes.push(block.hash().toString('hex')) > RECENT_MAX) this.#recentHashes.shift();
  }

  /**
   * The consenters of the proven config under which `block` was signed.
   * @param {Block} block
   * @param {Node} source
   * @returns {Promise<Consenters>}
   */
  async #signers(block, source) {
    if (block.number === 0) return new Map();
    const naming = block.lastConfig < block.number ? block : await this.#fetch(source, block.number - 1);
    const number = Math.min(naming.lastConfig, block.number - 1);
    const known = this.#proven.get(number);
    if (known) return known;
    const config = await this.#fetch(source, number);
    if (config.number !== number || !config.isConfig()) {
      throw new UntrustedError(`block ${number} is referenced as a config block but is not one`);
    }
    await this.#prove(config, source);
    const consenters = bftConsenters(config);
    this.#configHashes.add(config.hash().toString('hex'));
    this.#proven.set(number, consenters);
    return consenters;
  }

  /**
   * The same consenters may sign for several channels, so a block needs a hash link or confirmations.
   * @param {Block} block
   * @param {Node} source
   */
  async #proveInChain(block, source) {
    if (this.#isLinked(block)) return;
    try {
      await this.#confirm(block, source);
    } catch (unconfirmed) {
      if (!(unconfirmed instanceof UnavailableError)) throw unconfirmed;
      await this.#linkBack(block, source).catch((error) => {
        throw error instanceof RefusedError ? unconfirmed : error;
      });
    }
  }

  /** @param {Block} block */
  #isLinked(block) {
    const hashes = [block.previousHash, block.hash()].map((hash) => hash.toString('hex'));
    return hashes.some((hash) => this.#configHashes.has(hash) || this.#recentHashes.includes(hash));
  }

  /**
   * Follows the hash links from `block` back to a verified block.
   * @param {Block} block
   * @param {Node} source
   */
  async #linkBack(block, source) {
    for (let number = block.number - 1; number >= 0; number -= 1) {
      const previous = await this.#fetch(source, number);
      if (!previous.hash().equals(block.previousHash)) break;
      if (this.#isLinked(previous)) return;
      block = previous;
    }
    throw new UntrustedError(`block ${block.number} belongs to another channel`);
  }

  /**
   * Waits until f + 1 nodes, including `source`, have the block.
   * @param {Block} block
   * @param {Node} source
   */
  async #confirm(block, source) {
    const needed = this.witnesses;
    let [same, other] = [1, 0];
    const others = this.#nodes.filter((node) => node !== source && needed > 1);
    await new Promise((resolve) => {
      const requests = others.map(async (node) => {
        if ((await this.#fetch(node, block.number)).hash().equals(block.hash())) same += 1;
        else other += 1;
        if (Math.max(same, other) >= needed) resolve(undefined);
      });
      Promise.allSettled(requests).then(resolve);
    });
    if (same >= needed) return;
    const Kind = other >= needed ? UntrustedError : UnavailableError;
    throw new Kind(`${same} orderers confirm block ${block.number}, but ${needed} are required`);
  }
}

/**
 * Whether a quorum of the consenters has signed the block in one view (docs/spec/bft.md).
 * @param {Block} block
 * @param {Consenters} consenters
 */
function hasQuorum(block, consenters) {
  const signatures = block.metadata.all(2);
  if (signatures.length > Math.max(SIGNATURES_MAX_FLOOR, 4 * consenters.size)) return false;
  const valid = signatures.flatMap((content) => {
    const signature = new Message(content);
    const header = signature.message(3);
    const [signer, nonce] = [header.uint32(1), header.bytes(2)];
    const certificate = consenters.get(signer);
    const signed = Buffer.concat([block.metadata.bytes(1), signature.bytes(3), block.headerBytes()]);
    if (!certificate || !verifies(certificate, signed, signature.bytes(2))) return [];
    const namesView = nonce.length >= 16 && nonce.subarray(0, 8).equals(MADE_FOR);
    return [{ signer, view: namesView ? nonce.toString('hex', 8, 16) : undefined }];
  });
  const quorum = Math.ceil((consenters.size + faultyMax(consenters.size) + 1) / 2);
  return valid.some(({ view }) => {
    const together = valid.filter((other) => other.view === undefined || other.view === view);
    return new Set(together.map(({ signer }) => signer)).size >= quorum;
  });
}

/** @param {Buffer} certificate @param {Buffer} signed @param {Buffer} signature */
function verifies(certificate, signed, signature) {
  const key = new X509Certificate(certificate).publicKey;
  return verify(key.asymmetricKeyType === 'ed25519' ? null : 'sha256', signed, key, signature);
}

module.exports = { Trust, faultyMax };
