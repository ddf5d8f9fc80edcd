export { Endpoints };
export { Selection };
export { includes };
export { validAddresses };
export type Message = import('./messages.js').Message;
export type Offer = {
    id: string;
    offered: string[];
    cas: Buffer[];
};
/**
 * Whether the address is in the list, in any spelling.
 * @param {string[]} addresses @param {string} address
 */
declare const includes: (addresses: string[], address: string) => boolean;
/**
 * Skips the texts that are not addresses.
 * @param {string[]} texts
 */
declare function validAddresses(texts: string[]): string[];
/** The orderer endpoints of a verified config block. */
declare class Endpoints {
    #private;
    number: number;
    isBft: boolean;
    consenters: number;
    /** @type {string[]} */
    addresses: string[];
    /** @param {import('./messages.js').Block} block @param {string[]} listed The addresses in the file. */
    constructor(block: import('./messages.js').Block, listed: string[]);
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
    /**
     * The owner's MSP ID for each listed address at which the owner's CAs come before the file's CAs.
     *
     * A refreshed file lists the nodes of all organisations, but has the CA of only one. A CA that neither config has
     * may be newer than both, or belong to a proxy, so it comes first.
     * @param {string[]} listed @param {Buffer} fileCas @param {Endpoints} genesis
     * @returns {Map<string, string | undefined>}
     */
    likelyIssuers(listed: string[], fileCas: Buffer, genesis: Endpoints): Map<string, string | undefined>;
}
/** The addresses that a client uses. */
declare class Selection {
    #private;
    used: string[];
    /** Whether the orderers have ever reported their config. */
    isConfirmed: boolean;
    /**
     * @param {string[]} listed
     * @param {string[]} [ownNodes]
     */
    constructor(listed: string[], ownNodes?: string[]);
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
}
