'use strict';
// Finds earlier copies that a stream's window lacks (docs/spec/clients.md, "Repeated transactions").

const { RECORD, Repeats, WINDOW, areIn, readKeys } = require('./repeats.js');

/** @typedef {import('./messages.js').Block} Block */
/** @typedef {import('./repeats.js').Keys} Keys */
/** @typedef {import('./transaction.js').Transaction} Transaction */
/**
 * Returns the blocks from `first` to below `end`, with their transactions. Ends early at a pruned block.
 * @typedef {(first: number, end: number) => AsyncIterable<{ block: Block, found: Iterable<Transaction> }>} Read
 */
/**
 * The result of a search.
 * - `copy`: An earlier block has a copy.
 * - `no copy`: No block from the stated height to the window has one.
 * - `unknown`: The transaction states no height, or the search has reached its limit or a pruned block.
 * @typedef {'copy' | 'no copy' | 'unknown'} Finding
 */

/** Bounds the time of a search, and of rebuilding a window of large transactions. */
const READ_BYTES_MAX = 1 << 30;
/** A search counts a smaller entry as this size, so that it ends after 262,144 entries. */
const ENTRY_BYTES_MIN = 4 << 10;
/** A search first forgets the searched blocks if they exceed this size. */
const KEPT_BYTES_MAX = 2 * READ_BYTES_MAX;
/** Blocks per request of a rebuild. Each verifies its config history, and the last may read too many. */
const [STEP_MIN, STEP_MAX] = [256, 1024];

/** Reads the blocks before a window, and keeps the results for further transactions. */
class Earlier {
  /** @type {Promise<Buffer> | undefined} */
  #rebuilt;
  /** @type {Promise<unknown>} The last search. Searches take turns. */
  #turn = Promise.resolve();
  /** @type {Set<string>} */
  #keys = new Set();
  #size = 0;
  /**
   * For each searched block, the end and the size of some consecutive searched blocks that start with it.
   * @type {Map<number, { end: number, size: number }>}
   */
  #spans = new Map();

  /** @param {Read} read */
  constructor(read) {
    this.read = read;
  }

  /**
   * Looks for a copy in the blocks from `height` to below `end`, which must never decrease.
   * @param {Keys} keys @param {number} height @param {number} end
   */
  search(keys, height, end) {
    const finding = this.#turn.then(() => this.#search(keys, height, end));
    this.#turn = finding.catch(() => {});
    return finding;
  }

