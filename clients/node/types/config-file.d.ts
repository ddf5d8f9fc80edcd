export { ConfigFile };
export { isOlder };
import { Block, bftEntries, configSequence, encode, sha256 } from './messages.js';
export type SavedConfig = {
    block: Block;
    endpoints: string[];
    isUnverified?: boolean;
};
/**
 * A config block, with its endpoints and those saved before it. They distinguish a removed node from a proxy.
 * `isUnverified` marks a checkpoint in the saved config's format, whose updates nobody has verified.
 * @typedef {{ block: Block, endpoints: string[], isUnverified?: boolean }} SavedConfig
 */
/** The format's name and version, by the file's extension. */
declare const FORMATS: {
    latest: string;
    signed: string;
};
/**
 * BFT configs are newer than all others: one member can sign Raft configs up to any sequence, to hide a migration.
 * @param {Block} config @param {Block} other
 */
declare function isOlder(config: Block, other: Block): boolean;
/** The saved config of the channel with this genesis block. Other processes may update it at any time. */
declare class ConfigFile {
    #private;
    genesis: Block;
    /**
     * @param {Block} genesis @param {string} genesisPath @param {string[]} listed The addresses in the file.
     * @param {keyof typeof FORMATS} extension
     */
    constructor(genesis: Block, genesisPath: string, listed: string[], extension?: keyof typeof FORMATS);
    /**
     * Returns the genesis block if the file is missing or corrupt, or belongs to another chain or version.
     * @returns {SavedConfig}
     */
    read(): SavedConfig;
    /** Throws unless this user may create the file. */
    requireWritable(): void;
    /**
     * Saves a config that has these endpoints, unless the file keeps a newer config.
     * @param {Block} config @param {string[]} endpoints @param {boolean} mayRollBack
     */
    write(config: Block, endpoints: string[], mayRollBack: boolean): void;
}
