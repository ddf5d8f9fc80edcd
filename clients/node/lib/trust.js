'use strict';
// Block verification. One orderer's signature suffices on Raft, but no single member of a BFT channel is trusted.

const { ChannelConfig, faultyMax } = require('./config.js');
const { RefusedError, UnavailableError, UntrustedError } = require('./errors.js');
const { bftConsenters } = require('./messages.js');

/** @typedef {import('./messages.js').Block} Block */
/** @typedef {Map<number, ChannelConfig>} Configs Verified configs by block number. */

/** How many hashes of verified blocks are kept. A block that links to none of them must be confirmed. */
const RECENT_MAX = 256;

/**
 * The client's knowledge of its channel's consensus type and consenters.
 * @template Node
 */
class Trust {
  #nodes;
  #genesis;
  #fetch;
  #mostConsenters;
  /** @type {Map<Node, { lastConfig: number, consenters: number }>} */
  #reported = new Map();
  /** @type {Configs} A config that was accepted under Raft's rules proves nothing after a migration. */
  #raftProven = new Map();
  /** @type {Configs} */
  #proven = new Map();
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
    const consenters = this.#proven.get(Math.max(...this.#proven.keys()))?.consenters.size;
    // Any node can claim a number of consenters, so that number is the last resort.
    const members = consenters || (listed >= 4 ? listed : this.#mostConsenters);
    return this.isBft ? Math.min(faultyMax(Math.max(members, listed)) + 1, listed) : 1;
  }

  /** The greatest number of BFT consenters that a node currently reports, without verification. */
  get claimedConsenters() {
    return Math.max(0, ...this.#reports().map(({ consenters }) => consenters)) || this.#mostConsenters;
  }

  /** Each node with its config's block number, newest first. Omits numbers that no correct node has reached. */
  configClaims() {
    const claims = this.#reports().sort((a, b) => b.lastConfig - a.lastConfig);
    const reached = claims.slice(0, this.witnesses).at(-1)?.lastConfig ?? 0;
    return claims.filter(({ lastConfig }) => lastConfig <= reached);
  }

  #reports() {
    return this.#nodes.flatMap((node) => {
      const report = this.#reported.get(node);
      return report ? [{ node, ...report }] : [];
    });
  }

  /**
   * Reads the config that a node's newest block refers to.
   * @param {Node} node
   * @param {Block} newest
   */
  async observe(node, { lastConfig }) {
    if (this.#reported.get(node)?.lastConfig === lastConfig) return;
    try {
      const consenters = bftConsenters(await this.#fetch(node, lastConfig)).size;
      this.#mostConsenters = Math.max(this.#mostConsenters, consenters);
      this.#reported.set(node, { lastConfig, consenters });
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      throw new UntrustedError(`config block ${lastConfig} is malformed: ${error.message}`);
    }
  }

  /**
   * Determines the consensus type from the nodes' newest blocks. Up to `members` nodes may have the channel.
   * @param {{ orderer: Node, newest: Block }[]} found
   * @param {number} members
   */
  async learn(found, members) {
    await Promise.all(found.map(({ orderer, newest }) => this.observe(orderer, newest)));
    // A single member could hide a migration to BFT.
    if (!this.isBft && found.length <= faultyMax(members)) {
      throw new UnavailableError(`too few orderers responded to be trusted: ${found.length} of ${members}`);
    }
  }

  /**
   * Rejects unless `block` is verified. Configs are fetched from `source`, which delivered the block.
   * @param {Block} block
   * @param {Node} source
   */
  async check(block, source) {
    try {
      await this.#prove(block, source, this.isBft ? this.#proven : this.#raftProven);
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      throw new UntrustedError(`block ${block.number} cannot be verified: ${error.message}`);
    }
  }

  /**
   * The config that a verified block names.
   * @param {Block} block
   */
  configOf({ lastConfig }) {
    return this.#proven.get(lastConfig) ?? this.#raftProven.get(lastConfig);
  }

  /** @param {Block} block @param {Node} source @param {Configs} proven */
  async #prove(block, source, proven) {
    if (!block.hasItsData() || !block.isWellFormed()) {
      throw new UntrustedError(`block ${block.number} does not match the data hash in its header`);
    }
    const config = await this.#signingConfig(block, source, proven);
    if (config?.consenters.size) {
      if (!config.hasSigned(block)) {
        throw new UntrustedError(`block ${block.number} lacks the signatures of a quorum`);
      }
      if (block.channel() !== config.channel) {
        throw new UntrustedError(`block ${block.number} belongs to another channel`);
      }
      await this.#proveInChain(block, source);
    } else if (block.number === 0 && this.#genesis) {
      if (!block.hash().equals(this.#genesis.hash())) {
        throw new UntrustedError('block 0 is not the genesis block of the connection file');
      }
    } else {
      await this.#confirm(block, source);
      if (config && !config.hasSigned(block)) {
        throw new UntrustedError(`block ${block.number} lacks a valid signature of an orderer organisation`);
      }
    }
    if (block.isConfig()) proven.set(block.number, new ChannelConfig(block));
    if (proven !== this.#proven) return;
    if (block.isConfig()) this.#configHashes.add(block.hash().toString('hex'));
    if (this.#recentHashes.push(block.hash().toString('hex')) > RECENT_MAX) this.#recentHashes.shift();
  }

  /**
   * The verified config under which `block` was signed.
   * @param {Block} block
   * @param {Node} source
   * @param {Configs} proven
   */
  async #signingConfig(block, source, proven) {
    if (block.number === 0) return undefined;
    const naming = block.lastConfig < block.number ? block : await this.#fetch(source, block.number - 1);
    const number = Math.min(naming.lastConfig, block.number - 1);
    const known = proven.get(number);
    if (known) return known;
    const config = await this.#fetch(source, number);
    if (config.number !== number || !config.isConfig()) {
      throw new UntrustedError(`block ${number} is referenced as a config block but is not one`);
    }
    if (number > 0) {
      // Keeps a faulty member from inventing one config after another.
      await this.#confirm(config, source).catch((error) => {
        if (!(error instanceof UnavailableError)) throw error;
      });
    }
    await this.#prove(config, source, proven);
    return proven.get(number);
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
    // A member that has changed its endpoint must not vote at both addresses.
    let [same, other] = [Number(this.#nodes.includes(source) || !this.isBft), 0];
    const others = this.#nodes.filter((node) => node !== source && needed > same);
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

module.exports = { Trust };
