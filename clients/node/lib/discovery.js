'use strict';
// Keeps a client's orderers, TLS CAs and certificates current while it is in use.

const { ConfigFile, isOlder } = require('./config-file.js');
const { faultyMax } = require('./config.js');
const { Endpoints, Selection } = require('./endpoints.js');
const { within } = require('./gather.js');
const { isMalformed } = require('./messages.js');
const { CONNECT, Orderer, seek } = require('./orderer.js');

/** @typedef {import('./connection-file.js').Connection} Connection */
/** @typedef {import('./messages.js').Block} Block */
/** @typedef {(orderer: Orderer) => Promise<unknown>} Test Rejects if the orderer is unusable. */

/** Milliseconds between checks, and the longest delay that the first check adds to a call. */
const INTERVAL = 2_000;

/** Owns the connections. */
class Discovery {
  /** @type {Map<string, Orderer>} Removed orderers stay open, because calls to them may be in flight. */
  #known = new Map();
  /** @type {Orderer[]} Changes in place. */
  orderers = [];
  /** @type {Set<Orderer>} */
  #probing = new Set();
  /** @type {Map<string, string | undefined>} The organisation whose CAs are tried first for each address, if any. */
  #vouching = new Map();
  #selection;
  #config;
  /** @type {ConfigFile | undefined} */
  #configFile;
  /** @type {Block | undefined} The newest config that this client has verified. */
  #verified;
  #newerConfig;
  /** @type {Promise<void> | undefined} */
  #first;
  #due = -Infinity;
  isClosed = false;

  /**
   * `newerConfig` resolves to a verified config block after a number, if there is one.
   * @param {Connection} file
   * @param {(known: number) => Promise<Block | undefined>} newerConfig
   */
  constructor(file, newerConfig) {
    this.file = file;
    this.#selection = new Selection([...new Set(file.addresses)], file.ownNodes);
    this.#config = file.genesis && new Endpoints(file.genesis, file.addresses);
    this.#selection.observe(this.#config?.addresses ?? []);
    if (file.genesis && file.genesisPath) {
      this.#configFile = new ConfigFile(file.genesis, file.genesisPath, file.addresses);
    }
    this.#newerConfig = newerConfig;
    this.#chooseFirstCas();
    this.#apply();
  }

