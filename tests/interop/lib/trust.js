'use strict';
// trust.js : tests block verification and refusals in clients/node with four members, of which the first is faulty.

const assert = require('node:assert/strict');
const { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { join } = require('node:path');
const { test } = require('node:test');
const { Client, RefusedError, UnknownOutcomeError } = require('../../../clients/node/lib/index.js');
const { Block, Message, bftConsenters, encode, sha256 } = require('../../../clients/node/lib/messages.js');
const { Orderer } = require('../../../clients/node/lib/orderer.js');
const { Trust } = require('../../../clients/node/lib/trust.js');

function chain(name) {
  const folder = join(__dirname, '../../vectors/ecdsa/chain', name);
  const files = readdirSync(folder).filter((file) => /^o1-\d+\.block$/.test(file));
  return files.sort().map((file) => new Block(readFileSync(join(folder, file))));
}

const [bft, raft] = [chain('bft-four'), chain('raft-three')];

function trust(first, others, genesis) {
  return new Trust([0, 1, 2, 3], genesis, async (node, number) => (node ? others : first)[number]);
}

function altered(block, changes) {
  return Object.assign(Object.create(Block.prototype), block, changes);
}

test('a block needs the signatures of a quorum', async () => {
  const believing = trust(bft, bft, bft[0]);
  for (const block of [...bft].reverse()) await believing.check(block, 0);
  const slot = bft[3].metadata;
  const [first, second] = slot.all(2).map((signature) => encode({ 2: signature }));
  const metadata = new Message(Buffer.concat([encode({ 1: slot.bytes(1) }), first, second, second]));
  await assert.rejects(believing.check(altered(bft[3], { metadata }), 0), /quorum/);
});

test('moved boundaries between entries are rejected', async () => {
  const split = altered(bft[1], { entries: [Buffer.alloc(0), ...bft[1].entries] });
  await assert.rejects(trust(bft, bft, bft[0]).check(split, 0), /data/);
});

// Orderers accept the encodings in the next four tests, and a faulty leader can choose among them.
const config = new Message(bft[0].entries[0]).message(1).bytes(2);

function configBlock(data, channelHeader = encode({ 1: 1 }), padding = Buffer.alloc(0)) {
  const payload = Buffer.concat([encode({ 1: encode({ 1: channelHeader }), 2: data }), padding]);
  return altered(bft[0], { entries: [encode({ 1: payload, 2: 'signature' })] });
}

test('an overwritten map entry is ignored', () => {
  const root = Buffer.concat([encode({ 2: encode({ 1: 'Orderer', 2: '' }) }), new Message(config).message(1).bytes(2)]);
  assert.equal(bftConsenters(configBlock(encode({ 1: encode({ 2: root }) }))).size, 4);
});

test('the parts of an embedded message are merged', () => {
  const split = Buffer.concat([config, encode({ 1: encode({ 2: '' }) })]);
  assert.equal(bftConsenters(configBlock(split, undefined, encode({ 1: '' }))).size, 4);
});

test('a header type has 32 bits', () => {
  assert.ok(configBlock(config, Buffer.from('0881808080808080808001', 'hex')).isConfig());
});

test('groups and mistyped fields are skipped', () => {
  for (const unknown of ['1b0a001b1c1c', '0d00000000']) {
    const entry = Buffer.concat([bft[1].entries[0], Buffer.from(unknown, 'hex')]);
    assert.ok(altered(bft[1], { entries: [entry] }).isWellFormed());
  }
  assert.equal(new Message(Buffer.concat([encode({ 1: 7 }), encode({ 1: '' })])).number(1), 7);
  for (const unbalanced of ['1b', '1c1b']) assert.throws(() => new Message(Buffer.from(unbalanced, 'hex')), RangeError);
});

test('a quorum block of another channel is rejected', async () => {
  const entry = Buffer.from(bft[0].entries[0].toString('latin1').replaceAll('bft-four', 'bft-five'), 'latin1');
  const other = [altered(bft[0], { entries: [entry], dataHash: sha256(entry) })];
  await assert.rejects(trust(other, other, other[0]).check(bft[1], 0), /another channel/);
});

test('one of four members cannot prove that a channel uses Raft', async () => {
  await assert.rejects(trust(raft, bft, raft[0]).learn([{ orderer: 0, newest: raft[1] }], 4), /too few/);
});

test('a block before a migration needs two of four', async () => {
  const entries = [...raft[1].entries, ...raft[1].entries];
  const forged = altered(raft[1], { entries, dataHash: sha256(...entries) });
  const migrated = [...raft.slice(0, 2), ...bft.slice(2)];
  const believing = trust([raft[0], forged], migrated, raft[0]);
  const found = [forged, migrated.at(-1)].map((newest, orderer) => ({ orderer, newest }));
  await believing.learn(found, 4);
  await assert.rejects(believing.check(forged, 0), /1 orderers confirm block 1/);
  await believing.check(raft[1], 1);
});

test('a block after a gap needs two of four', async () => {
  const others = bft.map((block) => altered(block, { previousHash: Buffer.alloc(32) }));
  await assert.rejects(trust(bft, others, bft[0]).check(bft[3], 0), /1 orderers confirm/);
});

test('the last running member needs hash links', async () => {
  await trust(bft, [], bft[0]).check(bft[3], 0);
  const unlinked = [bft[0], altered(bft[1], { previousHash: Buffer.alloc(32) }), ...bft.slice(2)];
  await assert.rejects(trust(unlinked, [], bft[0]).check(bft[3], 0), /another channel/);
});

/** Submits to members that respond with `statuses` and order nothing. No connection is opened. */
async function submit(context, statuses, pending = 0, onSigned = () => {}) {
  const msp = join(__dirname, '../../vectors/ecdsa/crypto/ordererOrganizations/ord.vec.test/orderers/o1.ord.vec.test/msp');
  const orderers = statuses.map((_, index) => ({ address: `127.0.0.1:${index + 1}` }));
  const folder = mkdtempSync(join(tmpdir(), 'trust-'));
  const file = join(folder, 'connection.json');
  writeFileSync(file, JSON.stringify({ channel: 'bft-four', identity: { msp_id: 'OrdererMSP', msp }, orderers }));
  const client = new Client(file, { patience: 2000 });
  rmSync(folder, { recursive: true });
  context.mock.method(Orderer.prototype, 'submit', async function () {
    return { status: statuses[orderers.findIndex(({ address }) => address === this.address)], reason: '', pending };
  });
  context.mock.method(Orderer.prototype, 'block', async () => bft[0]);
  context.mock.method(Orderer.prototype, 'deliver', () => [bft[0]]);
  const transaction = client.sign('an order');
  onSigned(transaction);
  await client.submit(transaction).finally(() => client.close());
}

test('a refusal needs two of four', async (context) => {
  await assert.rejects(submit(context, [403, 403, 403, 403]), RefusedError);
  await assert.rejects(submit(context, [403, 200, 200, 200]), UnknownOutcomeError);
  await assert.rejects(submit(context, [403, 503, 503, 503]), UnknownOutcomeError);
});

test('an unknown outcome of one member does not rule out a resend', async (context) => {
  const signed = [];
  const submitted = submit(context, [503, 503, 503, 503], Infinity, (transaction) => signed.push(transaction));
  await assert.rejects(submitted, UnknownOutcomeError);
  assert.ok(Number.isFinite(signed[0].pendingUntil));
});
