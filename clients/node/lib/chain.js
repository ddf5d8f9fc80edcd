'use strict';
// Reads verified blocks from any orderer that has them.

const { setTimeout: sleep } = require('node:timers/promises');
const { ConfigFile } = require('./config-file.js');
const { faultyMax } = require('./config.js');
const { Deadline, PAUSE, logFailure } = require('./deadline.js');
const { Discovery } = require('./discovery.js');
const { ClientError, ClosedError, RefusedError, UnavailableError, UntrustedError } = require('./errors.js');
const { gather, suspectsLast } = require('./gather.js');
const { Block, Status, isMalformed } = require('./messages.js');
const { CONNECT, IdleError, SILENCE, seek } = require('./orderer.js');
const { Trust } = require('./trust.js');

/** @typedef {import('./orderer.js').Orderer} Orderer */
/**
 * @typedef {object} ReadOptions
 * @property {boolean} [mustExist] Whether the wait for the first block ends after `patience`.
 * @property {boolean} [untilPruned] Whether to end at a block that an orderer has pruned and no other delivers.
 * @property {AbortSignal} [signal] Cancels the stream, and prevents further attempts.
 */

// All times are in milliseconds.

/** Time until a stream of existing blocks is reopened. A stream that waits for new blocks lasts for SILENCE. */
const STREAM = 60_000;
/** Limit the blocks that are verified together. The block that reaches a limit is the last one. */
const [RUN_BLOCKS_MAX, RUN_BYTES_MAX] = [64, 1 << 20];
/** Number of blocks cached for submissions that search for their transaction. By default a block is at most 10 MB. */
const RECENT_MAX = 8;
const FOR_EVER = Number.MAX_SAFE_INTEGER;

/** The blocks of a channel. */
class Chain {
  /** @type {Map<Orderer, number>} */
  #avoidedUntil = new Map();
  /** @type {Map<Orderer, number>} The block at which an orderer's last stream has failed or timed out. */
  #undelivered = new Map();
  /** @type {Map<number, Promise<Block>>} */
  #recent = new Map();
  /** @type {Promise<{ orderer: Orderer, newest: Block }> | undefined} */
  #newest;
  #newestAt = -Infinity;

  /** @param {import('./connection-file.js').Connection} file */
  constructor(file) {
    this.discovery = new Discovery(file, (known) => this.#newerConfig(known));
    this.orderers = this.discovery.orderers;
    const { genesis, genesisPath } = file;
    this.trust = new Trust(
      this.orderers,
      genesis,
      (orderer, number) => orderer.block(seek(this.signer, number, number, true), SILENCE),
      (orderer, number, isOptional) => orderer.header(this.signer, number, isOptional),
      genesis && genesisPath ? new ConfigFile(genesis, genesisPath, [], 'signed') : undefined,
    );
  }

  /**
   * Starts the timeout of a call, which excludes the verification of a long config history.
   * @param {number} patience
   */
  deadline(patience) {
    return new Deadline(patience, () => this.trust.progressAt);
  }

  /** Signs with the newest certificate that the orderers accept. */
  get signer() {
    return this.discovery.file.signer;
  }

  /**
   * Returns a verified config block after block `known`. A single orderer cannot hide one.
   * @param {number} known
   * @returns {Promise<Block | undefined>}
   */
  async #newerConfig(known) {
    await this.#survey(true);
    for (const { node: orderer, lastConfig: number } of this.trust.configClaims()) {
      if (number <= known) break;
      try {
        const block = await orderer.block(seek(this.signer, number, number, true), SILENCE);
        await this.trust.check(block, orderer);
        if (block.number === number && block.isConfig()) return block;
      } catch (error) {
        ordererFault(error);
      }
    }
    return undefined;
  }

