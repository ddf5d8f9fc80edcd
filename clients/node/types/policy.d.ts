export const GROUPS: number;
/** A valid identity. */
export class Member {
    /**
     * Returns the identity if an X.509 organisation in or below `group` has issued it.
     * @param {Buffer} serialized @param {Message} group
     * @returns {Member | undefined}
     */
    static find(serialized: Buffer, group: Message): Member | undefined;
    /** @param {Buffer} pem @param {Message} msp */
    constructor(pem: Buffer, msp: Message);
    pem: Buffer<ArrayBufferLike>;
    mspId: string;
    subject: string;
    /** @param {Buffer} pem */
    hasKeyOf(pem: Buffer): boolean;
    /**
     * Like the orderers, accepts only the lower of the two ECDSA signatures, and ignores padding.
     * @param {Buffer} message @param {Buffer} signature
     */
    hasSigned(message: Buffer, signature: Buffer): boolean;
    /** @param {Message} principal A `common.MSPPrincipal`. */
    matches(principal: Message): boolean;
    #private;
}
/** A `common.ConfigUpdateEnvelope` for the config with the channel group `root`. */
export class Update {
    /** @param {Message} envelope @param {Message} root */
    constructor(envelope: Message, root: Message);
    /**
     * Whether the update is authorised for the channel, and results in `newRoot`.
     * @param {string} channel @param {Message} newRoot
     */
    produces(channel: string, newRoot: Message): boolean;
    #private;
}
export const VALUES: number;
/**
 * One of the `children`; empty if it is missing.
 * @param {Message} group @param {number} kind @param {string} name
 */
export function child(group: Message, kind: number, name: string): Message;
/**
 * The values of a repeated field of a message type.
 * @param {Message} message @param {number} field
 */
export function messages(message: Message, field: number): Message[];
/**
 * Whether distinct signers satisfy the policy at a path that is relative to `group`.
 * @param {Member[]} signers @param {Message} group @param {string} path
 * @returns {boolean}
 */
export function satisfies(signers: Member[], group: Message, path: string): boolean;
import { Message } from "./messages.js";
