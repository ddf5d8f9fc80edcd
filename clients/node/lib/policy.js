'use strict';
// The members and policies of a channel config, and the updates that they authorise (docs/spec/rules.md).

const { X509Certificate } = require('node:crypto');
const { isDeepStrictEqual } = require('node:util');
const { isMember, readEcdsa, verifies } = require('./config.js');
const { Message } = require('./messages.js');
const { CURVE_ORDERS } = require('./signer.js');

const [GROUPS, VALUES, POLICIES] = [2, 3, 4];
const [SIGNATURE_POLICY, IMPLICIT_POLICY] = [1, 3];
const [BY_ROLE, BY_UNIT, BY_IDENTITY] = [0, 1, 2];
const [MEMBER, ADMIN, CLIENT, PEER, ORDERER] = [0, 1, 2, 3, 4];
/** @type {Record<number, number>} The field of `msp.FabricNodeOUs` for each role. */
const UNIT_FIELDS = { [CLIENT]: 2, [PEER]: 3, [ADMIN]: 4, [ORDERER]: 5 };
const EMPTY = new Message(Buffer.alloc(0));

/**
 * The values of a repeated field of a message type.
 * @param {Message} message @param {number} field
 */
function messages(message, field) {
  return message.all(field).map((content) => new Message(content));
}

/**
 * The groups, values or policies of a config group, by name.
 * @param {Message} group @param {number} kind
 */
function children(group, kind) {
  return new Map(messages(group, kind).map((entry) => [entry.bytes(1).toString(), entry.embedded(2)]));
}

/**
 * One of the `children`; empty if it is missing.
 * @param {Message} group @param {number} kind @param {string} name
 */
function child(group, kind, name) {
  return children(group, kind).get(name) ?? EMPTY;
}

/** A valid identity. */
class Member {
  #msp;
  #certificate;

  /** @param {Buffer} pem @param {Message} msp */
  constructor(pem, msp) {
    this.#msp = msp;
    this.#certificate = new X509Certificate(pem);
    this.pem = pem;
    this.mspId = msp.bytes(1).toString();
    this.subject = this.#certificate.subject.split('\n').reverse().join(',');
  }

  /**
   * Returns the identity if an X.509 organisation in or below `group` has issued it.
   * @param {Buffer} serialized @param {Message} group
   * @returns {Member | undefined}
   */
  static find(serialized, group) {
    const [identity, config] = [new Message(serialized), child(group, VALUES, 'MSP').message(2)];
    const [pem, msp] = [identity.bytes(2), config.message(2)];
    if (config.uint32(1) === 0 && msp.bytes(1).equals(identity.bytes(1)) && isMember(pem, msp)) {
      return new Member(pem, msp);
    }
    return [...children(group, GROUPS).values()].map((inner) => Member.find(serialized, inner)).find(Boolean);
  }

