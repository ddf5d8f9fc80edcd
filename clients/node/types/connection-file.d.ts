export { connectionAdvice };
export { parseAddress };
export { readConnectionFile };
import { Block, isMalformed, sha256 } from './messages.js';
import { Signer, readIdentity } from './signer.js';
export type TlsFiles = {
    ca: string;
    certificate?: string;
    key?: string;
    server_name?: string;
};
export type Settings = {
    channel: string;
    genesis?: string;
    identity: {
        msp_id: string;
        msp: string;
    };
    tls?: TlsFiles;
    orderers: {
        address: string;
        admin?: string;
    }[];
};
export type Connection = {
    signer: Signer;
    addresses: string[];
    /**
     * The listed nodes that have an admin address, and so belong to the file's operator.
     */
    ownNodes: string[];
    /**
     * Changes when a certificate file does.
     */
    contents: string;
    /**
     * Returns nothing while the files are unusable.
     */
    reload: () => Connection | undefined;
    genesis?: Block;
    genesisPath?: string;
    tls?: {
        ca: Buffer;
        certificate: Buffer | null;
        key: Buffer | null;
        serverName?: string;
    };
};
/**
 * @typedef {object} TlsFiles
 * @property {string} ca
 * @property {string} [certificate]
 * @property {string} [key]
 * @property {string} [server_name]
 */
/**
 * @typedef {object} Settings
 * @property {string} channel
 * @property {string} [genesis]
 * @property {{ msp_id: string, msp: string }} identity
 * @property {TlsFiles} [tls]
 * @property {{ address: string, admin?: string }[]} orderers
 */
/**
 * The loaded contents of a connection file. `tls` is absent without TLS.
 * @typedef {object} Connection
 * @property {Signer} signer
 * @property {string[]} addresses
 * @property {string[]} ownNodes The listed nodes that have an admin address, and so belong to the file's operator.
 * @property {string} contents Changes when a certificate file does.
 * @property {() => Connection | undefined} reload Returns nothing while the files are unusable.
 * @property {Block} [genesis]
 * @property {string} [genesisPath]
 * @property {{ ca: Buffer, certificate: Buffer | null, key: Buffer | null, serverName?: string }} [tls]
 */
/**
 * Reads the connection file and the files that it refers to.
 * @param {string} path
 * @returns {Connection}
 */
declare function readConnectionFile(path: string): Connection;
/** @param {string} text */
declare function parseAddress(text: string): string;
/**
 * The next step after a failed connection.
 * @param {Connection} connection
 */
declare function connectionAdvice({ tls }: Connection): string;
