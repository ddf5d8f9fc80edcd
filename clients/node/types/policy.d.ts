export { Signers };
export { Update };
import { Message } from './messages.js';
import { ADMIN, EMPTY, GROUPS, Organisations, POLICIES, VALUES, child, children, isOrganisation, messages, mspIdOf, organisationGroups, unlessMalformed } from './msp.js';
export type Signer = import('./msp.js').Identity | string;
/** Evaluates policies for distinct signers. */
declare class Signers {
    #private;
    /**
     * @param {Signer[]} signers
     * @param {Set<Message>} excluded The policies of these groups are never satisfied.
     * @param {boolean} mayReuse Whether a signer counts for several rules, so that a further signer never fails a policy.
     */
    constructor(signers: Signer[], excluded: Set<Message>, mayReuse?: boolean);
    /**
     * Whether the signers satisfy the policy at a path that is relative to `base`.
     * @param {Message} base @param {string} path
     * @returns {boolean}
     */
    satisfy(base: Message, path: string): boolean;
}
export type Element = {
    kind: number;
    parent: Message;
    old?: Message;
    written?: Message;
    result: Message;
};
/**
 * A `common.ConfigUpdateEnvelope` for the config with the channel group `root`.
 *
 * An organisation can make signers that only the orderers find valid. A change that the claimed signers could have
 * authorised is therefore accepted, and makes its group unverified. Outside the organisations' groups, such a change
 * needs one verified administrator, or verified signers that satisfy its policy, which may itself be unverified.
 * The capabilities must not change in that way. `isLenient` lifts both conditions, so that no valid update fails.
 */
declare class Update {
    #private;
    /** The MSP IDs whose groups an unverified change has altered or removed. No other group may take them. */
    barred: Set<string>;
    /** Whether `produces` has found a new version. */
    changesConfig: boolean;
    /** Whether `produces` has accepted a change that it cannot verify. */
    hasUnverifiedChange: boolean;
    /** @type {Set<Message>} The unverified groups that `produces` has found in the new config. */
    unverified: Set<Message>;
    /** @param {Message} envelope @param {Message} root @param {Organisations} organisations */
    constructor(envelope: Message, root: Message, organisations: Organisations, isLenient?: boolean);
    /**
     * Whether the update is authorised for the channel, and results in `newRoot`.
     * @param {string} channel @param {Message} newRoot
     */
    produces(channel: string, newRoot: Message): boolean;
    /**
     * The verified organisations of the config that `produces` accepted, under the last verified capabilities.
     * @param {Message} newRoot
     */
    organisationsIn(newRoot: Message): Organisations;
}
