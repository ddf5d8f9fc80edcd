export { Block };
export { Envelope };
export { HeaderType };
export { Message };
export { Status };
export { batchTimeout };
export { bftConsenters };
export { bftEntries };
export { channelAddresses };
export { channelGroup };
export { configSequence };
export { encode };
export { isMalformed };
export { lastUpdate };
export { ordererOrgs };
export { raftEntries };
export { sha256 };
export { statusName };
export { withHeight };
/** `common.Status`. */
declare const Status: {
    SUCCESS: number;
    BAD_REQUEST: number;
    FORBIDDEN: number;
    NOT_FOUND: number;
    REQUEST_ENTITY_TOO_LARGE: number;
    INTERNAL_SERVER_ERROR: number;
    NOT_IMPLEMENTED: number;
    SERVICE_UNAVAILABLE: number;
};
/**
 * The name of a status, or its number.
 * @param {number} status
 */
declare function statusName(status: number): string;
/** `common.HeaderType`. */
declare const HeaderType: {
    MESSAGE: number;
    CONFIG: number;
    ENDORSER_TRANSACTION: number;
    DELIVER_SEEK_INFO: number;
};
/** @param {...Uint8Array} parts */
declare function sha256(...parts: Uint8Array[]): NonSharedBuffer;
/**
 * Encodes a message from a map of field numbers to values.
 * @param {Record<number, number | string | Uint8Array>} fields
 */
declare function encode(fields: Record<number, number | string | Uint8Array>): Buffer<ArrayBuffer>;
/**
 * Prefixes an envelope with the statement that it is in no block below `height`.
 * @param {Buffer} envelope
 * @param {number} height
 */
declare function withHeight(envelope: Buffer, height: number): Buffer<ArrayBuffer>;
/**
 * Whether input was malformed. `instanceof` would miss the errors of Node.js's own modules in a sandbox such as Jest's.
 * @param {unknown} error
 * @returns {error is RangeError}
 */
declare function isMalformed(error: unknown): error is RangeError;
/** A decoded message. The constructor throws if the bytes are malformed. */
declare class Message {
    #private;
    /** @param {Buffer} content */
    constructor(content: Buffer);
    /**
     * The value of a numeric field; 0 if it is missing. Numbers above 2^53 lose precision.
     * @param {number} field
     */
    number(field: number): number;
    /**
     * The value of a 32-bit field. Protobuf ignores higher bits.
     * @param {number} field
     */
    uint32(field: number): number;
    /**
     * The values of a repeated field.
     * @param {number} field
     * @returns {Buffer[]}
     */
    all(field: number): Buffer[];
    /**
     * The value of a field; empty if it is missing.
     * @param {number} field
     */
    bytes(field: number): Buffer<ArrayBufferLike>;
    /**
     * The serialized message in the last value of a field.
     * @param {number} field
     */
    message(field: number): Message;
    /**
     * The value of a field of a message type. Protobuf merges all its occurrences.
     * @param {number} field
     */
    embedded(field: number): Message;
    /**
     * The fields after the last value of a numeric field, which replaces the earlier variants of its `oneof`.
     * @param {number} field
     * @returns {Message}
     */
    after(field: number): Message;
}
/** A decoded `common.Envelope`. The constructor throws if the bytes are malformed. */
declare class Envelope {
    #private;
    payload: Buffer<ArrayBufferLike>;
    signature: Buffer<ArrayBufferLike>;
    data: Buffer<ArrayBufferLike>;
    channelHeader: Message;
    isConfig: boolean;
    /** @param {Buffer} content */
    constructor(content: Buffer);
    /** The creator and the nonce. Throws if they are malformed. */
    signatureHeader(): Message;
}
/** A block, which must not be changed after its first use. Has no data if only the header was requested. */
declare class Block {
    #private;
    /** The number of received bytes. */
    size: number;
    number: number;
    previousHash: Buffer<ArrayBufferLike>;
    dataHash: Buffer<ArrayBufferLike>;
    entries: Buffer<ArrayBufferLike>[];
    /** The first slot of the metadata: a value and its signatures. */
    metadata: Message;
    /** Number of the latest config block. */
    lastConfig: number;
    /** @param {Buffer} content */
    constructor(content: Buffer);
    /** SHA-256 of the header, to which the next block links. */
    hash(): Buffer<ArrayBufferLike>;
    /** The header in DER. */
    headerBytes(): Buffer<ArrayBuffer>;
    /** Whether the entries match the header's data hash. */
    hasItsData(): boolean;
    /** Decodes an entry once. @param {number} index */
    envelope(index: number): Envelope;
    /** The channel that the first envelope names. */
    channel(): string;
    /** Whether its only entry is a config. */
    isConfig(): boolean;
    /** Whether each entry is one whole envelope. The data hash does not cover the boundaries between entries. */
    isWellFormed(): boolean;
}
/**
 * The certificates of the consenters by id; empty unless the channel is of type BFT.
 * @param {Block} configBlock
 * @returns {Map<number, Buffer>}
 */
declare function bftConsenters(configBlock: Block): Map<number, Buffer>;
/**
 * Each `common.Consenter`; empty unless the channel is of type BFT.
 * @param {Block} configBlock
 */
declare function bftEntries(configBlock: Block): Message[];
/**
 * Each `etcdraft.Consenter`; empty unless the channel uses Raft.
 * @param {Block} configBlock
 */
declare function raftEntries(configBlock: Block): Message[];
/**
 * The MSP config and the endpoints of each orderer organisation.
 * @param {Block} configBlock
 */
declare function ordererOrgs(configBlock: Block): {
    msp: Message;
    endpoints: Message;
}[];
/**
 * The channel-wide orderer addresses.
 * @param {Block} configBlock
 */
declare function channelAddresses(configBlock: Block): Message;
/**
 * The root of the config.
 * @param {Block} configBlock
 */
declare function channelGroup(configBlock: Block): Message;
/**
 * The number of config updates since the channel's creation.
 * @param {Block} configBlock
 */
declare function configSequence(configBlock: Block): number;
/**
 * The `common.ConfigUpdateEnvelope` from which the config results.
 * @param {Block} configBlock
 */
declare function lastUpdate(configBlock: Block): Message;
/**
 * Returns the batch timeout of a config block, in milliseconds.
 * @param {Block} configBlock
 */
declare function batchTimeout(configBlock: Block): number;
