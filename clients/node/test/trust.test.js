'use strict';
// Block verification with four members, of which the first is faulty.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { Message, encode, sha256 } = require('../lib/messages.js');
const { ChannelConfig } = require('../lib/config.js');
const { Trust } = require('../lib/trust.js');
const { bft, raft, trust, altered } = require('./fixtures.js');

test('a block needs the signatures of a quorum', async () => {
  const believing = trust(bft, bft, bft[0]);
  for (const block of [...bft].reverse()) await believing.check(block, 0);
  const slot = bft[3].metadata;
  const [first, second] = slot.all(2).map((signature) => encode({ 2: signature }));
  const metadata = new Message(Buffer.concat([encode({ 1: slot.bytes(1) }), first, second, second]));
  await assert.rejects(believing.check(altered(bft[3], { metadata }), 0), /quorum/);
});

test('padded signatures count towards a quorum', () => {
  const slot = bft[1].metadata;
  const pad = (one) => Buffer.concat([one, encode({ 2: Buffer.concat([new Message(one).bytes(2), Buffer.of(0)]) })]);
  const fields = [{ 1: slot.bytes(1) }, ...slot.all(2).map((one) => ({ 2: pad(one) }))];
  const metadata = new Message(Buffer.concat(fields.map(encode)));
  return assert.doesNotReject(trust(bft, bft, bft[0]).check(altered(bft[1], { metadata }), 0));
});

test('a listed consenter counts even without its CA', () => {
  const config = new ChannelConfig(bft[0]);
  const signer = bft[1].metadata.message(2).message(3).uint32(1);
  config.consenters.set(signer, new Message(encode({ 4: 'Org1MSP', 5: config.consenters.get(signer).bytes(5) })));
  assert.equal(config.hasSigned(bft[1]), true);
});

test('moved boundaries between entries are rejected', async () => {
  const split = altered(bft[1], { entries: [Buffer.alloc(0), ...bft[1].entries] });
  await assert.rejects(trust(bft, bft, bft[0]).check(split, 0), /data/);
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

test('a former endpoint gives no second vote', async () => {
  const others = [bft[0], ...bft.slice(1).map((block) => altered(block, { previousHash: Buffer.alloc(32) }))];
  const believing = new Trust([0, 1, 2, 3], bft[0], async (node, number) => (node > 0 ? others : bft)[number]);
  await assert.rejects(believing.check(bft[3], -1), /orderers confirm/);
});

test('invented configs are not followed', async () => {
  const fetched = [];
  const invent = (number) => {
    fetched.push(number);
    return altered(bft[0], { number, lastConfig: number - 1 });
  };
  const believing = new Trust([0, 1, 2, 3], bft[0], async (node, number) => (node ? bft[1] : invent(number)));
  await assert.rejects(believing.check(invent(99), 0), { name: 'UntrustedError' });
  assert.deepEqual(fetched, [99, 98]);
  await believing.observe(0, invent(99));
  await believing.observe(1, bft[0]);
  assert.equal(believing.configClaims()[0].node, 1);
});

test('the last running member needs hash links', async () => {
  await trust(bft, [], bft[0]).check(bft[3], 0);
  const unlinked = [bft[0], altered(bft[1], { previousHash: Buffer.alloc(32) }), ...bft.slice(2)];
  await assert.rejects(trust(unlinked, [], bft[0]).check(bft[3], 0), /another channel/);
});

test('a Raft block needs the signature of an orderer', async () => {
  const believing = trust(raft, raft, raft[0]);
  for (const block of [...raft].reverse()) await believing.check(block, 0);
  for (const signature of ['', raft[2].metadata.bytes(2)]) {
    const metadata = new Message(encode({ 1: raft[1].metadata.bytes(1), 2: signature }));
    await assert.rejects(believing.check(altered(raft[1], { metadata }), 0), /signature/);
  }
});
