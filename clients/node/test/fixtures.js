'use strict';
// Recorded chains, and clients whose orderers are mocks.

const { sign } = require('node:crypto');
const { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { join } = require('node:path');
const { Client, RefusedError, UnavailableError } = require('../lib/index.js');
const { Block, HeaderType, Message, encode, sha256 } = require('../lib/messages.js');
const { Certificate } = require('../lib/certificate.js');
const { readConnectionFile } = require('../lib/connection-file.js');
const { Deadline } = require('../lib/deadline.js');
const { Orderer } = require('../lib/orderer.js');
const { createTransaction } = require('../lib/saved.js');
const { newNonce, readIdentity } = require('../lib/signer.js');
const { Answer, Disposition } = require('../lib/statuses.js');
const { Trust } = require('../lib/trust.js');

function chain(name) {
  const folder = join(__dirname, '../../../tests/vectors/ecdsa/chain', name);
  const files = readdirSync(folder).filter((file) => /^o1-\d+\.block$/.test(file));
  return files.sort().map((file) => new Block(readFileSync(join(folder, file))));
}

const [bft, raft] = [chain('bft-four'), chain('raft-three')];

function trust(first, others, genesis) {
  return new Trust([0, 1, 2, 3], genesis, async (node, number) => (node ? others : first)[number]);
}

function altered(block, changes) {
  return Object.assign(new Block(Buffer.alloc(0)), block, changes);
}

function configBlock(data, channelHeader = encode({ 1: 1 }), padding = Buffer.alloc(0)) {
  const payload = Buffer.concat([encode({ 1: encode({ 1: channelHeader }), 2: data }), padding]);
  return altered(bft[0], { entries: [encode({ 1: payload, 2: 'signature' })] });
}

const ORDERERS = join(__dirname, '../../../tests/vectors/ecdsa/crypto/ordererOrganizations/ord.vec.test');

function signature({ creator, key }, message) {
  const certificate = new Certificate(new Message(creator).bytes(2));
  // Only signatures with a low S are valid.
  for (;;) {
    const candidate = sign('sha256', message, key);
    if (certificate.hasSigned(message, candidate, 'sha256')) return candidate;
  }
}

function signed(block, msp) {
  const identity = readIdentity('OrdererMSP', join(ORDERERS, msp));
  const [value, header] = [encode({ 1: encode({ 1: block.lastConfig }) }), encode({ 1: identity.creator })];
  const entry = encode({ 1: header, 2: signature(identity, Buffer.concat([value, header, block.headerBytes()])) });
  return altered(block, { metadata: new Message(encode({ 1: value, 2: entry })) });
}

const msp = join(
  __dirname,
  '../../../tests/vectors/ecdsa/crypto/peerOrganizations/org1.vec.test/users/User1@org1.vec.test/msp',
);
const FORBIDDEN = new Answer(Disposition.INVALID, 'forbidden', 403);
const [PAUSED, LOST] = [new Answer(Disposition.RETRY, 'paused'), new Answer(Disposition.UNKNOWN, 'no response')];
const ordered = (block) => Answer.read(encode({ 1: 200, 12: Disposition.ORDERED, 13: block }), true);
const stale = (height) => Answer.read(encode({ 1: 503, 12: Disposition.STALE, 15: height }), true);

function withConnectionFile(length, changes, read) {
  const orderers = Array.from({ length }, (_, port) => ({ address: `127.0.0.1:${port}` }));
  const folder = mkdtempSync(join(tmpdir(), 'trust-'));
  const settings = { channel: 'bft-four', identity: { msp_id: 'Org1MSP', msp }, orderers, ...changes };
  try {
    writeFileSync(join(folder, 'connection.json'), JSON.stringify(settings));
    return read(join(folder, 'connection.json'));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function clientWith(length = 1, changes = {}, patience = 600_000) {
  return withConnectionFile(length, changes, (file) => new Client(file, { patience }));
}

/** Like `prepare` at height 1, but without a client, so that no orderer is asked. */
function prepared(data = 'x') {
  const { signer } = withConnectionFile(1, {}, readConnectionFile);
  return createTransaction(signer.envelope(HeaderType.MESSAGE, Buffer.from(data), newNonce()), 1, true);
}

/** Four BFT or fewer Raft members, which are silent without an answer. No connection is opened. */
function members(answers, isOld = false) {
  const copies = [];
  // A call times out after four attempts.
  Deadline.prototype.hasPassed = function () {
    this.attempts = (this.attempts ?? 0) + 1;
    return this.attempts > 3;
  };
  Orderer.prototype.ping = async () => {};
  Orderer.prototype.deliver = () => (answers.length === 4 ? bft : raft).slice(0, 1);
  Orderer.prototype.submit = async function (request, isIdempotent) {
    const [member, height] = [Number(this.address.at(-1)), new Message(request).number(14)];
    if (isIdempotent && isOld) return Answer.read(encode({ 1: 400 }), true);
    if (isIdempotent && !height && answers[member]) return stale(1 + 5 * copies.length);
    copies.push({ member, height });
    return answers[member] ?? new Promise(() => {});
  };
  return { client: clientWith(answers.length), copies };
}

const NODE = 'orderers/o1.ord.vec.test/msp';

function extended(blocks, entries, lastConfig = 0, signer = NODE) {
  const header = { number: blocks.length, previousHash: blocks.at(-1).hash(), dataHash: sha256(...entries) };
  return [...blocks, signed(altered(raft[1], { ...header, entries, lastConfig }), signer)];
}

/** A node with an empty chain is down. `alone` replaces its block in requests for only that block. */
function serving(chains, alone) {
  Orderer.prototype.ping = async () => {};
  Orderer.prototype.deliver = function (request) {
    const [blocks, seek] = [chains[this.address.at(-1)], new Message(request).message(1).message(2)];
    if (!blocks.length) throw new UnavailableError('down');
    const number = (at) => (at.all(1).length ? blocks.length - 1 : at.message(3).number(1));
    const [first, last] = [seek.message(1), seek.message(2)].map(number);
    if (!blocks[first] || blocks.slice(first, last + 1).includes(null))
      throw new RefusedError('not found', { status: 404 });
    return first === last && first === alone?.number ? [alone] : blocks.slice(first, last + 1);
  };
  return clientWith(chains.length, { channel: 'raft-three' }, 0);
}

module.exports = {
  NODE,
  ORDERERS,
  extended,
  serving,
  bft,
  raft,
  trust,
  altered,
  configBlock,
  signature,
  signed,
  msp,
  FORBIDDEN,
  PAUSED,
  LOST,
  ordered,
  stale,
  clientWith,
  prepared,
  members,
};
