export { hasLevel };
export { ADMIN };
export { EMPTY };
export { GROUPS };
export { Identity };
export { Msp };
export { ORDERER };
export { Organisations };
export { POLICIES };
export { VALUES };
export { child };
export { children };
export { isOrganisation };
export { messages };
export { mspIdOf };
export { organisationGroups };
export { unlessMalformed };
import { Certificate } from './certificate.js';
import { Message, isMalformed } from './messages.js';
declare const [GROUPS, VALUES, POLICIES]: [number, number, number];
declare const [MEMBER, ADMIN, CLIENT, PEER, ORDERER]: [number, number, number, number, number];
declare const EMPTY: Message;
/**
 * The values of a repeated field of a message type.
 * @param {Message} message @param {number} field
 */
declare function messages(message: Message, field: number): Message[];
/**
 * The groups, values or policies of a config group, by name. Each call returns the same objects.
 * @param {Message} group @param {number} kind
 */
declare function children(group: Message, kind: number): Map<string, Message>;
/**
 * One of the `children`; empty if it is missing.
 * @param {Message} group @param {number} kind @param {string} name
 */
declare function child(group: Message, kind: number, name: string): Message;
/**
 * Whether the config group belongs to one organisation.
 * @param {Message} group
 */
declare function isOrganisation(group: Message): boolean;
/**
 * The group itself if it is an organisation's, or else those below it.
 * @param {Message} group
 * @returns {Message[]}
 */
declare function organisationGroups(group: Message): Message[];
/** Empty unless the group is an organisation's. @param {Message} group */
declare function mspIdOf(group: Message): string;
/**
 * Returns undefined if `read` finds its input malformed.
 * @template Result
 * @param {() => Result} read
 */
declare function unlessMalformed<Result>(read: () => Result): Result | undefined;
/** An organisation's `msp.FabricMSPConfig`. The orderers have validated its CAs. */
declare class Msp {
    #private;
    id: string;
    hash: string;
    /** @type {Map<number, Message>} The `msp.FabricOUIdentifier` of each role; empty if node OUs are disabled. */
    nodeUnits: Map<number, Message>;
    /** @param {Message} config @param {string[]} capabilities */
    constructor(config: Message, capabilities: string[]);
    /** @param {Certificate} certificate */
    listsAsAdmin(certificate: Certificate): boolean;
    /**
     * Whether a CA of the organisation has issued the certificate to a member, and has not revoked it.
     * @param {Certificate} certificate
     */
    isValid(certificate: Certificate): boolean;
    /**
     * Whether the certificate is certainly on a revocation list of its CA.
     * @param {Certificate} certificate
     */
    revokes(certificate: Certificate): boolean;
}
/** A certificate, and the organisation that it claims. */
declare class Identity {
    msp: Msp;
    certificate: Certificate;
    isValid: boolean;
    /** @param {Msp} msp @param {Certificate} certificate @param {boolean} isValid */
    constructor(msp: Msp, certificate: Certificate, isValid: boolean);
    /**
     * Verifies a signature with the organisation's hash function.
     * @param {Buffer} message @param {Buffer} signature
     */
    hasSigned(message: Buffer, signature: Buffer): boolean;
    /**
     * Whether the identity has a `common.MSPRole`. A listed administrator need not be valid.
     * @param {number} role
     */
    hasRole(role: number): boolean;
    /** False if the organisation defines the orderer OU, and the identity lacks it. */
    mayBeNode(): boolean;
}
/** The organisations of a config. */
declare class Organisations {
    #private;
    unverified: Set<Message>;
    barred: Set<string>;
    capabilities: string[];
    /**
     * The `unverified` groups and the `barred` MSP IDs have no members. Nor has an ID with two different definitions.
     * @param {Message} root The channel group. @param {Set<Message>} unverified @param {Set<string>} barred
     * @param {string[]} capabilities Replace those of the config.
     */
    constructor(root: Message, unverified?: Set<Message>, barred?: Set<string>, capabilities?: string[]);
    /**
     * Whether the organisation with this MSP ID has revoked the certificate.
     * @param {string} id @param {Certificate} certificate
     */
    revokes(id: string, certificate: Certificate): boolean;
    /**
     * Reads an X.509 identity of the channel, which may be invalid.
     * @param {Buffer} serialized
     */
    identity(serialized: Buffer): Identity | undefined;
    /**
     * Returns a valid identity.
     * @param {Buffer} serialized
     */
    member(serialized: Buffer): Identity | undefined;
    /**
     * Returns a valid identity of an orderer organisation.
     * @param {Buffer} serialized
     */
    orderer(serialized: Buffer): Identity | undefined;
    /**
     * Returns the valid identity that has signed an envelope.
     * @param {import('./messages.js').Envelope} envelope
     */
    signer(envelope: import('./messages.js').Envelope): Identity | undefined;
}
/**
 * Whether a capability, such as `V1_4_3`, has at least this level. Each level includes the earlier ones.
 * @param {string[]} capabilities @param {number[]} level
 */
declare function hasLevel(capabilities: string[], level: number[]): boolean;
