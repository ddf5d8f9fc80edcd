'use strict';
// Block verification. One orderer's signature suffices on Raft, but no single member of a BFT channel is trusted.

const { ChannelConfig, faultyMax } = require('./config.js');
const { ClientError, RefusedError, UnavailableError, UntrustedError } = require('./errors.js');
const { within } = require('./gather.js');
const { History, SEARCH_TIME_MAX } = require('./history.js');
const { Status, bftConsenters, isMalformed } = require('./messages.js');

/** @typedef {import('./messages.js').Block} Block */
/** @typedef {Map<number, ChannelConfig>} Configs Verified configs by block number. */

/** How many hashes of verified blocks are kept. A block that links to none of them must be confirmed. */
const RECENT_MAX = 256;
/** In a long history, one in so many configs is confirmed, kept and saved. The others only lead to it. */
const CONFIRMED_EVERY = 32;
/** Milliseconds for which a call waits for another one that makes no progress in the history. */
const TURN_IDLE_MAX = 2_000;

/**
 * The client's knowledge of its channel's consensus type and consenters.
 * @template Node
 */
class Trust {
  /** When the verification of the config history last advanced. Repeating a part of it does not count. */
  progressAt = -Infinity;
  #nodes;
  #genesis;
  #fetch;
  #header;
  #file;
  #saved;
  #unverified;
  #furthest = 0;
  #searchUntil = Infinity;
  /** @type {Promise<unknown> | undefined} The verification of the history that is in progress. */
  #turn;
  #mostConsenters;
  /** The claim that `learn` has last accepted. A node may lower its claim while the others are silent. */
  #learnedConsenters = 0;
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
   * @param {(node: Node, number: number, isOptional: boolean) => Promise<Block>} header Replaces it in a `History`.
   * @param {import('./config-file.js').ConfigFile} [file] The verification continues from its config, and saves its
   *   work there.
   */
  constructor(nodes, genesis, fetch, header = fetch, file = undefined) {
    this.#nodes = nodes;
    this.#genesis = genesis;
    this.#fetch = fetch;
    this.#header = header;
    this.#file = file;
    const saved = file?.read();
    this.#saved = saved?.block.number ? saved.block : undefined;
    this.#unverified = saved?.isUnverified ? saved.block : undefined;
    this.#mostConsenters = genesis ? bftConsenters(genesis).size : 0;
  }

  /** Whether the genesis block or any node has shown a BFT config. Once true, it stays true. */
  get isBft() {
    return this.#mostConsenters > 0;
  }

