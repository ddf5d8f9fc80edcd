'use strict';
// The policies of a channel config, and the updates that they authorise (docs/spec/rules.md §7 and §9).

const { isDeepStrictEqual } = require('node:util');
const { Certificate } = require('./certificate.js');
const { Message } = require('./messages.js');
const {
  ADMIN,
  EMPTY,
  GROUPS,
  Organisations,
  POLICIES,
  VALUES,
  child,
  children,
  isOrganisation,
  messages,
  mspIdOf,
  organisationGroups,
  unlessMalformed,
} = require('./msp.js');

const [SIGNATURE_POLICY, IMPLICIT_POLICY] = [1, 3];
const [BY_ROLE, BY_UNIT, BY_IDENTITY, BY_ANONYMITY, COMBINED] = [0, 1, 2, 3, 4];
const NOMINAL = 0;
const COMBINED_DEPTH_MAX = 64;

/**
 * An identity whose signature is verified, or the MSP ID that a signer claims.
 * @typedef {import('./msp.js').Identity | string} Signer
 */

/**
 * Whether the signer matches a `common.MSPPrincipal`, or may do so. Throws a RangeError if that is malformed.
 * @param {Signer} signer @param {Message} principal
 * @returns {boolean}
 */
function matches(signer, principal, depth = 0) {
  const kind = principal.uint32(1);
  const wanted = principal.message(2);
  if (kind === COMBINED) {
    const parts = depth < COMBINED_DEPTH_MAX ? messages(wanted, 1) : [];
    return parts.length > 0 && parts.every((part) => matches(signer, part, depth + 1));
  }
  if (typeof signer === 'string') return kind === BY_ANONYMITY || wanted.bytes(1).toString() === signer;
  if (kind === BY_ANONYMITY) return wanted.uint32(1) === NOMINAL;
  if (wanted.bytes(1).toString() !== signer.msp.id) return false;
  if (kind === BY_ROLE) return signer.hasRole(wanted.uint32(2));
  if (kind === BY_UNIT) return signer.isValid && signer.certificate.units.includes(wanted.bytes(2).toString());
  return (
    kind === BY_IDENTITY && signer.isValid && new Certificate(wanted.bytes(2)).signed.equals(signer.certificate.signed)
  );
}

/** Evaluates policies for distinct signers. */
class Signers {
  #signers;
  #excluded;
  #mayReuse;
  /** @type {Map<Message, Map<string, boolean>>} */
  #verdicts = new Map();

  /**
   * @param {Signer[]} signers
   * @param {Set<Message>} excluded The policies of these groups are never satisfied.
   * @param {boolean} mayReuse Whether a signer counts for several rules, so that a further signer never fails a policy.
   */
  constructor(signers, excluded, mayReuse = false) {
    this.#signers = signers;
    this.#excluded = excluded;
    this.#mayReuse = mayReuse;
  }

  /**
   * Whether the signers satisfy the policy at a path that is relative to `base`.
   * @param {Message} base @param {string} path
   * @returns {boolean}
   */
  satisfy(base, path) {
    const steps = path.split('/');
    const name = steps.pop() ?? '';
    const group = steps.reduce((outer, step) => child(outer, GROUPS, step), base);
    const known = this.#verdicts.get(group) ?? new Map();
    const verdict = known.get(name) ?? (!this.#excluded.has(group) && this.#evaluate(group, name));
    this.#verdicts.set(group, known.set(name, verdict));
    return verdict;
  }

  /** @param {Message} group @param {string} name */
  #evaluate(group, name) {
    const policy = child(group, POLICIES, name).embedded(2);
    const [kind, rule] = [policy.uint32(1), policy.message(2)];
    if (kind === SIGNATURE_POLICY) {
      const fitting = messages(rule, 3).map((principal) =>
        this.#signers.filter((signer) => unlessMalformed(() => matches(signer, principal))),
      );
      return this.#holds(Buffer.concat(rule.all(2)), fitting);
    }
    const groups = [...children(group, GROUPS).values()];
    const satisfied = groups.filter((inner) => this.satisfy(inner, rule.bytes(1).toString())).length;
    const anyAllMajority = [1, groups.length, Math.floor(groups.length / 2) + 1];
    return kind === IMPLICIT_POLICY && (!groups.length || satisfied >= (anyAllMajority[rule.uint32(2)] ?? 0));
  }

