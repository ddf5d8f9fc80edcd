export type Block = import("./messages.js").Block;
/**
 * Certificates by id; empty unless the type is BFT.
 */
export type Consenters = Map<number, Buffer>;
/**
 * The client's knowledge of its channel's consensus type and consenters.
 * @template Node
 */
export class Trust<Node> {
    /**
     * @param {Node[]} nodes
     * @param {Block | undefined} genesis
     * @param {(node: Node, number: number) => Promise<Block>} fetch Resolves to the block with a number from a node.
     */
    constructor(nodes: Node[], genesis: Block | undefined, fetch: (node: Node, number: number) => Promise<Block>);
    /** Whether the genesis block or any node has shown a BFT config. Once true, it stays true. */
    get isBft(): boolean;
    /** How many nodes must agree: f + 1, or all listed nodes if there are fewer. One under Raft. */
    get witnesses(): number;
    /**
     * Reads the configs that the nodes' newest blocks refer to. Up to `members` nodes may have the channel.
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
     */
    check(block: Block, source: Node): Promise<void>;
    #private;
}
/**
 * How many members of a BFT channel may be faulty.
 * @param {number} members
 */
export function faultyMax(members: number): number;