  /** How many nodes must agree: f + 1, or all listed nodes if there are fewer. One under Raft. */
  get witnesses() {
    if (!this.isBft) return 1;
    const listed = this.#nodes.length;
    const consenters = this.#proven.get(Math.max(...this.#proven.keys()))?.consenters.size;
    // Any node can claim a number of consenters, so that number is the last resort.
    const members = consenters || (listed >= 4 ? listed : this.#mostConsenters);
    return Math.min(faultyMax(Math.max(members, listed)) + 1, listed);
  }

  /** The greatest number of BFT consenters that a node currently reports, without verification. */
  get claimedConsenters() {
    const most = this.#nodes.reduce((count, node) => Math.max(count, this.#reported.get(node)?.consenters ?? 0), 0);
    return most || this.#mostConsenters;
  }

  /** The greatest number of BFT consenters that f + 1 reports reach, or all reports if they are fewer. */
  get attestedConsenters() {
    const counts = this.#reports().map(({ consenters }) => consenters);
    return counts.sort((a, b) => a - b).slice(-this.witnesses)[0] ?? 0;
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
      if (!isMalformed(error)) throw error;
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
    // A single member could hide a migration to BFT, or that it is no longer the sole consenter.
    if (this.claimedConsenters <= 1 && found.length <= faultyMax(members)) {
      throw new UnavailableError(`too few orderers responded to be trusted: ${found.length} of ${members}`);
    }
    this.#learnedConsenters = this.claimedConsenters;
  }

  /**
   * Rejects unless `block` is verified. Configs are fetched from `source`, which delivered the block.
   * @param {Block} block
   * @param {Node} source
   * @param {ChannelConfig} [current] The config after the previous block, if the caller has verified that block.
   * @param {Block} [first] An earlier block to which `block` is known to link.
   */
  async check(block, source, current, first) {
    const proven = this.isBft ? this.#proven : this.#raftProven;
    try {
      checkContent(block);
      if (!current && block.lastConfig === block.number && (await this.#isSaved(block, source, proven))) return;
      const config = await this.#configFor(block, source, proven, current);
      if (current) checkCurrent(block, current, config);
      const next = await this.#accept(block, config, source, proven, first);
      if (next && block.number >= this.#newestClaim()) this.#save(block, next, proven);
    } catch (error) {
      if (!isMalformed(error)) throw error;
      throw new UntrustedError(`block ${block.number} cannot be verified: ${error.message}`);
    }
  }

  /**
   * Verifies the blocks after `previous` with the signatures of the last one, whose hash links cover the others.
   * Resolves to false for a single block, or unless all are valid and only the last one is a config block.
   * @param {Block} previous @param {Block[]} run @param {Node} source @param {ChannelConfig} current
   */
  async verifiesRun(previous, run, source, current) {
    if (run.length === 1) return false;
    try {
      for (const [index, block] of run.entries()) {
        if (block.number !== previous.number + 1 || !block.previousHash.equals(previous.hash())) return false;
        previous = block;
        if (index === run.length - 1) break;
        checkContent(block);
        if (block.isConfig() || block.lastConfig !== current.number || block.channel() !== current.channel)
          return false;
      }
      await this.check(previous, source, current, run[0]);
      return true;
    } catch (error) {
      if (isMalformed(error) || error instanceof ClientError) return false;
      throw error;
    }
  }

  /**
   * The config after a verified block.
   * @param {Block} block
   */
  configOf(block) {
    const number = block.isConfig() ? block.number : block.lastConfig;
    return this.#proven.get(number) ?? this.#raftProven.get(number);
  }

  /**
   * The config under which `block` was signed; undefined for block 0.
   * @param {Block} block @param {Node} source @param {Configs} proven @param {ChannelConfig | undefined} current
   */
  async #configFor(block, source, proven, current) {
    if (current && proven === this.#raftProven) return current;
    const number = current?.number ?? (await this.#signingConfig(block, source, proven));
    if (number === undefined) return undefined;
    // Otherwise a restore may have replaced the known config with another block of the same number.
    const isSameChain = current || number === 0 || this.#isLinked(block);
    return (isSameChain && proven.get(number)) || this.#catchUp(number, source, proven);
  }

  /**
   * Verifies and records a block that follows `config`. Returns the config that it contains.
   * @param {Block} block @param {ChannelConfig | undefined} config @param {Node} source @param {Configs} proven
   */
  async #accept(block, config, source, proven, first = block) {
    await this.#prove(block, config, source, first);
    const next = block.isConfig() ? await this.#nextConfig(block, config, source) : undefined;
    this.#keep(block, next, proven);
    return next;
  }

  /** @param {Block} block @param {ChannelConfig | undefined} config @param {Node} source */
  async #prove(block, config, source, first = block) {
    // A sole BFT consenter, like a Raft node, can still sign other blocks after the channel has gained members.
    const isStillSole = Math.max(this.claimedConsenters, this.#learnedConsenters) === 1;
    if (config?.consenters.size && (config.keysForBlock > 1 || isStillSole)) {
      checkSignatures(block, config);
      if (!this.#isLinked(first)) await this.#proveInChain(block, source);
    } else if (block.number === 0 && this.#genesis) {
      if (!block.hash().equals(this.#genesis.hash())) {
        throw new UntrustedError('block 0 is not the genesis block of the connection file');
      }
    } else {
      await this.#confirm(block, source);
      if (config) checkSignatures(block, config);
    }
  }

  /** @param {Block} block @param {ChannelConfig | undefined} previous @param {Node} source */
  async #nextConfig(block, previous, source) {
    const config = new ChannelConfig(block);
    // Unlike a proof, a stream cannot start at a later trusted config, so no valid update may stop it.
    const update = previous && config.verifyUpdate(previous, { isLenient: true });
    if (update?.hasUnverifiedChange && (await this.#isDisputed(block, source))) {
      throw new UntrustedError(`most orderers lack config block ${block.number}, whose update cannot be verified`);
    }
    return config;
  }

  /**
   * Only the other nodes can show whether an unverified change is invented. Those that are down abstain.
   * @param {Block} block @param {Node} source
   * @returns {Promise<boolean>}
   */
  async #isDisputed(block, source) {
    const others = this.#nodes.filter((node) => node !== source);
    const majority = Math.floor(this.#nodes.length / 2) + 1;
    let [disputes, pending] = [0, others.length];
    if (pending < majority) return false;
    return new Promise((resolve, reject) => {
      const count = (/** @type {boolean} */ isDispute) => {
        [disputes, pending] = [disputes + Number(isDispute), pending - 1];
        if (disputes >= majority || disputes + pending < majority) resolve(disputes >= majority);
      };
      for (const node of others) this.#disputes(node, block).then(count, reject);
    });
  }

  /**
   * Whether the node has the channel, but not this block.
   * @param {Node} node @param {Block} block
   */
  async #disputes(node, block) {
    try {
      return !(await this.#header(node, block.number, true)).hash().equals(block.hash());
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      return error instanceof RefusedError && error.status === Status.NOT_FOUND && this.#reported.has(node);
    }
  }

  /** @param {Block} block @param {ChannelConfig | undefined} config @param {Configs} proven */
  #keep(block, config, proven) {
    if (config) proven.set(block.number, config);
    if (proven !== this.#proven) return;
    if (config) this.#configHashes.add(block.hash().toString('hex'));
    if (this.#recentHashes.push(block.hash().toString('hex')) > RECENT_MAX) this.#recentHashes.shift();
  }

  /**
   * The number of the config block under which `block` was signed.
   * @param {Block} block
   * @param {Node} source
   * @param {Configs} proven
   */
  async #signingConfig(block, source, proven) {
    if (block.number === 0) return undefined;
    const naming = block.lastConfig < block.number ? block : await this.#fetch(source, block.number - 1);
    const number = Math.min(naming.lastConfig, block.number - 1);
    await this.#rejectIfSuperseded(block, number, source, proven);
    return number;
  }

  /**
   * A later verified config applies, unless a restore has removed it from the chain of `block`.
   * @param {Block} block @param {number} named @param {Node} source @param {Configs} proven
   */
  async #rejectIfSuperseded(block, named, source, proven) {
    const saved = this.#saved ? [{ number: this.#saved.number, hash: this.#saved.hash() }] : [];
    const later = [...saved, ...proven.values()].filter(({ number }) => named < number && number < block.number);
    const [newest] = later.sort((a, b) => b.number - a.number);
    if (newest && !(await this.#isReplaced(newest, block, source))) throw outdated(block, newest.number);
  }

  /**
   * Whether the hash links from `block` lead to another block in the place of `known`.
   * @param {{ number: number, hash: Buffer }} known @param {Block} block @param {Node} source
   */
  async #isReplaced(known, block, source) {
    try {
      if ((await this.#header(source, known.number, false)).hash().equals(known.hash)) return false;
      for (let number = block.number - 1; number > known.number; number -= 1) {
        const previous = await this.#header(source, number, false);
        if (!previous.hash().equals(block.previousHash)) return false;
        block = previous;
      }
    } catch (error) {
      if (error instanceof RefusedError) return false;
      throw error;
    }
    return !block.previousHash.equals(known.hash);
  }

  /**
   * Verifies the configs up to block `number` of `source`, unless that block is known. Returns the last one.
   * @param {number} number @param {Node} source @param {Configs} proven
   * @returns {Promise<ChannelConfig>}
   */
  async #catchUp(number, source, proven) {
    const target = await this.#fetch(source, number);
    if (target.number !== number || !target.isConfig()) {
      throw new UntrustedError(`block ${number} is referenced as a config block but is not one`);
    }
    const known = knownConfig(target, proven);
    if (known) return known;
    if (number > 0) {
      // Keeps a faulty member from inventing one config after another.
      await this.#confirm(target, source).catch((error) => {
        if (!(error instanceof UnavailableError)) throw error;
      });
    }
    checkContent(target);
    if (number === 0) {
      await this.#accept(target, undefined, source, proven);
    } else if (!(await this.#isSaved(target, source, proven))) {
      await this.#inTurn(async () => {
        if (knownConfig(target, proven)) return;
        const next = await this.#accept(target, await this.#configBefore(number, source, proven), source, proven);
        this.#save(target, next, proven);
      });
    }
    return /** @type {ChannelConfig} */ (proven.get(number));
  }

  /**
   * Runs `work` after another call's verification of the history, unless that has stalled.
   * @param {() => Promise<void>} work
   */
  async #inTurn(work) {
    while (this.#turn) {
      await within(this.#turn, TURN_IDLE_MAX);
      if (performance.now() - this.progressAt >= TURN_IDLE_MAX) break;
    }
    const running = work();
    const turn = running.catch(() => {});
    this.#turn = turn;
    try {
      await running;
    } finally {
      if (this.#turn === turn) this.#turn = undefined;
    }
  }

  /**
   * Verifies the configs from the newest known one that `source` has. Returns the last before block `number`.
   * @param {number} number @param {Node} source @param {Configs} proven
   */
  async #configBefore(number, source, proven) {
    let [config, count] = [await this.#start(number, source, proven), 0];
    const fetch = this.#header.bind(undefined, source);
    for await (const block of new History(config.number + 1, number - 1, fetch, () => this.#searched())) {
      checkContent(block);
      const [{ size }, isDue] = [bftConsenters(block), (count += 1) % CONFIRMED_EVERY === 0];
      // The number of consenters decides how many nodes must confirm the next blocks. A link needs no request.
      const isKept = isDue || size !== config.consenters.size || (size && this.#isLinked(block));
      if (isKept) await this.#prove(block, config, source);
      else checkSignatures(block, config);
      config = await this.#nextConfig(block, config, source);
      if (isKept) this.#keep(block, config, proven);
      if (isDue) this.#save(block, config, proven);
      if (block.number > this.#furthest) [this.#furthest, this.progressAt] = [block.number, performance.now()];
    }
    return config;
  }

  /** @param {number} number @param {Node} source @param {Configs} proven */
  async #start(number, source, proven) {
    const known = proven.get([...proven.keys()].reduce((max, one) => (one < number && one > max ? one : max), 0));
    const saved = this.#saved?.number ?? 0;
    if ((known?.number ?? 0) < saved && saved < number) {
      if (await this.#isSaved(await this.#fetch(source, saved), source, proven)) {
        return /** @type {ChannelConfig} */ (proven.get(saved));
      }
    }
    // A restore or a forced recovery may have replaced a config.
    if (known?.number && (await this.#fetch(source, known.number)).hash().equals(known.hash)) return known;
    return proven.get(0) ?? this.#catchUp(0, source, proven);
  }

  #searched() {
    const now = performance.now();
    this.#searchUntil = Math.min(this.#searchUntil, now + SEARCH_TIME_MAX);
    if (now < this.#searchUntil) this.progressAt = now;
  }

  /**
   * Accepts the saved config without its history, if `block` has the same header.
   * @param {Block} block @param {Node} source @param {Configs} proven
   */
  async #isSaved(block, source, proven) {
    const saved = this.#saved;
    if (!block.number || saved?.number !== block.number) return false;
    const isUsable = saved.hash().equals(block.hash()) && this.#hasCurrentType(saved, proven);
    if (!isUsable || (saved === this.#unverified && (await this.#isDisputed(saved, source)))) {
      this.#saved = undefined;
      return false;
    }
    try {
      await this.#confirm(saved, source);
    } catch (error) {
      if (error instanceof UnavailableError) return false;
      throw error;
    }
    this.#keep(saved, new ChannelConfig(saved), proven);
    return block.isConfig();
  }

  /**
   * The file cannot record unverified groups.
   * @param {Block} block @param {ChannelConfig | undefined} config @param {Configs} proven
   */
  #save(block, config, proven) {
    if (!this.#file || !block.number || !config?.isFullyVerified) return;
    const [saved, claimed] = [this.#saved?.number ?? 0, this.#newestClaim()];
    const isOutdated = saved < block.number || (saved > claimed && claimed > 0);
    if (!isOutdated || !this.#hasCurrentType(block, proven)) return;
    this.#saved = block;
    try {
      this.#file.write(block, [], true);
    } catch {
      // A failure only causes more work for the next client.
    }
  }

  /** @param {Block} config @param {Configs} proven */
  #hasCurrentType(config, proven) {
    const isBft = bftConsenters(config).size > 0;
    return isBft === (proven === this.#proven);
  }

  #newestClaim() {
    return this.configClaims()[0]?.lastConfig ?? 0;
  }

  /**
   * The same consenters may sign for several channels, so a block needs a hash link or confirmations.
   * @param {Block} block
   * @param {Node} source
   */
  async #proveInChain(block, source) {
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

/** @param {Block} block @param {Configs} proven */
function knownConfig(block, proven) {
  const config = proven.get(block.number);
  return config?.hash.equals(block.hash()) ? config : undefined;
}

/** @param {Block} block @param {ChannelConfig} current @param {ChannelConfig | undefined} proven */
function checkCurrent(block, current, proven) {
  const expected = block.isConfig() ? block.number : current.number;
  if (block.lastConfig !== expected || !proven?.hash.equals(current.hash)) throw outdated(block, current.number);
}

/** @param {Block} block @param {number} current */
function outdated(block, current) {
  return new UntrustedError(
    `block ${block.number} is not signed under the current config, which is in block ${current}`,
  );
}

/** @param {Block} block */
function checkContent(block) {
  if (!block.hasItsData() || !block.isWellFormed()) {
    throw new UntrustedError(`block ${block.number} does not match the data hash in its header`);
  }
}

/** @param {Block} block @param {ChannelConfig} config */
function checkSignatures(block, config) {
  const isBft = config.consenters.size > 0;
  if (!config.hasSigned(block)) {
    const missing = isBft ? 'the signatures of a quorum' : 'signatures that satisfy BlockValidation';
    throw new UntrustedError(`block ${block.number} lacks ${missing}`);
  }
  if (isBft && block.channel() !== config.channel) {
    throw new UntrustedError(`block ${block.number} belongs to another channel`);
  }
}

exports.Trust = Trust;
