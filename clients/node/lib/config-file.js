'use strict';
// The files beside the genesis block that hold a verified config (docs/spec/clients.md).

const { randomBytes } = require('node:crypto');
const fs = require('node:fs');
const { dirname } = require('node:path');
const { copyOwner } = require('./cursor.js');
const { includes, validAddresses } = require('./endpoints.js');
const { BLOCK_BYTES_MAX, readFile } = require('./files.js');
const { Block, bftEntries, configSequence, encode, sha256 } = require('./messages.js');

/**
 * A config block, with its endpoints and those saved before it. They distinguish a removed node from a proxy.
 * `isUnverified` marks a checkpoint in the saved config's format, whose updates nobody has verified.
 * @typedef {{ block: Block, endpoints: string[], isUnverified?: boolean }} SavedConfig
 */

/** The format's name and version, by the file's extension. */
const FORMATS = { latest: 'ordain-saved-config 1', signed: 'ordain-signed-config 1' };
/** Limits the growth of the file while an organisation keeps changing its endpoints. */
const ENDPOINTS_MAX = 1024;
/** The longest DNS name, with a port. */
const ADDRESS_BYTES_MAX = 260;

/** @param {Block} config */
const isBft = (config) => bftEntries(config).length > 0;

/**
 * BFT configs are newer than all others: one member can sign Raft configs up to any sequence, to hide a migration.
 * @param {Block} config @param {Block} other
 */
function isOlder(config, other) {
  return isBft(config) === isBft(other) ? configSequence(config) < configSequence(other) : isBft(other);
}

/** The saved config of the channel with this genesis block. Other processes may update it at any time. */
class ConfigFile {
  #path;
  #listed;
  #format;

  /**
   * @param {Block} genesis @param {string} genesisPath @param {string[]} listed The addresses in the file.
   * @param {keyof typeof FORMATS} extension
   */
  constructor(genesis, genesisPath, listed, extension = 'latest') {
    this.genesis = genesis;
    this.#listed = listed;
    this.#format = FORMATS[extension];
    this.#path = `${genesisPath}.${extension}`;
  }

  /**
   * Returns the genesis block if the file is missing or corrupt, or belongs to another chain or version.
   * @returns {SavedConfig}
   */
  read() {
    try {
      // Reading a pipe would block.
      const file = fs.statSync(this.#path).isFile() ? readFile(this.#path, BLOCK_BYTES_MAX) : Buffer.of();
      const [firstLine, body] = splitLine(file);
      const isOwn = firstLine === this.#firstLine(this.#format, body);
      if (isOwn || firstLine === this.#firstLine(FORMATS.latest, body)) {
        const [endpoints, content] = splitLine(body);
        const block = new Block(content);
        if (block.isConfig()) return { block, endpoints: validAddresses(endpoints.split(' ')), isUnverified: !isOwn };
      }
    } catch {
      // The next write replaces the file.
    }
    return { block: this.genesis, endpoints: [] };
  }

  /** Throws unless this user may create the file. */
  requireWritable() {
    fs.accessSync(dirname(this.#path), fs.constants.W_OK);
  }

  /**
   * Saves a config that has these endpoints, unless the file keeps a newer config.
   * @param {Block} config @param {string[]} endpoints @param {boolean} mayRollBack
   */
  write(config, endpoints, mayRollBack) {
    const temporary = `${this.#path}.${randomBytes(8).toString('hex')}.tmp`;
    const file = fs.openSync(temporary, 'wx', 0o644);
    try {
      fs.writeFileSync(file, this.#encode(config, endpoints));
      copyOwner(this.#path, file);
      fs.fsyncSync(file);
      // This check comes last, because another process may have saved a config during the sync.
      const old = this.read().block;
      if (!isOlder(config, old) || (mayRollBack && isBft(config) === isBft(old))) fs.renameSync(temporary, this.#path);
    } finally {
      fs.closeSync(file);
      fs.rmSync(temporary, { force: true });
    }
  }

  /** @param {Block} config @param {string[]} endpoints */
  #encode(config, endpoints) {
    const former = this.read().endpoints;
    // Otherwise an organisation could displace the listed nodes, which would then count as proxies.
    const ranked = [...endpoints, ...former.filter((one) => includes(this.#listed, one)), ...former];
    const all = [...new Set(ranked)].filter((one) => one.length <= ADDRESS_BYTES_MAX).slice(0, ENDPOINTS_MAX);
    const header = encode({ 1: config.number, 2: config.previousHash, 3: config.dataHash });
    const block = encode({ 1: header, 2: encode({ 1: config.entries[0] ?? '' }) });
    const body = Buffer.concat([Buffer.from(`${all.join(' ')}\n`), block]);
    return Buffer.concat([Buffer.from(`${this.#firstLine(this.#format, body)}\n`), body]);
  }

  /** @param {string} format @param {Buffer} body */
  #firstLine(format, body) {
    return `${format} ${this.genesis.hash().toString('hex')} ${sha256(body).toString('hex')}`;
  }
}

/**
 * @param {Buffer} content
 * @returns {[string, Buffer]}
 */
function splitLine(content) {
  const end = content.indexOf('\n');
  return [content.toString('utf8', 0, end), content.subarray(end + 1)];
}

exports.ConfigFile = ConfigFile;
exports.isOlder = isOlder;
