'use strict';
// The organisations of a channel config, and the validity of their identities (docs/spec/rules.md §10).

const { Certificate } = require('./certificate.js');
const { Message, isMalformed } = require('./messages.js');

const [GROUPS, VALUES, POLICIES] = [2, 3, 4];
const [MEMBER, ADMIN, CLIENT, PEER, ORDERER] = [0, 1, 2, 3, 4];
/** The field of `msp.FabricNodeOUs` for each role. */
const UNIT_FIELDS = new Map([
  [CLIENT, 2],
  [PEER, 3],
  [ADMIN, 4],
  [ORDERER, 5],
]);
const EMPTY = new Message(Buffer.alloc(0));
/** How many identities of one config are cached. */
const IDENTITIES_MAX = 1024;
/** Larger identities are validated each time. */
const CACHED_BYTES_MAX = 16 << 10;

/** @type {WeakMap<Message, Map<string, Message>[]>} */
const knownChildren = new WeakMap();

/**
 * The values of a repeated field of a message type.
 * @param {Message} message @param {number} field
 */
function messages(message, field) {
  return message.all(field).map((content) => new Message(content));
}

/**
 * The groups, values or policies of a config group, by name. Each call returns the same objects.
 * @param {Message} group @param {number} kind
 */
function children(group, kind) {
  const known = knownChildren.get(group) ?? [];
  knownChildren.set(group, known);
  return (known[kind] ??= new Map(messages(group, kind).map((one) => [one.bytes(1).toString(), one.embedded(2)])));
}

/**
 * One of the `children`; empty if it is missing.
 * @param {Message} group @param {number} kind @param {string} name
 */
function child(group, kind, name) {
  return children(group, kind).get(name) ?? EMPTY;
}

/**
 * Whether the config group belongs to one organisation.
 * @param {Message} group
 */
function isOrganisation(group) {
  return children(group, VALUES).has('MSP');
}

/**
 * The group itself if it is an organisation's, or else those below it.
 * @param {Message} group
 * @returns {Message[]}
 */
function organisationGroups(group) {
  return isOrganisation(group) ? [group] : [...children(group, GROUPS).values()].flatMap(organisationGroups);
}

/** Empty unless the group is an organisation's. @param {Message} group */
function mspIdOf(group) {
  return child(group, VALUES, 'MSP').message(2).message(2).bytes(1).toString();
}

/**
 * Returns undefined if `read` finds its input malformed.
 * @template Result
 * @param {() => Result} read
 */
function unlessMalformed(read) {
  try {
    return read();
  } catch (error) {
    if (isMalformed(error)) return undefined;
    throw error;
  }
}

/** @param {Message} root The channel group. */
function capabilitiesOf(root) {
  return [...children(child(root, VALUES, 'Capabilities').message(2), 1).keys()];
}

/** @param {Buffer[]} pems */
function certificates(pems) {
  return pems.flatMap((pem) => unlessMalformed(() => new Certificate(pem)) ?? []);
}

/** An organisation's `msp.FabricMSPConfig`. The orderers have validated its CAs. */
class Msp {
  #config;
  #hasEd25519;
  /** @type {Certificate[] | undefined} */
  #admins;
  /** @type {{ all: Certificate[], intermediates: Certificate[] } | undefined} */
  #cas;
  /** @type {Map<number, Message>} The `msp.FabricOUIdentifier` of each role; empty if node OUs are disabled. */
  nodeUnits = new Map();

  /** @param {Message} config @param {string[]} capabilities */
  constructor(config, capabilities) {
    this.#config = config;
    this.id = config.bytes(1).toString();
    this.hash = config.embedded(8).bytes(1).toString() === 'SHA3' ? 'sha3-256' : 'sha256';
    this.#hasEd25519 = hasLevel(capabilities, [3, 0]);
    const hasFourRoles = hasLevel(capabilities, [1, 4, 3]);
    const units = config.embedded(11);
    for (const [role, field] of capabilities.length && units.number(1) ? UNIT_FIELDS : []) {
      const isKnown = hasFourRoles || role === CLIENT || role === PEER;
      if (isKnown && units.all(field).length) this.nodeUnits.set(role, units.embedded(field));
    }
  }