  /**
   * Not recursive, because rules may be nested thousands of levels deep.
   * @param {Buffer} root @param {Signer[][]} fitting The signers that match each principal.
   */
  #holds(root, fitting) {
    /** @type {Signer[]} */
    const used = [];
    /** @type {{ missing: number, rules: Buffer[], usedBefore: number }[]} */
    const enclosing = [];
    // The innermost open n-out-of rule. Its remaining rules are in reverse order.
    let open = { missing: 1, rules: [root], usedBefore: 0 };
    for (;;) {
      const next = open.rules.pop();
      if (!next) {
        const outer = enclosing.pop();
        if (!outer) return open.missing <= 0;
        if (open.missing > 0) used.length = open.usedBefore;
        else outer.missing -= 1;
        open = outer;
        continue;
      }
      const rule = new Message(next);
      if (rule.after(1).all(2).length) {
        const nOutOf = rule.after(1).embedded(2);
        enclosing.push(open);
        open = { missing: nOutOf.uint32(1) | 0, rules: nOutOf.all(2).reverse(), usedBefore: used.length };
        continue;
      }
      const found = fitting[rule.uint32(1)]?.find((signer) => !used.includes(signer));
      if (found === undefined) continue;
      if (!this.#mayReuse) used.push(found);
      open.missing -= 1;
    }
  }
}

/**
 * A `common.ConfigUpdateEnvelope` for the config with the channel group `root`.
 *
 * An organisation can make signers that only the orderers find valid. A change that the claimed signers could have
 * authorised is therefore accepted, and makes its group unverified. Outside the organisations' groups, such a change
 * needs one verified administrator, or verified signers that satisfy its policy, which may itself be unverified.
 * The capabilities must not change in that way. `isLenient` lifts both conditions, so that no valid update fails.
 */
class Update {
  #update;
  #root;
  #organisations;
  #certain;
  #possible;
  #outside;
  #isLenient;
  /** @type {Map<Message, boolean>} */
  #compared = new Map();
  /** Whether `produces` has found a new version. */
  changesConfig = false;
  /** Whether `produces` has accepted a change that it cannot verify. */
  hasUnverifiedChange = false;
  /** @type {Set<Message>} The unverified groups that `produces` has found in the new config. */
  unverified = new Set();

  /** @param {Message} envelope @param {Message} root @param {Organisations} organisations */
  constructor(envelope, root, organisations, isLenient = false) {
    this.#isLenient = isLenient;
    this.#update = envelope.message(1);
    this.#root = root;
    this.#organisations = organisations;
    /** The MSP IDs whose groups an unverified change has altered or removed. No other group may take them. */
    this.barred = new Set(organisations.barred);
    /** @type {Map<string, import('./msp.js').Identity>} */
    const verified = new Map();
    /** @type {Set<string>} */
    const claimed = new Set();
    for (const signature of messages(envelope, 2)) {
      const creator = signature.message(1).bytes(1);
      const signer = organisations.identity(creator);
      if (signer?.hasSigned(Buffer.concat([signature.bytes(1), envelope.bytes(1)]), signature.bytes(2))) {
        verified.set(`${signer.certificate.signed.toString('hex')} ${signer.msp.id}`, signer);
      }
      const mspId = unlessMalformed(() => new Message(creator).bytes(1).toString());
      if (mspId !== undefined) claimed.add(mspId);
    }
    this.#certain = new Signers([...verified.values()], organisations.unverified);
    this.#possible = new Signers([...claimed], new Set(), true);
    const hasAdmin = [...verified.values()].some((signer) => signer.hasRole(ADMIN));
    this.#outside = isLenient || hasAdmin ? this.#possible : new Signers([...verified.values()], new Set());
  }