  /** With the wrong CAs, too few orderers confirm a config, and the client must read all blocks before it. */
  #chooseFirstCas() {
    const [{ addresses, tls }, genesis] = [this.file, this.#config];
    if (!genesis || !this.#configFile || !tls) return;
    try {
      this.#config = new Endpoints(this.#configFile.read().block, addresses);
      this.#vouching = this.#config.likelyIssuers(addresses, tls.ca, genesis);
    } catch (error) {
      if (!isMalformed(error)) throw error;
    }
  }

  close() {
    this.isClosed = true;
    for (const orderer of [...this.#known.values(), ...this.#probing]) orderer.close();
  }

  /** Starts a check in the background if one is due. */
  async poll() {
    if (performance.now() >= this.#due && !this.isClosed) {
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
    // Other orderers or CAs may lead to a newer config, which a short-lived client must save now.
    if (!this.#selection.isConfirmed && (this.#selection.used !== before || (await this.#tryOtherCas()))) {
      await this.#learn();
    }
    this.#tryOtherCas().catch(() => {});
  }

  /** An orderer may fail because it has a certificate from a new CA. Returns whether one responds again. */
  async #tryOtherCas() {
    const failing = this.orderers.filter(({ isSuspect }) => isSuspect).map(({ address }) => address);
    const addresses = failing.filter((address) => this.#alternatives(address, this.file).length > 1);
    // A ping needs no read access.
    if (!(await this.#responding(addresses, this.file, (orderer) => orderer.ping())).length) return false;
    this.#apply();
    return true;
  }

  async #learn() {
    if (!this.#configFile) return;
    const saved = this.#configFile.read();
    let isCurrent = false;
    try {
      const known = this.#verified ?? this.#configFile.genesis;
      const fetched = (await this.#newerConfig(known.number)) ?? known;
      new Endpoints(fetched, []); // rejects a malformed config
      isCurrent = !isOlder(fetched, saved.block);
      this.#verified = fetched;
    } catch {
      // The known config may lead to orderers that respond.
    }
    const newest = this.#verified && !isOlder(this.#verified, saved.block) ? this.#verified : saved.block;
    const config = new Endpoints(newest, this.file.addresses);
    this.#config = config;
    this.#selection.isConfirmed ||= isCurrent;
    this.#selection.observe([...saved.endpoints, ...config.addresses]);
    // A failure only postpones the saving until the next check.
    const saving = this.#saveIfConfirmed(this.#configFile, saved.block).catch(() => {});
    const candidates = this.#selection.candidates(config);
    const responding = await this.#responding(candidates, this.file);
    this.#selection.update(config, responding);
    this.#apply();
    const failed = isCurrent ? '' : candidates.filter((address) => !responding.includes(address)).join(', ');
    const unused = responding.find((address) => !this.#selection.used.includes(address));
    let error = failed && `; other endpoints of the channel have failed too: ${failed}`;
    if (error && unused && !config.hasMajority(responding)) {
      error +=
        `; ${unused} responds, but a majority of the endpoints does not; ` +
        `if it is still a member, run ordain config fetch --refresh --orderer ${unused}`;
    }
    for (const orderer of this.orderers) orderer.failoverError = error;
    await saving;
  }

  /**
   * One Raft orderer can sign a config that the channel does not have, and a lagging one reports an old config.
   * @param {ConfigFile} configFile @param {Block} saved
   */
  async #saveIfConfirmed(configFile, saved) {
    const config = this.#verified;
    if (!config || config.hash().equals(saved.hash()) || !this.#selection.listsAnEndpoint()) return;
    configFile.requireWritable();
    const old = new Endpoints(saved, this.file.addresses);
    const next = new Endpoints(config, this.file.addresses);
    // The new config must not choose its own witnesses, or their CAs.
    const { agreeing, disagreeing } = await this.#pollOrderers(old.withListed(this.file.addresses), old, config);
    if (!old.confirms(agreeing.length, disagreeing) || this.isClosed) return;
    const isRollback = isOlder(config, saved);
    if (!isRollback || next.hasMajority((await this.#pollOrderers(next.addresses, next, config)).agreeing)) {
      configFile.write(config, next.addresses, isRollback);
    }
  }

  /**
   * The orderers whose current config is `config`, and the number of those with another. Stops at a majority.
   * @param {string[]} addresses @param {Endpoints} cas @param {Block} config
   */
  async #pollOrderers(addresses, cas, config) {
    const ask = async (/** @type {string} */ address) => ({
      address,
      hash: await this.#currentConfigHash(address, cas),
    });
    const pending = new Map(addresses.map((address) => [address, ask(address)]));
    const agreeing = [];
    let disagreeing = 0;
    while (pending.size && 2 * agreeing.length <= addresses.length) {
      const { address, hash } = await Promise.race(pending.values());
      pending.delete(address);
      if (hash?.equals(config.hash())) agreeing.push(address);
      else if (hash) disagreeing += 1;
    }
    return { agreeing, disagreeing };
  }

  /**
   * Returns nothing unless the orderer is ordering the channel.
   * @param {string} address @param {Endpoints} cas
   */
  async #currentConfigHash(address, cas) {
    const { signer } = this.file;
    const request = async (/** @type {Orderer} */ orderer) => {
      const { lastConfig } = await orderer.block(seek(signer, undefined, undefined, false), CONNECT);
      return (await orderer.block(seek(signer, lastConfig, lastConfig, true, true), CONNECT)).hash();
    };
    const deadline = performance.now() + CONNECT;
    for (const { settings } of this.#alternatives(address, this.file, cas)) {
      if (this.isClosed || performance.now() >= deadline) break;
      const hash = await this.#request(address, settings, request).catch(() => undefined);
      if (hash) return hash;
    }
    return undefined;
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
    if (this.isClosed) return;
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
   * @param {string} address @param {Connection} file @param {Endpoints} [config]
   * @returns {{ id?: string, settings: Connection }[]}
   */
  #alternatives(address, file, config = this.#config) {
    const { tls } = file;
    if (!tls) return [{ settings: file }];
    const isListed = file.addresses.includes(address);
    /** @type {{ id?: string, cas: Buffer[] }[]} */
    let found = config?.cas(address) ?? [];
    const likeliest = isListed || this.#vouching.has(address) ? this.#vouching.get(address) : found[0]?.id;
    // The file's CAs may belong to another member. Without any CA, Node.js would use public ones.
    if (isListed || !config?.isBft || !found.length) {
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

  /** @param {string[]} addresses @param {Connection} file @param {Test} test */
  async #responding(
    addresses,
    file,
    test = (orderer) => orderer.block(seek(file.signer, undefined, undefined, true), CONNECT),
  ) {
    const results = await Promise.all(addresses.map((address) => this.#probe(address, file, test)));
    return addresses.filter((_, index) => results[index]);
  }

  /** @param {string} address @param {Connection} file @param {Test} test */
  async #probe(address, file, test) {
    const deadline = performance.now() + CONNECT;
    for (const { id, settings } of this.#alternatives(address, file)) {
      // Other CAs do not help if the orderer is silent.
      if (this.isClosed || performance.now() >= deadline) break;
      try {
        await this.#request(address, settings, test);
        this.#vouching.set(address, id);
        return true;
      } catch {
        // The next CAs may verify the orderer.
      }
    }
    return false;
  }

  /**
   * Uses a new connection.
   * @template Result
   * @param {string} address @param {Connection} file @param {(orderer: Orderer) => Promise<Result>} request
   */
  async #request(address, file, request) {
    const orderer = new Orderer(address, file);
    this.#probing.add(orderer);
    try {
      return await request(orderer);
    } finally {
      this.#probing.delete(orderer);
      orderer.close();
    }
  }
}

exports.Discovery = Discovery;
