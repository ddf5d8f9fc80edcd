'use strict';
// Reads the connection file: the channel, the client identity and the nodes (docs/start.md).

const { X509Certificate, createPrivateKey } = require('node:crypto');
const { dirname, resolve } = require('node:path');
const { FileError } = require('./errors.js');
const { BLOCK_BYTES_MAX, readFile, readText } = require('./files.js');
const { Block, isMalformed, sha256 } = require('./messages.js');
const { Signer, readIdentity } = require('./signer.js');

const IDENTITY = { msp_id: '', msp: '' };
const TLS = { ca: '', 'certificate?': '', 'key?': '', 'server_name?': '' };
/** A question mark indicates an optional field. */
const SCHEMA = {
  channel: '',
  'genesis?': '',
  identity: IDENTITY,
  'identities?': [IDENTITY],
  'tls?': TLS,
  'admin_tls?': TLS,
  'operations_tls?': TLS,
  orderers: [{ address: '', 'admin?': '', 'operations?': '' }],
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
function readConnectionFile(path) {
  try {
    const text = readText(path).toString();
    if (text.includes('\0')) {
      throw new Error('found a NUL character, as in UTF-16 without a byte-order mark; save it as UTF-8 text');
    }
    const settings = JSON.parse(text);
    if (settings?.organizations) {
      throw new Error('this is a Fabric connection profile; write a connection file (docs/start.md)');
    }
    validate(settings, SCHEMA, '');
    return open(settings, resolve(dirname(path)));
  } catch (error) {
    throw new FileError(`${path}: ${/** @type {Error} */ (error).message}`, { cause: error });
  }
}

/**
 * @param {Settings} settings
 * @param {string} folder
 * @returns {Connection}
 */
function open(settings, folder) {
  const { channel, genesis, identity, orderers, tls: tlsFiles } = settings;
  if (!/^[a-z][a-z0-9.-]{0,248}$/.test(channel)) {
    throw new Error(`channel '${channel}' is invalid: use a-z, digits, '.' and '-', and start with a letter`);
  }
  if (!orderers.length) throw new Error('orderers is empty');
  const addresses = orderers.map((orderer) => parseAddress(orderer.address));
  const tls = tlsFiles ? loadTls(tlsFiles, folder) : undefined;
  const hash = tls?.certificate ? sha256(new X509Certificate(tls.certificate).raw) : Buffer.alloc(0);
  const loaded = readIdentity(identity.msp_id, resolve(folder, identity.msp));
  const contents = [loaded.creator, tls?.ca, tls?.certificate].join();
  const reload = () => {
    try {
      return open(settings, folder);
    } catch {
      return undefined;
    }
  };
  return {
    signer: new Signer(channel, loaded, hash),
    addresses,
    ownNodes: addresses.filter((_, index) => orderers[index]?.admin),
    tls,
    contents,
    reload,
    genesis: genesis ? loadGenesis(resolve(folder, genesis)) : undefined,
    genesisPath: genesis && resolve(folder, genesis),
  };
}

/** @param {any} value @param {any} schema @param {string} name */
function validate(value, schema, name) {
  if (value === undefined || value === null) throw new Error(`${name || 'the content'} is missing`);
  if (typeof value !== typeof schema || Array.isArray(value) !== Array.isArray(schema)) {
    const container = Array.isArray(schema) ? 'a list' : 'an object';
    throw new Error(`${name || 'the content'} must be ${schema === '' ? 'a string' : container}`);
  }
  if (Array.isArray(value)) {
    value.forEach((element, index) => validate(element, schema[0], `${name}[${index}]`));
  } else if (typeof value === 'object') {
    const [fields, prefix] = [Object.keys(schema).map((key) => key.replace('?', '')), name && `${name}.`];
    const unknown = Object.keys(value).find((key) => !fields.includes(key));
    // A misspelt `genesis` or `tls` must not turn off a verification.
    if (unknown) throw new Error(`unknown field ${prefix}${unknown}; delete it, or use one of ${fields.join(', ')}`);
    for (const key of fields.filter((field) => field in schema || (value[field] ?? null) !== null)) {
      validate(value[key], schema[key] ?? schema[`${key}?`], prefix + key);
    }
  }
}

/** @param {string} text */
function parseAddress(text) {
  const [, address, port] = /^(?:\w+:\/\/)?((?:[\w.-]+|\[[\w:.%]+\]):(\d+))\/*$/.exec(text.trim()) ?? [];
  if (address && Number(port) <= 65535) return address;
  throw new Error(`'${text}' is not a valid address; expected HOST:PORT, such as orderer.example.com:7050`);
}

/** @param {TlsFiles} files @param {string} folder */
function loadTls(files, folder) {
  /** @param {string | undefined} file */
  const read = (file) => (file ? readText(resolve(folder, file)) : null);
  const [ca, certificate, key] = [read(files.ca), read(files.certificate), read(files.key)];
  if (!ca?.includes('CERTIFICATE-----')) throw new Error(`tls.ca: ${files.ca} has no PEM certificate`);
  if (!certificate !== !key) throw new Error('tls.certificate and tls.key must be specified together');
  try {
    if (certificate && key && !new X509Certificate(certificate).checkPrivateKey(createPrivateKey(key))) {
      throw new Error('the key does not match the certificate');
    }
  } catch (cause) {
    throw new Error(`tls.certificate ${files.certificate} with tls.key ${files.key}: ${cause}`, { cause });
  }
  return { ca, certificate, key, serverName: files.server_name };
}

/** @param {string} path */
function loadGenesis(path) {
  try {
    const block = new Block(readFile(path, BLOCK_BYTES_MAX));
    if (block.number === 0 && block.isConfig() && block.hasItsData()) return block;
  } catch (error) {
    if (!isMalformed(error)) throw error;
  }
  throw new Error(`${path} is not a genesis block: expected an intact config block with number 0`);
}

/**
 * The next step after a failed connection.
 * @param {Connection} connection
 */
function connectionAdvice({ tls }) {
  if (!tls) return 'check that the node is running; if it uses TLS, add tls to the connection file';
  if (tls.certificate && Date.parse(new X509Certificate(tls.certificate).validTo) < Date.now()) {
    return "the TLS client certificate has expired: renew it, or correct this machine's clock";
  }
  return (
    'check that the node is running; if TLS fails, check tls.ca and tls.server_name, whether the node ' +
    "requires a client certificate, and this machine's clock"
  );
}

exports.connectionAdvice = connectionAdvice;
exports.parseAddress = parseAddress;
exports.readConnectionFile = readConnectionFile;
