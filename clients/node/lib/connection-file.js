'use strict';
// Reads the connection file: the channel, the client identity and the nodes (docs/start.md).

const { X509Certificate } = require('node:crypto');
const { readFileSync } = require('node:fs');
const { dirname, resolve } = require('node:path');
const { FileError } = require('./errors.js');
const { Block, sha256 } = require('./messages.js');
const { Signer, readIdentity } = require('./signer.js');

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
 * @property {{ address: string }[]} orderers
 */

/**
 * The loaded contents of a connection file. `tls` is absent without TLS.
 * @typedef {object} Connection
 * @property {Signer} signer
 * @property {string[]} addresses
 * @property {Block} [genesis]
 * @property {{ ca: Buffer, certificate: Buffer | null, key: Buffer | null, serverName?: string }} [tls]
 */

/**
 * Reads the connection file and the files that it refers to.
 * @param {string} path
 * @returns {Connection}
 */
function readConnectionFile(path) {
  try {
    /** @type {Settings} */
    const settings = JSON.parse(readFileSync(path, 'utf8').replace(/^\uFEFF/, ''));
    return open(settings, dirname(path));
  } catch (error) {
    throw new FileError(`${path}: ${error instanceof Error ? error.message : error}`, { cause: error });
  }
}

/**
 * @param {Settings} settings
 * @param {string} folder
 * @returns {Connection}
 */
function open({ channel, genesis: genesisFile, identity, orderers, tls }, folder) {
  if (!channel || !identity?.msp_id || !identity.msp || !orderers?.length) {
    throw new Error('channel, identity (with msp_id and msp) and orderers are required');
  }
  const addresses = orderers.map((orderer) => orderer.address);
  /** @param {string | undefined} file */
  const read = (file) => (file ? readFileSync(resolve(folder, file)) : null);
  const certificate = read(tls?.certificate);
  const hash = certificate ? sha256(new X509Certificate(certificate).raw) : Buffer.alloc(0);
  const signer = new Signer(channel, readIdentity(identity.msp_id, resolve(folder, identity.msp)), hash);
  const genesis = genesisFile ? new Block(readFileSync(resolve(folder, genesisFile))) : undefined;
  if (!tls) return { signer, addresses, genesis };
  const ca = readFileSync(resolve(folder, tls.ca));
  return { signer, addresses, genesis, tls: { ca, certificate, key: read(tls.key), serverName: tls.server_name } };
}

module.exports = { readConnectionFile };
