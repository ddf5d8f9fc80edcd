'use strict';
// Finds and fetches the config blocks in a range, with many requests per round trip.
//
// Every block names the last config block up to itself, so one header clears a part of the range. Following these
// pointers from the end takes one round trip for each config. Headers at guessed positions therefore split the range
// into gaps, whose pointers are followed concurrently. A guess may fail, because a node that prunes keeps only the
// config blocks and their predecessors.

const { ClientError, UnavailableError, UntrustedError } = require('./errors.js');

/** @typedef {import('./messages.js').Block} Block */
/** @typedef {{ first: number, last: number }} Gap A range that may contain unknown config blocks. */

/** The most requests in flight. */
const REQUESTS_MAX = 32;
/** Limits the memory for the block numbers that a faulty node can invent. */
const CONFIGS_MAX = 1 << 19;
/** Milliseconds for which a search counts as progress without a verified block. */
const SEARCH_TIME_MAX = 180_000;
/** The inverse of the golden ratio. Its multiples are spread evenly. */
const SPREAD = 0.6180339887498949;

/** The unverified config blocks from `first` to `last`, in ascending order. */
class History {
  #fetch;
  #onSearch;
  /** @type {Gap[]} In ascending order. */
  #gaps;
  /** @type {number[]} */
  #wanted = [];
  #found = 0;
  #guesses = 0;
  #width = REQUESTS_MAX;

  /**
   * @param {number} first @param {number} last
   * @param {(number: number, isOptional: boolean) => Promise<Block>} fetch Resolves to a header, or to a whole config
   *   block. An optional response has a size limit.
   * @param {() => void} onSearch Is called after each round trip of the search.
   */
  constructor(first, last, fetch, onSearch) {
    // Beyond this limit, subtracting 1 would not shrink a gap.
    if (!Number.isSafeInteger(last)) throw new RangeError(`block number ${last} is too large`);
    this.#fetch = fetch;
    this.#onSearch = onSearch;
    this.#gaps = first <= last ? [{ first, last }] : [];
  }

  /** @returns {AsyncGenerator<Block, void>} */
  async *[Symbol.asyncIterator]() {
    while (this.#gaps.length || this.#wanted.length) {
      const ready = this.#wanted.slice(0, this.#width).filter((number) => number < (this.#gaps[0]?.first ?? Infinity));
      if (this.#gaps.length && ready.length < this.#width) {
        await this.#search();
        continue;
      }
      for (const block of await this.#request(ready)) {
        if (!block) break;
        if (!block.isConfig()) {
          throw new UntrustedError(`block ${block.number} is referenced as a config block but is not one`);
        }
        this.#wanted.shift();
        yield block;
      }
    }
  }

  /** Narrows the first gaps, so that the verification can expose a faulty node early. */
  async #search() {
    const gaps = this.#gaps.slice(0, Math.ceil(this.#width / 2));
    const numbers = new Set(gaps.map(({ last }) => last));
    const wide = gaps.filter(({ first, last }) => first < last);
    // A short history gets few guesses, or none.
    const count = Math.min(this.#width - gaps.length, Math.floor(this.#found / 2));
    for (let index = 0; index < count; index += 1) {
      const gap = wide[index % wide.length];
      if (gap) numbers.add(gap.last - this.#distance(gap.last - gap.first));
    }
    for (const block of await this.#request([...numbers])) {
      if (block) this.#narrow(block.number, Math.min(block.lastConfig, block.number));
    }
    if (this.#wanted.length > CONFIGS_MAX) {
      throw new UntrustedError(`the orderer reports more than ${CONFIGS_MAX} config blocks`);
    }
    this.#onSearch();
  }

  /**
   * A number from 1 to `limit`. Every second one is scaled down, because updates often come in bursts.
   * @param {number} limit
   */
  #distance(limit) {
    this.#guesses += 1;
    const spread = (2 * this.#guesses * SPREAD) % 2;
    return Math.min(1 + Math.floor(spread >= 1 ? limit ** (spread - 1) - 1 : limit * spread), limit);
  }

  /**
   * Records that block `number` names `config` as its last config block. Any claim shrinks a gap.
   * @param {number} number @param {number} config
   */
  #narrow(number, config) {
    const index = this.#gaps.findIndex(({ last }) => number <= last);
    const gap = this.#gaps[index];
    if (!gap || number < gap.first) return;
    const parts = [
      { ...gap, last: config - 1 },
      { ...gap, first: number + 1 },
    ];
    this.#gaps.splice(index, 1, ...parts.filter(({ first, last }) => first <= last));
    if (config < gap.first) return;
    this.#found += 1;
    const later = this.#wanted.findIndex((wanted) => wanted > config);
    this.#wanted.splice(later < 0 ? this.#wanted.length : later, 0, config);
  }

  /**
   * Only the first block is required.
   * @param {number[]} numbers
   */
  async #request(numbers) {
    let isOverloaded = false;
    const requests = numbers.map((number, index) =>
      this.#block(number, index > 0).catch((error) => {
        if (index === 0 || !(error instanceof ClientError)) throw error;
        isOverloaded ||= error instanceof UnavailableError;
        return undefined;
      }),
    );
    const blocks = await Promise.all(requests);
    if (isOverloaded) this.#width = Math.ceil(this.#width / 2);
    return blocks;
  }

  /** @param {number} number @param {boolean} isOptional */
  async #block(number, isOptional) {
    const block = await this.#fetch(number, isOptional);
    if (block.number !== number) throw new UntrustedError(`received block ${block.number} instead of block ${number}`);
    return block;
  }
}

exports.History = History;
exports.SEARCH_TIME_MAX = SEARCH_TIME_MAX;