  /**
   * Whether the update is authorised for the channel, and results in `newRoot`.
   * @param {string} channel @param {Message} newRoot
   */
  produces(channel, newRoot) {
    const written = this.#update.embedded(3);
    const isEmpty = !this.#update.all(3).length || hasVersions(GROUPS, this.#root, written);
    // The capabilities decide which identities are valid in the organisations that remain verified.
    const capabilities = (/** @type {Message} */ root) => child(root, VALUES, 'Capabilities').bytes(2);
    return (
      this.#update.bytes(1).toString() === channel &&
      hasVersions(GROUPS, this.#root, this.#update.embedded(2)) &&
      !isEmpty &&
      this.#produces(this.#certain, { kind: GROUPS, parent: EMPTY, old: this.#root, written, result: newRoot }) &&
      (this.#isLenient || capabilities(this.#root).equals(capabilities(newRoot)) || !this.unverified.has(newRoot))
    );
  }

  /**
   * The verified organisations of the config that `produces` accepted, under the last verified capabilities.
   * @param {Message} newRoot
   */
  organisationsIn(newRoot) {
    const kept = this.unverified.has(newRoot) ? this.#organisations.capabilities : undefined;
    return new Organisations(newRoot, this.unverified, this.barred, kept);
  }

  /**
   * An element of the new config, with its counterparts in the old config and in the write set.
   * @typedef {{ kind: number, parent: Message, old?: Message, written?: Message, result: Message }} Element
   */

  /** @param {Signers} signers @param {Element} element @returns {boolean} */
  #produces(signers, element) {
    const { kind, old, result } = element;
    if (kind !== GROUPS || (!old && signers === this.#certain)) return this.#compare(signers, element);
    // Each enclosing group may be compared twice, which would otherwise take exponential time.
    const isProduced = this.#compared.get(result) ?? this.#producesGroup(element);
    this.#compared.set(result, isProduced);
    return isProduced;
  }

  /** @param {Element} element @returns {boolean} */
  #producesGroup(element) {
    const { old, result } = element;
    const wasVerified = (/** @type {Message} */ group) => !this.#organisations.unverified.has(group);
    const mayStayVerified = old && wasVerified(old) && mspIdOf(old) === mspIdOf(result);
    if (mayStayVerified && this.#compare(this.#certain, element)) return true;
    this.unverified.add(result);
    for (const group of replaced(old ?? EMPTY, result).filter(wasVerified)) this.barred.add(mspIdOf(group));
    const keepsKind = !old || isOrganisation(old) === isOrganisation(result);
    return keepsKind && this.#compare(isOrganisation(result) ? this.#possible : this.#outside, element);
  }

  /** @param {Signers} signers @param {Element} element @returns {boolean} */
  #compare(signers, { kind, parent, old, written, result }) {
    // A new element needs no signature itself, because it changes its group.
    let expected = old ?? written;
    if (old && written && written.number(1) !== old.number(1)) {
      const path = modPolicy(kind, old);
      const group = kind === GROUPS ? old : parent;
      const isAuthorised = signers.satisfy(path.startsWith('/') ? this.#root : group, path.replace(/^\/Channel\//, ''));
      if (!isAuthorised || written.number(1) !== old.number(1) + 1) return false;
      expected = written;
      this.changesConfig = true;
      this.hasUnverifiedChange ||= signers !== this.#certain;
    }
    if (!expected || !isDeepStrictEqual(content(kind, expected), content(kind, result))) return false;
    return innerKinds(kind).every((inner) => {
      const [before, writes] = [children(old ?? EMPTY, inner), children(written ?? EMPTY, inner)];
      return [...children(result, inner)].every(([name, one]) => {
        const counterparts = { old: before.get(name), written: writes.get(name) };
        return this.#produces(signers, { kind: inner, parent: old ?? EMPTY, result: one, ...counterparts });
      });
    });
  }
}

/**
 * The organisations' groups that a change of this one group alters or removes.
 * @param {Message} old @param {Message} result
 */
function replaced(old, result) {
  const removed = [...children(old, GROUPS)].filter(([name]) => !children(result, GROUPS).has(name));
  return isOrganisation(old) ? [old] : removed.flatMap(([, inner]) => organisationGroups(inner));
}

/** @param {number} kind */
function innerKinds(kind) {
  return kind === GROUPS ? [GROUPS, VALUES, POLICIES] : [];
}

/**
 * Whether all elements of a read or write set exist with their versions.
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

exports.Signers = Signers;
exports.Update = Update;