  /** @param {Keys} keys @param {number} height @param {number} end @returns {Promise<Finding>} */
  async #search(keys, height, end) {
    if (this.#size > KEPT_BYTES_MAX) [this.#keys, this.#size, this.#spans] = [new Set(), 0, new Map()];
    let finding = this.#finding(keys, height, end);
    if (finding) return finding;
    for await (const { block, found } of this.read(this.#span(height).end, end)) {
      for (const transaction of found) this.#keys.add(readKeys(transaction, block).own);
      const size = block.entries.reduce((sum, entry) => sum + Math.max(entry.length, ENTRY_BYTES_MIN), 0);
      this.#size += size;
      if (!this.#spans.has(block.number)) this.#spans.set(block.number, { end: block.number + 1, size });
      if ((finding = this.#finding(keys, height, end))) return finding;
    }
    return 'unknown';
  }

  /** @param {Keys} keys @param {number} height @param {number} end @returns {Finding | undefined} */
  #finding(keys, height, end) {
    if (areIn(keys, this.#keys)) return 'copy';
    const searched = this.#span(height);
    if (searched.end >= end) return 'no copy';
    return searched.size >= READ_BYTES_MAX ? 'unknown' : undefined;
  }

  /**
   * Returns the end and the size of all consecutive searched blocks from `first`, and joins their spans.
   * @param {number} first
   */
  #span(first) {
    const starts = [];
    let [end, size] = [first, 0];
    for (let span; (span = this.#spans.get(end));) {
      starts.push({ start: end, before: size });
      [end, size] = [span.end, size + span.size];
    }
    for (const { start, before } of starts) this.#spans.set(start, { end, size: size - before });
    return { end, size };
  }

  /** Returns the window before block `end`, which must never change. @param {number} end */
  async records(end) {
    try {
      return await (this.#rebuilt ??= Earlier.rebuild(end, this.read));
    } catch (error) {
      this.#rebuilt = undefined;
      throw error;
    }
  }

  /**
   * Returns the records before block `end`, from the newest blocks as far as they are not pruned.
   * @param {number} end
   * @param {Read} read
   */
  static async rebuild(end, read) {
    let [records, size, step, stepMax] = [Buffer.alloc(0), 0, STEP_MIN, STEP_MAX];
    while ((step = Math.min(step, stepMax, end - 1)) > 0 && records.length < WINDOW && size < READ_BYTES_MAX) {
      const part = new Repeats();
      let count = 0;
      for await (const { block, found } of read(end - step, end)) {
        [count, size] = [count + 1, block.entries.reduce((sum, entry) => sum + entry.length, size)];
        for (const transaction of found) part.add(readKeys(transaction, block), transaction.position);
      }
      if (count === step) [records, end, step] = [Buffer.concat([part.records, records]), end - step, 2 * step];
      else stepMax = Math.floor(step / 2);
    }
    return records;
  }
}

/** Decides which transactions of one stream are repeats. */
class Filter {
  #start;
  #earlier;
  #count = 0;
  /** The window has all transactions from this block on. */
  #coveredFrom;
  /** The value of `#coveredFrom` after half a window. */
  #coveredNext;

  /** @param {Repeats} window @param {number} start @param {Earlier} earlier */
  constructor(window, start, earlier) {
    this.window = window;
    this.#start = this.#coveredFrom = this.#coveredNext = start;
    this.#earlier = earlier;
  }

  /**
   * Takes each transaction from the start of the stream's first block, even if an earlier stream returned it.
   * @param {Transaction} transaction @param {Block} block @param {boolean} isProcessed
   */
  async isNew(transaction, block, isProcessed) {
    const keys = readKeys(transaction, block);
    const isRepeat = this.window.has(keys) || (!isProcessed && (await this.#hasEarlierCopy(keys, block.number)));
    if (!isRepeat) this.window.add(keys, transaction.position);
    if (++this.#count % (WINDOW / RECORD / 2) === 0) this.#advance(block.number);
    return !isRepeat && !isProcessed;
  }

  /** @param {Keys} keys @param {number} block */
  async #hasEarlierCopy(keys, block) {
    const end = Math.min(this.#coveredFrom, block);
    /** @type {Finding} */
    let finding = 'unknown';
    if (keys.height) finding = keys.height < end ? await this.#earlier.search(keys, keys.height, end) : 'no copy';
    if (finding === 'unknown' && !this.window.isComplete) {
      this.window.complete(await this.#earlier.records(this.#start));
      return this.window.has(keys);
    }
    return finding === 'copy';
  }

  /** @param {number} block */
  #advance(block) {
    if (this.#coveredFrom === this.#start && this.#coveredNext !== this.#start) {
      // Searches can now include this stream's blocks, which are not earlier for another stream.
      this.#earlier = new Earlier(this.#earlier.read);
    }
    [this.#coveredFrom, this.#coveredNext] = [this.#coveredNext, block + 1];
  }
}

/** Lets a stream continue after an earlier one without reading the same blocks again. */
class Filters {
  /** @type {Repeats} The most recent complete window. */
  #window = new Repeats();
  /** @type {{ hash: Buffer, records: Buffer } | undefined} The last whole block in that window, and its records then. */
  #last;
  /** Outlasts its stream. Otherwise, a program that follows with a timeout might never finish the reading. */
  #earlier;
  /** @type {Buffer | undefined} The hash of the block that `#earlier` precedes. */
  #earlierEnd;

  /** @param {Read} read */
  constructor(read) {
    this.#earlier = new Earlier(read);
  }

  /**
   * Returns the filter of a stream that starts with block `first`, or after a position in it.
   * @param {Block} first @param {string | undefined} position @param {Buffer | undefined} saved
   */
  open(first, position, saved) {
    let window;
    if (position) window = (saved && Repeats.at(position, saved)) ?? Repeats.at(position, this.#window.records);
    else if (this.#last?.hash.equals(first.previousHash)) window = new Repeats(this.#last.records);
    if (!this.#earlierEnd?.equals(first.hash())) {
      [this.#earlierEnd, this.#earlier] = [first.hash(), new Earlier(this.#earlier.read)];
    }
    return new Filter(window ?? new Repeats(undefined, first.number <= 1), first.number, this.#earlier);
  }

  /**
   * Records a stream's window.
   * @param {Repeats} window @param {Block} [last] The block that the stream has just finished.
   */
  share(window, last) {
    if (!window.isComplete) return;
    this.#window = window;
    if (last) this.#last = { hash: last.hash(), records: window.records };
  }
}

exports.Earlier = Earlier;
exports.Filters = Filters;
