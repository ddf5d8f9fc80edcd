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
    /**
     * Whether these responses of the config's nodes confirm another config. On BFT, objections that may all come from
     * faulty members do not count, because the correct members may have moved or replaced their CAs.
     * @param {number} agreeing @param {number} disagreeing
     */
    confirms(agreeing: number, disagreeing: number): boolean;
    /**
     * The listed addresses and the endpoints, each node once.
     * @param {string[]} listed
     */
    withListed(listed: string[]): string[];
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
    /**
     * @param {string[]} listed
     * @param {string[]} [ownNodes]
     */
    constructor(listed: string[], ownNodes?: string[]);
    /** Whether the orderers have ever reported their config. */
    isConfirmed: boolean;
    used: string[];
    /**
     * Records that these addresses are or were endpoints.
     * @param {string[]} endpoints
     */
    observe(endpoints: string[]): void;
    listsAnEndpoint(): boolean;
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
/**
 * Whether the address is in the list, in any spelling.
 * @param {string[]} addresses @param {string} address
 */
export function includes(addresses: string[], address: string): boolean;
/**
 * Skips the texts that are not addresses.
 * @param {string[]} texts
 */
export function validAddresses(texts: string[]): string[];