  /** Returns the most advanced orderer and its newest header, as of at most `ageMax` ago. */
  async newest(ageMax = 0) {
    await this.discovery.poll();
    const now = performance.now();
    // Callers that arrive during a survey share the next one.
    const previous = await this.#newest?.catch((error) => error);
    if (!this.#newest || now - this.#newestAt >= (previous instanceof UnavailableError ? 0 : ageMax)) {
      [this.#newestAt, this.#newest] = [performance.now(), this.#survey()];
    }
    return this.#newest;
  }

  /**
   * Yields the blocks from `number` on, until the client is closed.
   * @param {number} number
   * @param {number} patience
   * @param {ReadOptions} options
   * @returns {AsyncGenerator<Block, void>}
   */
  async *follow(number, patience, options) {
    try {
      yield* this.blocks(number, FOR_EVER, patience, options);
    } catch (error) {
      if (!(error instanceof ClosedError)) throw error;
    }
  }

  /**
   * Yields every block from `number` to below `until`, or throws. Waits for blocks that are missing.
   *
   * Only a block's header and data are verified, and not always its own signatures, so it must not be stored.
   * @param {number} number
   * @param {number} until
   * @param {number} patience
   * @param {ReadOptions} [options]
   * @returns {AsyncGenerator<Block, void>}
   */
  async *blocks(number, until, patience, { mustExist, untilPruned, signal } = {}) {
    /** @type {Block | undefined} */
    let previous;
    /** @type {import('./config.js').ChannelConfig | undefined} */
    let config;
    for (let heard = performance.now(), loggedAt = -Infinity; number < until;) {
      signal?.throwIfAborted();
      const { signer } = this;
      let isWaiting = false;
      try {
        const { orderer, newest, isOrdering } = await new Deadline(patience).wait(this.#chooseReader());
        if (mustExist && !previous && number > newest.number) {
          throw new UnavailableError(
            `the available orderers lack block ${number}: they lag, or the channel was restored`,
          );
        }
        if (number > newest.number + 1) {
          throw new UnavailableError(`block ${number} is not available yet: the newest block is ${newest.number}`);
        }
        if (number > newest.number && !isOrdering) {
          throw new UnavailableError(
            'no orderer is currently ordering the channel; all available blocks have been read',
          );
        }
        isWaiting = number > newest.number;
        const last = isWaiting ? FOR_EVER : Math.min(newest.number, until - 1);
        for await (const { run, source } of this.#deliver(orderer, number, last, signal)) {
          // Otherwise each block is checked, so that those before an invalid one are returned.
          const isVerified = previous && config && (await this.trust.verifiesRun(previous, run, source, config));
          await this.discovery.poll();
          for (const block of run) {
            if (!isVerified) await this.#check(previous, block, number, source, config);
            if (this.discovery.isClosed) throw new ClosedError();
            if (!config || block.isConfig()) config = this.trust.configOf(block);
            yield block;
            [previous, number, heard] = [block, number + 1, performance.now()];
            if (number === until) return;
          }
        }
      } catch (error) {
        if (untilPruned && error instanceof ClientError && isNotFound(error.cause)) return;
        if (error instanceof RefusedError && (await this.discovery.hasRenewed(signer))) continue;
        if (!(error instanceof UnavailableError) || (!isWaiting && performance.now() - heard >= patience)) throw error;
        if (!isWaiting && loggedAt < heard && !signal?.aborted) {
          loggedAt = performance.now();
          logFailure(error, patience);
        }
        if (error instanceof IdleError) heard = performance.now();
        else await sleep(PAUSE);
      }
    }
  }

  /**
   * Returns a verified block.
   * @param {number} number
   */
  block(number) {
    const block = this.#recent.get(number) ?? this.#readBlock(number);
    this.#recent.set(number, block);
    block.catch(() => this.#recent.delete(number));
    const [oldest] = this.#recent.keys();
    if (this.#recent.size > RECENT_MAX && oldest !== undefined) this.#recent.delete(oldest);
    return block;
  }

  /** @param {number} number */
  async #readBlock(number) {
    for await (const { run, source } of this.#deliver((await this.newest(PAUSE)).orderer, number, number)) {
      const block = /** @type {Block} */ (run[0]);
      await this.#check(undefined, block, number, source);
      return block;
    }
    throw new UnavailableError(`block ${number} was not delivered`);
  }

  /**
   * Yields runs with their sources. Other orderers are asked for a block that `preferred` does not deliver.
   * @param {Orderer} preferred
   * @param {number} first
   * @param {number} last
   * @param {AbortSignal} [signal]
   * @returns {AsyncGenerator<{ run: Block[], source: Orderer }, void>}
   */
  async *#deliver(preferred, first, last, signal) {
    /** @type {Map<Orderer, Error>} */
    const errors = new Map();
    const [waits, sources] = [last === FOR_EVER, new Set([preferred, ...suspectsLast(this.orderers)])];
    for (let source; (source = sources.values().find((orderer) => !errors.has(orderer)));) {
      const openedAt = first;
      try {
        if ((errors.size || source !== preferred) && this.#isAvoided(source)) {
          throw new UnavailableError(`${source.address} has delivered an invalid block`);
        }
        const request = seek(this.signer, first, last, !waits);
        const blocks = source.deliver(request, waits ? SILENCE : STREAM, { mayIdle: waits, signal });
        for await (const run of inRuns(blocks, waits ? 1 : last + 1 - first)) {
          this.#undelivered.delete(source);
          yield { run, source };
          first += run.length;
          errors.clear();
        }
        if (first > last) return;
        throw new UnavailableError(`${source.address} ended the stream before block ${first}`);
      } catch (error) {
        signal?.throwIfAborted();
        if (first > last) return; // only the final status is missing
        this.#undelivered.set(source, first);
        if (waits && error instanceof UnavailableError) throw error;
        // A stream's timeout includes the application's time, so it shows no fault. Other orderers come first, because
        // this one may be slow.
        if (first > openedAt && error instanceof UnavailableError) {
          sources.delete(source);
          sources.add(source);
        } else {
          errors.set(source, ordererFault(error));
        }
      }
    }
    const causes = [...errors.values()];
    const Kind = causes.every((error) => error instanceof RefusedError) ? RefusedError : UnavailableError;
    const [cause, reasons] = [causes.find(isNotFound), causes.map((error) => error.message).join('; ')];
    const message = `no orderer delivers block ${first}${cause ? ', which may be pruned' : ''}: ${reasons}`;
    throw new Kind(message, cause && { cause });
  }

  /**
   * Verifies the block that follows `previous`. After a fault, other orderers are tried. A fork is final.
   * @param {Block | undefined} previous
   * @param {Block} block
   * @param {number} number
   * @param {Orderer} source
   * @param {import('./config.js').ChannelConfig} [config] The config after `previous`.
   */
  async #check(previous, block, number, source, config) {
    const diverges = previous && !block.previousHash.equals(previous.hash());
    try {
      if (block.number !== number || (diverges && !this.#mayProveFork(block))) {
        throw new UntrustedError(`block ${number} does not continue the chain that was followed`);
      }
      await this.trust.check(block, source, config);
    } catch (error) {
      const { message } = ordererFault(error);
      this.#avoidedUntil.set(source, performance.now() + STREAM);
      if (this.orderers.every((orderer) => this.#isAvoided(orderer))) throw error;
      throw new UnavailableError(`${source.address}: ${message}`, { cause: error });
    }
    if (diverges) {
      throw new UntrustedError(
        `the channel has two histories (a fork): block ${number} from ${source.address} ` +
          'does not continue the chain that was followed',
      );
    }
  }

  /**
   * Orderers also sign the blocks of other channels, and a single BFT member must not stop a client.
   * @param {Block} block
   */
  #mayProveFork(block) {
    try {
      return !this.trust.isBft && block.channel() === this.signer.channel;
    } catch (error) {
      if (isMalformed(error)) return false;
      throw error;
    }
  }

  /** @param {Orderer} orderer */
  #isAvoided(orderer) {
    return performance.now() < (this.#avoidedUntil.get(orderer) ?? 0);
  }

  /** Returns an orderer, its newest block, and whether it is ordering the channel. Prefers one that is. */
  async #chooseReader() {
    try {
      return { ...(await this.newest()), isOrdering: true };
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error;
      return { ...(await this.#survey(true)), isOrdering: false };
    }
  }

  /** Returns the most advanced orderer and its newest header. `isBestEffort` allows orderers that may lag. */
  async #survey(isBestEffort = false) {
    const [request, listed] = [seek(this.signer, undefined, undefined, isBestEffort), this.orderers.length];
    const needed = Math.max(2 * faultyMax(listed) + 1, Math.ceil(listed / 2));
    const results = await gather(this.orderers, (orderer) => this.#tip(orderer, request).catch(ordererFault), {
      isEnough: (tips) =>
        Math.max(tips.filter((tip) => tip instanceof Block).length, tips.filter(denies).length) >= needed,
    });
    const found = this.orderers.flatMap((orderer) => {
      const newest = results.get(orderer);
      return newest instanceof Block ? [{ orderer, newest }] : [];
    });
    const errors = [...results.values()].filter((result) => result instanceof Error);
    if (errors.filter(denies).length >= needed && found.length <= faultyMax(listed)) throw errors.find(denies);
    // An orderer that forbids reading still counts as a member: all correct ones do so during a migration.
    const members = listed - errors.filter(isNotFound).length;
    const others = found.filter(({ orderer }) => !this.#isAvoided(orderer));
    const usable = (others.length ? others : found).sort((a, b) => b.newest.number - a.newest.number);
    // Faulty members may claim any height.
    const chosen = usable[this.trust.isBft ? Math.min(faultyMax(members), usable.length - 1) : 0];
    if (!chosen) throw errors.find((error) => error instanceof UnavailableError) ?? errors[0];
    await this.trust.learn(found, members);
    const sources = usable.filter(({ newest }) => newest.number >= chosen.newest.number).map(({ orderer }) => orderer);
    const reliable = sources.find((source) => (this.#undelivered.get(source) ?? FOR_EVER) > chosen.newest.number);
    return { orderer: reliable ?? chosen.orderer, newest: chosen.newest };
  }

  /** @param {Orderer} orderer @param {Buffer} request */
  async #tip(orderer, request) {
    const newest = await orderer.block(request, CONNECT);
    await this.trust.observe(orderer, newest);
    return newest;
  }
}

/**
 * Groups the first `existing` blocks, which arrive without a wait. A run ends with a config block.
 *
 * Runs start short, so that the first blocks are not delayed.
 * @param {AsyncIterable<Block>} blocks @param {number} existing
 * @returns {AsyncGenerator<Block[], void>}
 */
async function* inRuns(blocks, existing) {
  let [run, size, lengthMax] = [/** @type {Block[]} */ ([]), 0, 1];
  try {
    for await (const block of blocks) {
      [size, existing] = [size + block.size, existing - 1];
      const isFull = run.push(block) === lengthMax || size >= RUN_BYTES_MAX;
      if (!isFull && existing > 0 && block.lastConfig !== block.number) continue;
      yield run;
      [run, size, lengthMax] = [[], 0, Math.min(2 * lengthMax, RUN_BLOCKS_MAX)];
    }
  } catch (error) {
    if (run.length) yield run;
    throw error;
  }
  if (run.length) yield run;
}

/**
 * Returns an error that concerns one orderer, and throws any other.
 * @param {unknown} error
 * @returns {Error}
 */
function ordererFault(error) {
  if (error instanceof RefusedError || error instanceof UnavailableError || error instanceof UntrustedError)
    return error;
  throw error;
}

/** @param {unknown} result */
function denies(result) {
  return result instanceof RefusedError && !isNotFound(result);
}

/** @param {unknown} error */
function isNotFound(error) {
  return error instanceof RefusedError && error.status === Status.NOT_FOUND;
}

exports.Chain = Chain;
exports.STREAM = STREAM;
exports.isNotFound = isNotFound;
exports.ordererFault = ordererFault;