  /** @param {Buffer} pem */
  hasKeyOf(pem) {
    const jwk = (/** @type {X509Certificate} */ { publicKey }) => publicKey.export({ format: 'jwk' });
    return isDeepStrictEqual(jwk(this.#certificate), jwk(new X509Certificate(pem)));
  }

  /**
   * Like the orderers, accepts only the lower of the two ECDSA signatures, and ignores padding.
   * @param {Buffer} message @param {Buffer} signature
   */
  hasSigned(message, signature) {
    const order = CURVE_ORDERS.get(this.#certificate.publicKey.asymmetricKeyDetails?.namedCurve ?? '');
    if (!order) return verifies(this.pem, message, signature);
    const { unpadded, s } = readEcdsa(signature);
    return verifies(this.pem, message, unpadded) && BigInt(`0x${s.toString('hex', 2)}`) <= order / 2n;
  }

  /** @param {Message} principal A `common.MSPPrincipal`. */
  matches(principal) {
    const [kind, wanted] = [principal.uint32(1), principal.message(2)];
    if (wanted.bytes(1).toString() !== this.mspId) return false;
    if (kind === BY_ROLE) return this.#hasRole(wanted.uint32(2));
    if (kind === BY_UNIT) return this.#isInUnit(wanted);
    return kind === BY_IDENTITY && this.hasKeyOf(wanted.bytes(2));
  }

  /** @param {number} role */
  #hasRole(role) {
    if (role === MEMBER || (role === ADMIN && this.#msp.all(4).some((pem) => this.hasKeyOf(pem)))) return true;
    const [units, field] = [this.#msp.embedded(11), UNIT_FIELDS[role]];
    return units.number(1) !== 0 && field !== undefined && this.#isInUnit(units.embedded(field));
  }

  /** @param {Message} unit */
  #isInUnit(unit) {
    return [this.#certificate.toLegacyObject().subject.OU].flat().includes(unit.bytes(2).toString());
  }
}

/**
 * Whether distinct signers satisfy the policy at a path that is relative to `group`.
 * @param {Member[]} signers @param {Message} group @param {string} path
 * @returns {boolean}
 */
function satisfies(signers, group, path) {
  const [name = '', ...rest] = path.split('/');
  if (rest.length) return satisfies(signers, child(group, GROUPS, name), rest.join('/'));
  const policy = child(group, POLICIES, name).embedded(2);
  const [kind, rule] = [policy.uint32(1), policy.message(2)];
  if (kind === SIGNATURE_POLICY) return unused(signers, rule.embedded(2), messages(rule, 3)) !== undefined;
  const groups = [...children(group, GROUPS).values()];
  const satisfied = groups.filter((inner) => satisfies(signers, inner, rule.bytes(1).toString())).length;
  const anyAllMajority = [1, groups.length, Math.floor(groups.length / 2) + 1];
  return kind === IMPLICIT_POLICY && (!groups.length || satisfied >= (anyAllMajority[rule.uint32(2)] ?? 0));
}

/**
 * Returns the signers that remain after `rule` has taken its own, or undefined if the rule is not satisfied.
 * @param {Member[]} signers @param {Message} rule @param {Message[]} principals
 * @returns {Member[] | undefined}
 */
function unused(signers, rule, principals) {
  if (!rule.all(2).length) {
    const used = signers.find((signer) => signer.matches(principals[rule.uint32(1)] ?? EMPTY));
    return used && signers.filter((signer) => signer !== used);
  }
  let satisfied = 0;
  for (const inner of messages(rule.embedded(2), 2)) {
    const rest = unused(signers, inner, principals);
    if (rest) [signers, satisfied] = [rest, satisfied + 1];
  }
  return satisfied >= rule.embedded(2).uint32(1) ? signers : undefined;
}

/** A `common.ConfigUpdateEnvelope` for the config with the channel group `root`. */
class Update {
  #update;
  #root;
  /** @type {Member[]} */
  #signers = [];

  /** @param {Message} envelope @param {Message} root */
  constructor(envelope, root) {
    this.#update = envelope.message(1);
    this.#root = root;
    for (const signature of messages(envelope, 2)) {
      const signer = Member.find(signature.message(1).bytes(1), root);
      if (!signer?.hasSigned(Buffer.concat([signature.bytes(1), envelope.bytes(1)]), signature.bytes(2))) continue;
      const isRepeated = this.#signers.some((other) => other.mspId === signer.mspId && other.hasKeyOf(signer.pem));
      if (!isRepeated) this.#signers.push(signer);
    }
  }

  /**
   * Whether the update is authorised for the channel, and results in `newRoot`.
   * @param {string} channel @param {Message} newRoot
   */
  produces(channel, newRoot) {
    return (
      this.#update.bytes(1).toString() === channel &&
      hasVersions(GROUPS, this.#root, this.#update.embedded(2)) &&
      this.#produces(GROUPS, EMPTY, this.#root, this.#update.embedded(3), newRoot)
    );
  }

  /**
   * @param {number} kind @param {Message} parent
   * @param {Message | undefined} old @param {Message | undefined} written @param {Message} result
   * @returns {boolean}
   */
  #produces(kind, parent, old, written, result) {
    // A new element needs no signature itself, because it changes its group.
    let expected = old ?? written;
    if (old && written && written.number(1) !== old.number(1)) {
      const isAuthorised = this.#isAuthorised(kind === GROUPS ? old : parent, modPolicy(kind, old));
      expected = isAuthorised && written.number(1) === old.number(1) + 1 ? written : undefined;
    }
    if (!expected || !isDeepStrictEqual(content(kind, expected), content(kind, result))) return false;
    return innerKinds(kind).every((inner) => {
      const [before, writes] = [children(old ?? EMPTY, inner), children(written ?? EMPTY, inner)];
      return [...children(result, inner)].every(([name, element]) =>
        this.#produces(inner, old ?? EMPTY, before.get(name), writes.get(name), element),
      );
    });
  }

  /** @param {Message} group @param {string} path */
  #isAuthorised(group, path) {
    return satisfies(this.#signers, path.startsWith('/') ? this.#root : group, path.replace(/^\/Channel\//, ''));
  }
}

/** @param {number} kind */
function innerKinds(kind) {
  return kind === GROUPS ? [GROUPS, VALUES, POLICIES] : [];
}

/**
 * Whether all elements of a read set exist with their versions.
 * @param {number} kind @param {Message | undefined} current @param {Message} read
 * @returns {boolean}
 */
function hasVersions(kind, current, read) {
  if (!current || current.number(1) !== read.number(1)) return false;
  return innerKinds(kind).every((inner) =>
    [...children(read, inner)].every(([name, element]) =>
      hasVersions(inner, children(current, inner).get(name), element),
    ),
  );
}

/** @param {number} kind @param {Message} element */
function modPolicy(kind, element) {
  return element.bytes(kind === GROUPS ? 5 : 3).toString();
}

/**
 * The parts of an element that its version covers. Orderers may fill in an empty mod policy.
 * @param {number} kind @param {Message} element
 */
function content(kind, element) {
  const common = [element.number(1), modPolicy(kind, element) || 'Admins'];
  if (kind === GROUPS) return [common, innerKinds(kind).map((inner) => new Set(children(element, inner).keys()))];
  if (kind === POLICIES) return [common, element.embedded(2).uint32(1), element.embedded(2).bytes(2)];
  return [common, element.bytes(2)];
}

module.exports = { GROUPS, Member, Update, VALUES, child, messages, satisfies };