  /** @param {Certificate} certificate */
  listsAsAdmin(certificate) {
    this.#admins ??= certificates(this.#config.all(4));
    return this.#admins.some(({ signed }) => signed.equals(certificate.signed));
  }

  /**
   * Whether a CA of the organisation has issued the certificate to a member, and has not revoked it.
   * @param {Certificate} certificate
   */
  isValid(certificate) {
    if (!certificate.mayBeIdentity() || !(certificate.curveOrder || this.#hasEd25519)) return false;
    const { all, intermediates } = (this.#cas ??= this.#readCas());
    const issuers = all.filter((ca) => ca.hasIssued(certificate));
    const hasSubordinate = (/** @type {Certificate} */ ca) =>
      intermediates.some((other) => !other.signed.equals(ca.signed) && ca.hasIssued(other));
    if (issuers.length === 1 && issuers.some(hasSubordinate)) return false;
    return issuers.some((ca) => this.#hasUnits(certificate, ca) && !this.#isRevoked(certificate, ca));
  }

  /**
   * Whether the certificate is certainly on a revocation list of its CA.
   * @param {Certificate} certificate
   */
  revokes(certificate) {
    if (!this.#config.all(5).length) return false;
    const issuers = (this.#cas ??= this.#readCas()).all.filter((ca) => ca.hasIssued(certificate));
    const isRevoked = unlessMalformed(() => issuers.every((ca) => this.#isRevoked(certificate, ca)));
    return issuers.length > 0 && Boolean(isRevoked);
  }

  /** @param {Certificate} certificate @param {Certificate} issuer */
  #isRevoked(certificate, issuer) {
    return this.#config.all(5).some((crl) => issuer.hasRevoked(certificate, crl));
  }

  #readCas() {
    const intermediates = certificates(this.#config.all(3));
    const listed = [...certificates(this.#config.all(2)), ...intermediates];
    return { all: [...new Map(listed.map((ca) => [ca.signed.toString('hex'), ca])).values()], intermediates };
  }

  /** @param {Certificate} certificate @param {Certificate} issuer */
  #hasUnits(certificate, issuer) {
    const fits = (/** @type {Message} */ unit) =>
      certificate.units.includes(unit.bytes(2).toString()) &&
      (!unit.bytes(1).length || new Certificate(unit.bytes(1)).signed.equals(issuer.signed));
    const required = messages(this.#config, 7);
    if (required.length && !required.some(fits)) return false;
    const nodeUnits = [...this.nodeUnits.values()];
    const own = certificate.units.filter((name) => nodeUnits.some((unit) => unit.bytes(2).toString() === name));
    return !nodeUnits.length || (own.length === 1 && nodeUnits.some(fits));
  }
}

/** A certificate, and the organisation that it claims. */
class Identity {
  /** @param {Msp} msp @param {Certificate} certificate @param {boolean} isValid */
  constructor(msp, certificate, isValid) {
    this.msp = msp;
    this.certificate = certificate;
    this.isValid = isValid;
  }

  /**
   * Verifies a signature with the organisation's hash function.
   * @param {Buffer} message @param {Buffer} signature
   */
  hasSigned(message, signature) {
    return this.certificate.hasSigned(message, signature, this.msp.hash);
  }

  /**
   * Whether the identity has a `common.MSPRole`. A listed administrator need not be valid.
   * @param {number} role
   */
  hasRole(role) {
    if (role === ADMIN && this.msp.listsAsAdmin(this.certificate)) return true;
    const unit = this.msp.nodeUnits.get(role)?.bytes(2).toString();
    return this.isValid && (role === MEMBER || (unit !== undefined && this.certificate.units.includes(unit)));
  }

  /** False if the organisation defines the orderer OU, and the identity lacks it. */
  mayBeNode() {
    return this.hasRole(ORDERER) || !this.msp.nodeUnits.has(ORDERER);
  }
}

/** The organisations of a config. */
class Organisations {
  /** @type {Map<string, Msp>} */
  #msps = new Map();
  /** @type {Set<string>} */
  #orderers = new Set();
  /** @type {Map<string, Identity | undefined>} */
  #identities = new Map();

  /**
   * The `unverified` groups and the `barred` MSP IDs have no members. Nor has an ID with two different definitions.
   * @param {Message} root The channel group. @param {Set<Message>} unverified @param {Set<string>} barred
   * @param {string[]} capabilities Replace those of the config.
   */
  constructor(root, unverified = new Set(), barred = new Set(), capabilities = capabilitiesOf(root)) {
    this.unverified = unverified;
    this.barred = barred;
    this.capabilities = capabilities;
    const orderers = organisationGroups(child(root, GROUPS, 'Orderer'));
    const [definitions, conflicts] = [new Map(), new Set()];
    for (const group of organisationGroups(root).filter((one) => !unverified.has(one))) {
      const [value, id] = [child(group, VALUES, 'MSP').message(2), mspIdOf(group)];
      if (definitions.has(id) && !definitions.get(id).equals(value.bytes(2))) conflicts.add(id);
      definitions.set(id, value.bytes(2));
      if (value.uint32(1) !== 0) continue;
      if (!this.#msps.has(id)) this.#msps.set(id, new Msp(value.message(2), capabilities));
      if (orderers.includes(group)) this.#orderers.add(id);
    }
    for (const id of [...barred, ...conflicts]) this.#msps.delete(id);
  }

  /**
   * Whether the organisation with this MSP ID has revoked the certificate.
   * @param {string} id @param {Certificate} certificate
   */
  revokes(id, certificate) {
    return this.#msps.get(id)?.revokes(certificate) ?? false;
  }

  /**
   * Reads an X.509 identity of the channel, which may be invalid.
   * @param {Buffer} serialized
   */
  identity(serialized) {
    if (serialized.length > CACHED_BYTES_MAX) return this.#read(serialized);
    const key = serialized.toString('latin1');
    if (!this.#identities.has(key)) {
      if (this.#identities.size >= IDENTITIES_MAX) this.#identities.clear();
      this.#identities.set(key, this.#read(serialized));
    }
    return this.#identities.get(key);
  }

  /** @param {Buffer} serialized */
  #read(serialized) {
    return unlessMalformed(() => {
      const identity = new Message(serialized);
      const msp = this.#msps.get(identity.bytes(1).toString());
      if (!msp) return undefined;
      const certificate = new Certificate(identity.bytes(2));
      return new Identity(msp, certificate, msp.isValid(certificate));
    });
  }

  /**
   * Returns a valid identity.
   * @param {Buffer} serialized
   */
  member(serialized) {
    const identity = this.identity(serialized);
    return identity?.isValid ? identity : undefined;
  }

  /**
   * Returns a valid identity of an orderer organisation.
   * @param {Buffer} serialized
   */
  orderer(serialized) {
    const member = this.member(serialized);
    return member && this.#orderers.has(member.msp.id) ? member : undefined;
  }

  /**
   * Returns the valid identity that has signed an envelope.
   * @param {import('./messages.js').Envelope} envelope
   */
  signer(envelope) {
    const member = this.member(envelope.signatureHeader().bytes(1));
    return member?.hasSigned(envelope.payload, envelope.signature) ? member : undefined;
  }
}

/**
 * Whether a capability, such as `V1_4_3`, has at least this level. Each level includes the earlier ones.
 * @param {string[]} capabilities @param {number[]} level
 */
function hasLevel(capabilities, level) {
  return capabilities.some((name) => {
    const version = /^V\d{1,9}(_\d{1,9})+$/.test(name) ? name.slice(1).split('_') : [];
    const differences = level.map((part, index) => Number(version[index] ?? 0) - part);
    return (differences.find(Boolean) ?? 0) >= 0;
  });
}

exports.hasLevel = hasLevel;
exports.ADMIN = ADMIN;
exports.EMPTY = EMPTY;
exports.GROUPS = GROUPS;
exports.Identity = Identity;
exports.Msp = Msp;
exports.ORDERER = ORDERER;
exports.Organisations = Organisations;
exports.POLICIES = POLICIES;
exports.VALUES = VALUES;
exports.child = child;
exports.children = children;
exports.isOrganisation = isOrganisation;
exports.messages = messages;
exports.mspIdOf = mspIdOf;
exports.organisationGroups = organisationGroups;
exports.unlessMalformed = unlessMalformed;
