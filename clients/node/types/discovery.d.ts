export { Discovery };
import { CONNECT, Orderer, seek } from './orderer.js';
export type Connection = import('./connection-file.js').Connection;
export type Block = import('./messages.js').Block;
export type Test = (orderer: Orderer) => Promise<unknown>;
/** Owns the connections. */
declare class Discovery {
    #private;
    file: import("./connection-file.js").Connection;
    /** @type {Orderer[]} Changes in place. */
    orderers: Orderer[];
    isClosed: boolean;
    /**
     * `newerConfig` resolves to a verified config block after a number, if there is one.
     * @param {Connection} file
     * @param {(known: number) => Promise<Block | undefined>} newerConfig
     */
    constructor(file: Connection, newerConfig: (known: number) => Promise<Block | undefined>);
    close(): void;
    /** Starts a check in the background if one is due. */
    poll(): Promise<void>;
    /**
     * Whether the files have newer certificates than `refused`, which are in use now.
     * @param {import('./signer.js').Signer} refused
     */
    hasRenewed(refused: import('./signer.js').Signer): Promise<boolean>;
}
