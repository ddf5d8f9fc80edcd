export type Message = import("./messages.js").Message;
/**
 * An orderer organisation's endpoints and CAs.
 */
export type Offer = {
    id: string;
    offered: string[];
    cas: Buffer[];
};
/** The orderer endpoints of a verified config block. */
export class Endpoints {
    /** @param {import('./messages.js').Block} block @param {string[]} listed The addresses in the file. */
    constructor(block: import("./messages.js").Block, listed: string[]);
    /** @type {string[]} */
    addresses: string[];
    number: number;
    isBft: boolean;
    consenters: number;
    /**
     * Whether the addresses lead to most nodes. Raft nodes may share the address of a load balancer.
     * @param {string[]} addresses
     */
    hasMajority(addresses: string[]): boolean;
    /** @param {string} address */
    has(address: string): boolean;
    /**
     * The PEM certificates of each organisation that may vouch for an address, its owners first.
     * @param {string} address
     */
    cas(address: string): {
        id: string;
        cas: Buffer<ArrayBufferLike>[];
    }[];
    #private;
}
/** The addresses that a client uses. */
export class Selection {
    /** @param {string[]} listed */
    constructor(listed: string[]);
    /** Whether the orderers have ever reported their config. */
    isConfirmed: boolean;
    used: string[];
    /** @param {Endpoints} config */
    observe(config: Endpoints): void;
    /**
     * The addresses to probe before an update.
     * @param {Endpoints} config
     */
    candidates(config: Endpoints): string[];
    /**
     * Adds the endpoints that respond and drops the removed ones, if that leaves a majority of the nodes.
     * @param {Endpoints} config
     * @param {string[]} responding
     */
    update(config: Endpoints, responding: string[]): void;
    #private;
}
