'use strict';
// Decides which orderers a client uses, and which CAs it trusts for each (docs/applications.md).

const { parseAddress } = require('./connection-file.js');
const { bftEntries, channelAddresses, ordererOrgs } = require('./messages.js');

/** @typedef {import('./messages.js').Message} Message */

/** Limits the connections that one organisation can cause by editing its own endpoints. */
const ORG_ENDPOINTS_MAX = 32;

/** @param {string} address */
const key = (address) => address.toLowerCase().replace(/^localhost:/, '127.0.0.1:');

/** @param {Message} addresses */
function parse(addresses) {
  const valid = addresses.all(1).flatMap((text) => {
    try {
      return [parseAddress(text.toString())];
    } catch {
      return [];
    }
  });
  return valid.slice(0, ORG_ENDPOINTS_MAX);
}

/** The orderer endpoints of a verified config block. */
class Endpoints {
  /** @type {string[]} */
  addresses = [];
  /** @type {Map<string, Buffer[]>} */
  #cas = new Map();
  /** @type {Buffer[]} Empty on BFT, where no organisation may vouch for another's node. */
  #sharedCas = [];

  /** @param {import('./messages.js').Block} block */
  constructor(block) {
    const orgs = ordererOrgs(block).map(({ msp, endpoints }) => ({
      id: msp.bytes(1),
      offered: parse(endpoints),
      cas: [...msp.all(9), ...msp.all(10)],
    }));
    const consenters = bftEntries(block);
    this.number = block.number;
    this.consenters = consenters.length;
    if (consenters.length) {
      this.#addConsenters(new Set(consenters), orgs);
      return;
    }
    this.#sharedCas = orgs.flatMap((org) => org.cas);
    const offered = orgs.flatMap((org) => org.offered);
    for (const address of offered.length ? offered : parse(channelAddresses(block)))
      this.#add(address, this.#sharedCas);
  }

  /**
   * Takes one endpoint for each consenter, because responses count as votes.
   * @param {Set<Message>} consenters
   * @param {{ id: Buffer, offered: string[], cas: Buffer[] }[]} orgs
   */
  #addConsenters(consenters, orgs) {
    // Prefers the consenter's own address, and then its host.
    for (const parts of [2, 1, 0]) {
      for (const consenter of consenters) {
        const prefix = [`${consenter.bytes(2)}:`, `${consenter.uint32(3)}/`].slice(0, parts).join('');
        const own = orgs.filter((org) => org.id.equals(consenter.bytes(4)));
        if (
          own.some(({ offered, cas }) => offered.some((one) => `${one}/`.startsWith(prefix) && this.#add(one, cas)))
        ) {
          consenters.delete(consenter);
        }
      }
    }
  }

  /** @param {string} address @param {Buffer[]} cas */
  #add(address, cas) {
    if (this.has(address)) return false;
    this.addresses.push(address);
    this.#cas.set(key(address), cas);
    return true;
  }

  /** @param {string} address */
  has(address) {
    return this.#cas.has(key(address));
  }

  /**
   * The PEM certificates that the config trusts for an address.
   * @param {string} address
   */
  cas(address) {
    return this.#cas.get(key(address)) ?? this.#sharedCas;
  }
}

/** The addresses that a client uses. */
class Selection {
  #listed;
  /** The listed addresses that no config has had, such as those of proxies and followers. */
  #private;

  /** @param {string[]} listed */
  constructor(listed) {
    this.used = this.#listed = this.#private = listed;
  }

  /** @param {Endpoints} config */
  observe(config) {
    this.#private = this.#private.filter((address) => !config.has(address));
  }

  /**
   * A file with only private addresses describes another route. A file with any may be newer than block 0.
   * @param {Endpoints} config
   */
  #follows(config) {
    return !this.#private.length || (this.#private.length < this.#listed.length && config.number > 0);
  }

  /**
   * The addresses to probe before an update.
   * @param {Endpoints} config
   */
  candidates(config) {
    const unused = config.addresses.filter((one) => this.#follows(config) && !this.used.map(key).includes(key(one)));
    return config.consenters && unused.length ? [...unused, ...this.#private] : unused;
  }

  /**
   * Adds the endpoints that respond and drops the removed ones, if that leaves a majority of the nodes.
   * @param {Endpoints} config
   * @param {string[]} responding
   */
  update(config, responding) {
    if (responding.some((address) => !config.has(address))) {
      // A private address may lead to a BFT member, which would then have two votes.
      this.used = this.#listed;
      return;
    }
    const kept = config.consenters && responding.length ? [] : this.#private;
    const used = [...this.used.filter((address) => config.has(address) || kept.includes(address)), ...responding];
    const members = used.filter((address) => config.has(address)).length;
    if (this.#follows(config) && 2 * members > Math.max(config.addresses.length, config.consenters)) this.used = used;
  }
}

module.exports = { Endpoints, Selection };
