'use strict';
// Decides which orderers a client uses, and which CAs it trusts for each (docs/spec/clients.md).
//
// Responses count as votes. An organisation edits its endpoints and CAs alone, so only the consenters, on which the
// organisations have agreed, determine how many endpoints it gets.

const { faultyMax } = require('./config.js');
const { parseAddress } = require('./connection-file.js');
const { bftEntries, channelAddresses, ordererOrgs, raftEntries } = require('./messages.js');

/** @typedef {import('./messages.js').Message} Message */
/** @typedef {{ id: string, offered: string[], cas: Buffer[] }} Offer An orderer organisation's endpoints and CAs. */

/** Limits the work that one organisation can cause by editing its own endpoints. */
const ORG_ENDPOINTS_MAX = 32;

/** @param {string} address */
const key = (address) => address.toLowerCase().replace(/^localhost:/, '127.0.0.1:');

/** @param {Buffer} host @param {number} port */
const consenterKey = (host, port) =>
  key(host.includes(':') && !host.includes('[') ? `[${host}]:${port}` : `${host}:${port}`);

/** @param {string} address */
const hostOf = (address) => key(address).replace(/:\d+$/, '');

/**
 * Whether the address is in the list, in any spelling.
 * @param {string[]} addresses @param {string} address
 */
const includes = (addresses, address) => addresses.map(key).includes(key(address));

/**
 * Skips the texts that are not addresses.
 * @param {string[]} texts
 */
function validAddresses(texts) {
  return texts.flatMap((text) => {
    try {
      return [parseAddress(text)];
    } catch {
      return [];
    }
  });
}

/** @param {Message} addresses */
const parse = (addresses) => validAddresses(addresses.all(1).map(String)).slice(0, ORG_ENDPOINTS_MAX);

/**
 * Ignores line endings, and the text between the certificates.
 * @param {Buffer[]} pems
 */
function certificates(pems) {
  const bodies = pems.join('\n').match(/-----BEGIN CERTIFICATE-----[^-]*/g) ?? [];
  return new Set(bodies.map((body) => body.replace(/\s/g, '')));
}

/** The orderer endpoints of a verified config block. */
class Endpoints {
  /** @type {string[]} */
  addresses = [];
  /** @type {Map<string, string[]>} The MSP IDs of the organisations that get each address. They share its vote. */
  #owners = new Map();
  #cas;

  /** @param {import('./messages.js').Block} block @param {string[]} listed The addresses in the file. */
  constructor(block, listed) {
    const orgs = ordererOrgs(block).map(({ msp, endpoints }) => ({
      id: msp.bytes(1).toString(),
      offered: parse(endpoints),
      cas: [...msp.all(9), ...msp.all(10)],
    }));
    const [bft, raft] = [bftEntries(block), raftEntries(block)];
    this.#cas = new Map(orgs.filter(({ cas }) => cas.length).map(({ id, cas }) => [id, cas]));
    this.number = block.number;
    this.isBft = bft.length > 0;
    this.consenters = bft.length || raft.length;
    if (this.isBft) {
      this.#addOnePerConsenter(bft, orgs);
    } else {
      const known = [...listed.map(key), ...raft.map((one) => consenterKey(one.bytes(1), one.uint32(2)))];
      this.#addShares(known, orgs, parse(channelAddresses(block)));
    }
  }

