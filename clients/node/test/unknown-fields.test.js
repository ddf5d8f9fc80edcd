'use strict';
// Inserts unknown fields at random positions of each kind of message that a client reads from a node.

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { join } = require('node:path');
const { Readable } = require('node:stream');
const { test } = require('node:test');
const grpc = require('@grpc/grpc-js');
const { ChannelConfig } = require('../lib/config.js');
const messages = require('../lib/messages.js');
const { Orderer } = require('../lib/orderer.js');
const { readContent } = require('../lib/saved.js');
const { Answer } = require('../lib/statuses.js');
const { transactions } = require('../lib/transaction.js');
const { altered, bft, raft } = require('./fixtures.js');
const { BATCH_SIZE, updated } = require('./updates.js');

const { Message, encode, sha256 } = messages;

/** Field 99 with each wire type, and the greatest field number. The group contains fields with known numbers. */
const UNKNOWN = [
  '9806ff01',
  '99060102030405060708',
  '9a06020801',
  '9b06080112000b0c9c06',
  '9d0601020304',
  'f8ffffff0f00',
];
/** No known field has a fixed size, so Fabric skips these too. */
const MISTYPED = ['0d01020304', '110102030405060708'];
const SEEDS = 20;

// A schema has the fields that contain messages. A map entry may instead select the schema of its value by its key.
const BLOCK = { 1: {}, 2: {}, 3: { 1: { 2: {} } } };
const HEADER = { 1: { 3: {} }, 2: {} };
const VALUE = {
  MSP: { 2: { 2: { 8: {}, 11: { 2: {}, 3: {}, 4: {}, 5: {} } } } },
  Orderers: { 2: { 1: {} } },
  Capabilities: { 2: { 1: {} } },
  ...Object.fromEntries(['BatchTimeout', 'ConsensusType', 'Endpoints'].map((key) => [key, { 2: {} }])),
};
const GROUP = { 3: VALUE, 4: { 2: { 2: { 2: {} } } } };
GROUP[2] = { 2: GROUP };

/** Yields the number, the encoding and any length-delimited value of each field. */
function* fields(content) {
  let at = 0;
  const varint = () => (content[at++] > 127 ? (content[at - 1] & 127) + 128 * varint() : content[at - 1]);
  while (at < content.length) {
    const [start, tag, size] = [at, varint(), varint()];
    const value = tag & 7 ? content.subarray(at, (at += size)) : undefined;
    yield { number: tag >> 3, encoded: content.subarray(start, at), value };
  }
}

function extended(content, schema, below) {
  const key = new Message(content).bytes(1).toString();
  const inner = schema === VALUE && key in VALUE ? { 2: VALUE[key] } : schema;
  const parts = [...fields(content)].map(({ number, encoded, value }) =>
    value?.length && inner[number] ? encode({ [number]: extended(value, inner[number], below) }) : encoded,
  );
  const all = [...UNKNOWN, ...MISTYPED];
  for (let count = 0; count < 2; count++) {
    parts.splice(below(parts.length + 1), 0, Buffer.from(all[below(all.length)], 'hex'));
  }
  return Buffer.concat(parts);
}

async function assertIgnored(content, schema, read) {
  const expected = await read(content);
  for (let seed = 0; seed < SEEDS; seed++) {
    let state = Buffer.of(seed);
    const below = (limit) => (state = sha256(state)).readUInt32BE() % limit;
    assert.deepEqual(await read(extended(content, schema, below)), expected, `seed ${seed}`);
  }
}

/** Returns an orderer that sends this response to any request. */
function responding(context, response) {
  const respond = () => Object.assign(Readable.from([response]), { cancel() {} });
  context.mock.method(grpc.Client.prototype, 'makeServerStreamRequest', respond);
  return new Orderer('127.0.0.1:0', {});
}

test('broadcast responses keep their meaning', async () => {
  for (const response of [encode({ 1: 200, 12: 1, 13: 7, 14: 3 }), encode({ 1: 503, 2: 'no Raft leader' })]) {
    await assertIgnored(response, {}, (one) => [false, true].map((mode) => Answer.read(one, mode)));
  }
});

test('statements and statuses keep their meaning', (context) =>
  assertIgnored(encode({ 1: 200, 2: 'node', 3: 'signature' }), {}, async (response) => {
    const orderer = responding(context, response);
    return [await orderer.signStatement(), await Array.fromAsync(orderer.deliver(undefined, 1000))];
  }));

test('delivered blocks stay valid', async (context) => {
  for (const [name, [genesis]] of Object.entries({ 'bft-four': bft, 'raft-three': raft })) {
    const recorded = readFileSync(join(__dirname, '../../../tests/vectors/ecdsa/chain', name, 'o1-001.block'));
    await assertIgnored(encode({ 2: recorded }), { 2: BLOCK }, async (response) => {
      const block = await responding(context, response).block(undefined, 1000);
      assert.ok(block.hasItsData() && block.isWellFormed() && new ChannelConfig(genesis).hasSigned(block));
      return [block.hash(), block.lastConfig];
    });
  }
});

test('transactions keep their content', () =>
  assertIgnored(raft[1].entries[0], { 1: { 1: HEADER } }, (entry) => {
    const { creator, nonce, data } = readContent(entry);
    const [found] = transactions('raft-three', altered(raft[1], { entries: [entry] }));
    return [creator, nonce, data, found.data, found.txId, found.claimedMspId, found.time];
  }));

test('configs keep their content', async () => {
  for (const [genesis, next] of [bft, raft]) {
    await assertIgnored(genesis.entries[0], { 1: { 1: HEADER, 2: { 1: { 2: GROUP } } } }, (entry) => {
      const block = altered(genesis, { entries: [entry] });
      const config = new ChannelConfig(block);
      assert.ok(config.hasSigned(next));
      return [
        config.channel,
        messages.configSequence(block),
        messages.batchTimeout(block),
        messages.ordererOrgs(block).map(({ msp, endpoints }) => [msp.all(9), endpoints.all(1)]),
        messages.bftConsenters(block),
        messages.raftEntries(block).map((one) => one.bytes(1)),
      ];
    });
  }
});

test('config updates stay authorised', () => {
  // The values and policies are compared with the update's, which are signed.
  const group = { 3: { 2: {} }, 4: { 2: { 2: {} } } };
  group[2] = { 2: group };
  const schema = { 1: { 2: { 1: { 2: group }, 2: { 1: { 2: { 2: {} } } } } } };
  return assertIgnored(updated(raft[0], BATCH_SIZE), schema, (entry) => {
    const config = new ChannelConfig(altered(raft[1], { entries: [entry] }));
    return config.verifyUpdate(new ChannelConfig(raft[0])).unverified.size;
  });
});
