'use strict';
// Positions, and the config under which a stream verifies its blocks.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { Cursor, PositionLostError } = require('../lib/index.js');
const { NODE, altered, extended, raft, serving } = require('./fixtures.js');
const { BATCH_SIZE, NODES_ONLY, updated } = require('./updates.js');

const ADMIN = 'users/Admin@ord.vec.test/msp';
const [DATA] = raft[1].entries;
/** A config under which ADMIN can no longer sign blocks. */
const CLOSED = updated(raft[0], NODES_ONLY);

async function positions(client, start = 0) {
  const found = [];
  for await (const { position } of client.follow(start, { until: 'end', dropRepeats: false })) found.push(position);
  return found;
}

const BLOCKS = extended(extended([raft[0]], [DATA, DATA]), [DATA, DATA]);
const LAST = `raft-three:2:1:${BLOCKS[2].hash().toString('hex')}`;

test('follow resumes after each position', async () => {
  const client = serving([BLOCKS]);
  const every = await positions(client);
  assert.deepEqual(every.slice(3), [LAST]);
  for (const [index, position] of every.entries()) {
    assert.deepEqual(await positions(client, position), every.slice(index + 1));
  }
});

test('a position is lost on a different chain', async () => {
  const client = serving([extended(BLOCKS.slice(0, 2), [DATA, DATA, DATA])]);
  await assert.rejects(positions(client, LAST), PositionLostError);
  await assert.rejects(client.follow(LAST).next(), PositionLostError);
});

test('a position is not lost while the nodes may lag', async () => {
  const lagging = BLOCKS.slice(0, 2);
  for (const chains of [[BLOCKS.slice(0, 1)], [lagging, lagging], [lagging, []]]) {
    const client = serving(chains);
    await assert.rejects(positions(client, LAST), /UnavailableError: .* lack block 2/);
    await assert.rejects(client.follow(LAST).next(), /UnavailableError: .* lack block 2/);
  }
});

test('a cursor file is valid on a lagging node', async () => {
  const chains = [BLOCKS];
  const [client, cursor] = [serving(chains), new Cursor('absent.cursor')];
  cursor.place = (await client.follow(2).next()).value.place;
  chains[0] = BLOCKS.slice(0, 2);
  assert.deepEqual(await positions(client, cursor), []);
  chains[0] = BLOCKS;
  assert.deepEqual(await positions(client, cursor), [LAST]);
});

test('a malformed or foreign position is rejected', async () => {
  const changed = [':-2:', ':02:', '::', ':'].map((block) => LAST.replace(':2:', block));
  for (const text of ['', LAST.slice(0, -1), `${LAST}\n`, `other-${LAST}`, ...changed]) {
    await assert.rejects(positions(serving([BLOCKS]), text), RangeError);
  }
});

const UPDATED = extended(extended(extended([raft[0]], [DATA], 0, ADMIN), [CLOSED], 2), [DATA], 2);

test('a block that names an older config is rejected', async () => {
  for (const signer of [ADMIN, NODE]) {
    const client = serving([extended(UPDATED, [DATA], 0, signer)]);
    for (const start of [0, 4]) await assert.rejects(positions(client, start), /UntrustedError: block 4 /);
  }
});

test('a config block is verified under the config of the stream', () => {
  const entry = updated(UPDATED[2], BATCH_SIZE);
  const client = serving([extended(UPDATED, [entry], 4, ADMIN)], altered(UPDATED[3], { lastConfig: 0 }));
  return assert.rejects(positions(client), /UntrustedError: block 4 /);
});

test('the first block cannot hide that it is a config', () => {
  const client = serving([extended(extended(UPDATED.slice(0, 2), [CLOSED], 0, ADMIN), [DATA], 0, ADMIN)]);
  return assert.rejects(positions(client, 2), /UntrustedError: block 3 /);
});

test('a resumed stream keeps a config that the node hides', async () => {
  const other = extended(extended(UPDATED.slice(0, 2), [DATA]), [DATA]);
  for (const hidden of [[null, UPDATED[3]], [other[2], UPDATED[3]], [other[2], null], other.slice(2)]) {
    const chains = [extended(UPDATED, [DATA], 2)];
    const client = serving(chains);
    const last = (await positions(client)).at(-1);
    chains[0] = extended(extended(UPDATED, [DATA], 0, ADMIN), [DATA], 0, ADMIN);
    chains[0].splice(2, 2, ...hidden);
    await assert.rejects(positions(client, last), /UntrustedError: block 4 is not signed/);
  }
});

test('earlier blocks and a restored chain stay readable', async () => {
  const chains = [UPDATED];
  const client = serving(chains);
  assert.deepEqual(await positions(client), await positions(client, 1));
  chains[0] = extended(extended(extended(UPDATED.slice(0, 2), [DATA]), [DATA]), [DATA]);
  for (const start of [3, 4]) assert.equal((await positions(client, start)).length, 5 - start);
});
