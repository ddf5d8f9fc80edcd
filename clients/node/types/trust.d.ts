export { Trust };
import { ChannelConfig, faultyMax } from './config.js';
export type Block = import('./messages.js').Block;
export type Configs = Map<number, ChannelConfig>;
/**
 * The client's knowledge of its channel's consensus type and consenters.
 * @template Node
 */
declare class Trust<Node> {
    #private;
    /** When the verification of the config history last advanced. Repeating a part of it does not count. */
    progressAt: number;
    /**
     * @param {Node[]} nodes
     * @param {Block | undefined} genesis
     * @param {(node: Node, number: number) => Promise<Block>} fetch Resolves to the block with a number from a node.
     * @param {(node: Node, number: number, isOptional: boolean) => Promise<Block>} header Replaces it in a `History`.
     * @param {import('./config-file.js').ConfigFile} [file] The verification continues from its config, and saves its
     *   work there.
     */
    constructor(nodes: Node[], genesis: Block | undefined, fetch: (node: Node, number: number) => Promise<Block>, header?: (node: Node, number: number, isOptional: boolean) => Promise<Block>, file?: import('./config-file.js').ConfigFile);
    /** Whether the genesis block or any node has shown a BFT config. Once true, it stays true. */
    get isBft(): boolean;
    /** How many nodes must agree: f + 1, or all listed nodes if there are fewer. One under Raft. */
    get witnesses(): number;
    /** The greatest number of BFT consenters that a node currently reports, without verification. */
    get claimedConsenters(): number;
    /** The greatest number of BFT consenters that f + 1 reports reach, or all reports if they are fewer. */
    get attestedConsenters(): number;
    /** Each node with its config's block number, newest first. Omits numbers that no correct node has reached. */
    configClaims(): {
        lastConfig: number;
        consenters: number;
        node: Node;
    }[];
    /**
     * Reads the config that a node's newest block refers to.
     * @param {Node} node
     * @param {Block} newest
     */
    observe(node: Node, { lastConfig }: Block): Promise<void>;
    /**
     * Determines the consensus type from the nodes' newest blocks. Up to `members` nodes may have the channel.
     * @param {{ orderer: Node, newest: Block }[]} found
     * @param {number} members
     */
    learn(found: {
        orderer: Node;
        newest: Block;
    }[], members: number): Promise<void>;
    /**
     * Rejects unless `block` is verified. Configs are fetched from `source`, which delivered the block.
     * @param {Block} block
     * @param {Node} source
     * @param {ChannelConfig} [current] The config after the previous block, if the caller has verified that block.
     * @param {Block} [first] An earlier block to which `block` is known to link.
     */
    check(block: Block, source: Node, current?: ChannelConfig, first?: Block): Promise<void>;
    /**
     * Verifies the blocks after `previous` with the signatures of the last one, whose hash links cover the others.
     * Resolves to false for a single block, or unless all are valid and only the last one is a config block.
     * @param {Block} previous @param {Block[]} run @param {Node} source @param {ChannelConfig} current
     */
    verifiesRun(previous: Block, run: Block[], source: Node, current: ChannelConfig): Promise<boolean>;
    /**
     * The config after a verified block.
     * @param {Block} block
     */
    configOf(block: Block): ChannelConfig | undefined;
}