  /**
   * Takes the `known` nodes. Raft consenters name no organisation, so other endpoints only fill an equal share.
   * @param {string[]} known
   * @param {Offer[]} orgs
   * @param {string[]} channelWide
   */
  #addShares(known, orgs, channelWide) {
    const share = Math.ceil(Math.max(this.consenters, 1) / orgs.length);
    for (const { id, offered } of orgs) {
      const nodes = offered.filter((one) => known.includes(key(one)));
      const ranked = [...nodes, ...offered.filter((one) => !nodes.includes(one))];
      for (const address of ranked.slice(0, Math.max(share, nodes.length))) this.#add(address, [id]);
    }
    if (orgs.length && orgs.every((org) => org.offered.length)) return;
    for (const address of channelWide) this.#add(address, []);
  }

  /**
   * Prefers a consenter's own address, and then its host, since it may have a separate cluster listener.
   *
   * The result for one organisation never depends on the endpoints of another, which could otherwise displace it.
   * @param {Message[]} consenters
   * @param {Offer[]} orgs
   */
  #addOnePerConsenter(consenters, orgs) {
    const nodes = consenters.map((one) => ({ id: `${one.bytes(4)}`, own: consenterKey(one.bytes(2), one.uint32(3)) }));
    const waiting = new Set(nodes);
    for (const part of [key, hostOf, () => '']) {
      for (const node of waiting) {
        const foreign = nodes.filter(({ id, own }) => id !== node.id && own !== node.own).map(({ own }) => own);
        const isFree = (/** @type {string} */ address) =>
          !foreign.includes(key(address)) && !this.#owners.get(key(address))?.includes(node.id);
        const offered = orgs.flatMap((org) => (org.id === node.id ? org.offered : []));
        const address = offered.find((one) => isFree(one) && part(one) === part(node.own));
        if (address && waiting.delete(node)) this.#add(address, [node.id]);
      }
    }
  }

  /**
   * Whether the addresses lead to most nodes. Raft nodes may share the address of a load balancer.
   * @param {string[]} addresses
   */
  hasMajority(addresses) {
    const nodes = this.isBft ? this.consenters : Math.min(this.consenters, this.addresses.length);
    return 2 * new Set(addresses.filter((address) => this.has(address)).map(key)).size > nodes;
  }

  /**
   * Whether these responses of the config's nodes confirm another config. On BFT, objections that may all come from
   * faulty members do not count, because the correct members may have moved or replaced their CAs.
   * @param {number} agreeing @param {number} disagreeing
   */
  confirms(agreeing, disagreeing) {
    const mayBeFaulty = this.isBft && disagreeing <= faultyMax(this.consenters);
    return agreeing > (mayBeFaulty ? 0 : disagreeing);
  }

  /** @param {string} address @param {string[]} owners */
  #add(address, owners) {
    if (!this.has(address)) this.addresses.push(address);
    this.#owners.set(key(address), [...(this.#owners.get(key(address)) ?? []), ...owners]);
  }

  /**
   * The listed addresses and the endpoints, each node once.
   * @param {string[]} listed
   */
  withListed(listed) {
    return [...new Map([...this.addresses, ...listed].map((address) => [key(address), address])).values()];
  }

  /** @param {string} address */
  has(address) {
    return this.#owners.has(key(address));
  }

  /**
   * The PEM certificates of each organisation that may vouch for an address, its owners first.
   * @param {string} address
   */
  cas(address) {
    // On BFT, no organisation may vouch for another's node.
    const ids = new Set([...(this.#owners.get(key(address)) ?? []), ...(this.isBft ? [] : this.#cas.keys())]);
    return [...ids].map((id) => ({ id, cas: this.#cas.get(id) ?? [] })).filter(({ cas }) => cas.length);
  }

  /**
   * The owner's MSP ID for each listed address at which the owner's CAs come before the file's CAs.
   *
   * A refreshed file lists the nodes of all organisations, but has the CA of only one. A CA that neither config has
   * may be newer than both, or belong to a proxy, so it comes first.
   * @param {string[]} listed @param {Buffer} fileCas @param {Endpoints} genesis
   * @returns {Map<string, string | undefined>}
   */
  likelyIssuers(listed, fileCas, genesis) {
    const known = [...this.#cas.values(), ...genesis.#cas.values()].flat();
    if (!certificates([fileCas]).isSubsetOf(certificates(known))) return new Map();
    const owners = (/** @type {string} */ address) => [...new Set(this.#owners.get(key(address)))];
    return new Map(listed.filter((one) => owners(one).length === 1).map((one) => [one, owners(one)[0]]));
  }
}

/** The addresses that a client uses. */
class Selection {
  /** Whether the orderers have ever reported their config. */
  isConfirmed = false;
  #listed;
  /** The listed addresses in use that no config has had, such as those of proxies and followers. */
  #private;
  #ownNodes;

  /**
   * @param {string[]} listed
   * @param {string[]} [ownNodes]
   */
  constructor(listed, ownNodes = []) {
    this.used = this.#listed = this.#private = listed;
    this.#ownNodes = ownNodes;
  }

  /**
   * Records that these addresses are or were endpoints.
   * @param {string[]} endpoints
   */
  observe(endpoints) {
    const keys = new Set(endpoints.map(key));
    this.#private = this.#private.filter((address) => !keys.has(key(address)));
  }

  listsAnEndpoint() {
    return this.#private.length < this.#listed.length;
  }

  /**
   * A file with only private addresses describes another route. A file with any may be newer than block 0, unless
   * they are own nodes, which are listed before they are added.
   * @param {Endpoints} config
   */
  #follows(config) {
    const areOwnNodes = this.#private.every((address) => this.#ownNodes.includes(address));
    return !this.#private.length || (this.listsAnEndpoint() && (areOwnNodes || config.number > 0));
  }

  /** @param {Endpoints} config */
  #remaining(config) {
    return this.used.filter((address) => config.has(address) || this.#private.includes(address));
  }

  /**
   * The addresses to probe before an update.
   * @param {Endpoints} config
   */
  candidates(config) {
    const remaining = this.#remaining(config);
    const candidates = config.addresses.filter((one) => this.#follows(config) && !includes(this.used, one));
    // A file with an address for every BFT consenter stays in use while its proxies respond.
    if (config.isBft && candidates.length && remaining.length === config.consenters) candidates.push(...this.#private);
    // Former nodes may be the reason why too few orderers report a config. Dropping them needs a majority too.
    if (!this.isConfirmed && remaining.length < this.used.length) {
      candidates.push(...remaining.filter((address) => config.has(address)));
    }
    return candidates;
  }

  /**
   * Adds the endpoints that respond and drops the removed ones, if that leaves a majority of the nodes.
   * @param {Endpoints} config
   * @param {string[]} responding
   */
  update(config, responding) {
    let used = this.#remaining(config);
    const added = responding.filter((address) => !config.has(address) || !used.includes(address));
    if (added.length && added.every((address) => config.has(address))) {
      // A private address may lead to a BFT member, which would then have two votes.
      used = [...used.filter((address) => !config.isBft || config.has(address)), ...added];
    }
    // Otherwise a former member in the genesis block could be the only orderer that responds.
    const witnesses = this.isConfirmed ? used : responding;
    if (!this.#follows(config) || !config.hasMajority(witnesses)) return;
    this.used = used;
    this.#private = this.#private.filter((address) => used.includes(address));
  }
}

exports.Endpoints = Endpoints;
exports.Selection = Selection;
exports.includes = includes;
exports.validAddresses = validAddresses;
