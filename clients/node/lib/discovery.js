'use strict';
// Keeps a client's orderers, TLS CAs and certificates current while it is in use.

const { faultyMax } = require('./config.js');
const { Endpoints, Selection } = require('./endpoints.js');
const { within } = require('./gather.js');
const { CONNECT, Orderer, seek } = require('./orderer.js');

/** @typedef {import('./connection-file.js').Connection} Connection */

/** Milliseconds between checks, and the longest delay that the first check adds to a call. */
const INTERVAL = 2_000;

/** Owns the connections. */
class Discovery {
  /** @type {Map<string, Orderer>} Removed orderers stay open, because calls to them may be in flight. */
  #known;
  /** @type {Set<Orderer>} */
  #probing = new Set();
  /** @type {Map<string, string | undefined>} The organisation whose CAs have last verified each address, if any. */
  #vouching = new Map();
  #selection;
  #config;
  #newerConfig;
  /** @type {Promise<void> | undefined} */
  #first;
  #due = -Infinity;
  #isClosed = false;

  /**
   * `newerConfig` resolves to a verified config block after a number, if there is one.
   * @param {Connection} file
   * @param {(known: number) => Promise<import('./messages.js').Block | undefined>} newerConfig
   */
  constructor(file, newerConfig) {
    this.file = file;
    this.#selection = new Selection([...new Set(file.addresses)]);
    this.#known = new Map(this.#selection.used.map((address) => [address, new Orderer(address, file)]));
    /** Changes in place. */
    this.orderers = [...this.#known.values()];
    this.#config = file.genesis && new Endpoints(file.genesis, file.addresses);
    this.#newerConfig = newerConfig;
  }

  close() {
    this.#isClosed = true;
    for (const orderer of [...this.#known.values(), ...this.#probing]) orderer.close();
  }

  /** Starts a check in the background if one is due. */
  async poll() {
    if (performance.now() >= this.#due && !this.#isClosed) {
      this.#due = Infinity;
      // After an error, the client keeps its orderers until the next check.
      const check = this.#check()
        .catch(() => {})
        .finally(() => (this.#due = performance.now() + INTERVAL));
      this.#first ??= within(check, INTERVAL);
    }
    await this.#first;
  }

  /**
   * Whether the files have newer certificates than `refused`, which are in use now.
   * @param {import('./signer.js').Signer} refused
   */
  async hasRenewed(refused) {
    await this.#reload();
    return this.file.signer !== refused;
  }

  async #check() {
    await this.#reload();
    const before = this.#selection.used;
    await this.#learn();
    // The endpoints of the genesis block may include former members.
    if (!this.#selection.isConfirmed && this.#selection.used !== before) await this.#learn();
    this.#tryOtherCas().catch(() => {});
  }

  /** An orderer may fail because it has a certificate from a new CA. */
  async #tryOtherCas() {
    const failing = this.orderers.filter(({ isSuspect }) => isSuspect).map(({ address }) => address);
    const addresses = failing.filter((address) => this.#alternatives(address, this.file).length > 1);
    if ((await this.#responding(addresses, this.file)).length) this.#apply();
  }

  async #learn() {
    if (!this.#config) return;
    this.#selection.observe(this.#config);
    try {
      const block = await this.#newerConfig(this.#config.number);
      if (block) this.#config = new Endpoints(block, this.file.addresses);
      this.#selection.observe(this.#config);
      this.#selection.isConfirmed = true;
    } catch {
      // The known config may lead to orderers that respond.
    }
    this.#selection.update(this.#config, await this.#responding(this.#selection.candidates(this.#config), this.file));
    this.#apply();
  }

  /** Switches to changed files once more than f orderers accept them, since their CA may not be known yet. */
  async #reload() {
    const [{ used }, file] = [this.#selection, this.file.reload()];
    if (!file || file.contents === this.file.contents) return;
    if ((await this.#responding(used, file)).length <= faultyMax(used.length)) return;
    this.file = file;
    this.#apply();
  }

  #apply() {
    if (this.#isClosed) return;
    const orderers = this.#selection.used.map((address) => {
      const settings = this.#alternatives(address, this.file)[0]?.settings ?? this.file;
      const orderer = this.#known.get(address) ?? new Orderer(address, settings);
      orderer.use(settings);
      this.#known.set(address, orderer);
      return orderer;
    });
    this.orderers.splice(0, Infinity, ...orderers);
  }

  /**
   * The settings to try for an address, beginning with those that have last worked.
   *
   * Each has the CAs of one owner. In a common list, a CA with the name of another would hide that one.
   * @param {string} address @param {Connection} file
   * @returns {{ id?: string, settings: Connection }[]}
   */
  #alternatives(address, file) {
    const { tls } = file;
    if (!tls) return [{ settings: file }];
    const isListed = file.addresses.includes(address);
    /** @type {{ id?: string, cas: Buffer[] }[]} */
    let found = this.#config?.cas(address) ?? [];
    const likeliest = isListed || this.#vouching.has(address) ? this.#vouching.get(address) : found[0]?.id;
    // The file's CAs may belong to another member. Without any CA, Node.js would use public ones.
    if (isListed || !this.#config?.isBft || !found.length) {
      found = [{ cas: [tls.ca] }, ...found.filter(({ cas }) => !cas.every((ca) => tls.ca.includes(ca)))];
    }
    const serverName = isListed ? tls.serverName : undefined;
    return found
      .sort((a, b) => Number(b.id === likeliest) - Number(a.id === likeliest))
      .map(({ id, cas }) => ({
        id,
        settings: { ...file, tls: { ...tls, ca: Buffer.from(cas.join('\n')), serverName } },
      }));
  }

  /** @param {string[]} addresses @param {Connection} file */
  async #responding(addresses, file) {
    const results = await Promise.all(addresses.map((address) => this.#probe(address, file)));
    return addresses.filter((_, index) => results[index]);
  }

  /** @param {string} address @param {Connection} file */
  async #probe(address, file) {
    const deadline = performance.now() + CONNECT;
    for (const { id, settings } of this.#alternatives(address, file)) {
      // Other CAs do not help if the orderer is silent.
      if (this.#isClosed || performance.now() >= deadline) break;
      if (await this.#responds(address, settings).catch(() => false)) {
        this.#vouching.set(address, id);
        return true;
      }
    }
    return false;
  }

  /** @param {string} address @param {Connection} file */
  async #responds(address, file) {
    const orderer = new Orderer(address, file);
    this.#probing.add(orderer);
    try {
      await orderer.block(seek(file.signer, undefined, undefined, true), CONNECT);
      return true;
    } finally {
      this.#probing.delete(orderer);
      orderer.close();
    }
  }
}

module.exports = { Discovery };
