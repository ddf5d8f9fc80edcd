export type Block = import("./messages.js").Block;
/** The config in a config block. The constructor throws a RangeError if the block is malformed. */
export class ChannelConfig {
    /** @param {Block} block */
    constructor(block: Block);
    channel: string;
    root: Message;
    organisations: Organisations;
    /** Each `common.Consenter` by id; empty unless the channel is of type BFT. */
    consenters: Map<number, Message>;
    /**
     * The identity of a BFT consenter, unless its organisation has made it invalid.
     * @param {number} id
     * @returns {Identity | undefined}
     */
    consenter(id: number): Identity | undefined;
    /**
     * Whether the block has the signatures of a BFT quorum, or on other channels the signature of one orderer.
     * @param {Block} block
     */
    hasSigned(block: Block): boolean;
    #private;
}
/**
 * How many members of a BFT channel may be faulty.
 * @param {number} members
 */
export function faultyMax(members: number): number;
import { Message } from "./messages.js";
import { Organisations } from "./msp.js";
import { Identity } from "./msp.js";
