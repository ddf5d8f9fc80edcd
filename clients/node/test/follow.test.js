'use strict';
// Positions, and the config under which a stream verifies its blocks.

const assert = require('node:assert/strict');
const { mkdtempSync, rmSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { join } = require('node:path');
const { test } = require('node:test');
const { ChannelConfig } = require('../lib/config.js');
const { ClosedError, Cursor, PositionLostError, UnavailableError } = require('../lib/index.js');
const { Message } = require('../lib/messages.js');
const { Orderer } = require('../lib/orderer.js');
const { NODE, altered, bft, extended, raft, serving, trust } = require('./fixtures.js');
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

test('a cursor file is valid on a lagging node', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'follow-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const chains = [BLOCKS];
  const [client, cursor] = [serving(chains), new Cursor(join(folder, 'cursor'))];
  cursor.place = (await client.follow(2, { dropRepeats: false }).next()).value.place;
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

/** Adds small blocks. */
function grown(blocks, count, lastConfig = 0, signer = NODE) {
  return count ? grown(extended(blocks, [DATA], lastConfig, signer), count - 1, lastConfig, signer) : blocks;
}

/** The numbers of the blocks that `follow` returns before it rejects with `error`. */
async function blocksBefore(client, error) {
  const found = [];
  const read = async () => {
    for await (const { block } of client.follow(0, { until: 'end', dropRepeats: false })) found.push(block);
  };
  await assert.rejects(read(), error);
  return found;
}

const UNSIGNED = { metadata: new Message(Buffer.alloc(0)) };
/** Its runs end with the blocks 0, 2, 6 and 14. */
const LONG = grown([raft[0]], 14);

test('only the last signature of each run is checked', async (context) => {
  const checks = context.mock.method(ChannelConfig.prototype, 'hasSigned').mock;
  const checked = async (blocks) => {
    checks.resetCalls();
    assert.equal((await positions(serving([blocks]))).length, 14);
    return checks.calls.map((call) => call.arguments[0].number);
  };
  assert.deepEqual(await checked(LONG), [2, 6, 14]);
  assert.deepEqual(await checked(LONG.map((block) => altered(block, { size: 1 << 19 }))), [2, 4, 6, 8, 10, 12, 14]);
});

test('no block of a run is returned without a signature that covers it', async () => {
  const forged = grown(LONG.slice(0, 9), 6).map((one) => (one.number < 9 ? one : altered(one, UNSIGNED)));
  const replaced = altered(extended(LONG.slice(0, 9), [DATA, DATA])[9], UNSIGNED);
  const changed = [{ entries: [DATA, DATA] }, { entries: [DATA.subarray(0, 9), DATA.subarray(9)] }, { lastConfig: 1 }];
  const others = [replaced, ...changed.map((changes) => altered(LONG[9], changes))];
  for (const blocks of [forged, ...others.map((block) => LONG.with(9, block))]) {
    assert.deepEqual(await blocksBefore(serving([blocks]), /UntrustedError: block 9 /), [1, 2, 3, 4, 5, 6, 7, 8]);
  }
});

test('a run cannot hide a config block', async () => {
  const blocks = grown(extended(LONG.slice(0, 4), [CLOSED], 0), 2, 0, ADMIN);
  assert.deepEqual(await blocksBefore(serving([blocks]), /UntrustedError: block 4 /), [1, 2, 3]);
});

test('a run on a BFT channel needs a quorum, but no confirmation', async () => {
  const end = bft.findIndex((block) => block.number && block.isConfig());
  const [run, known] = [bft.slice(1, end < 0 ? undefined : end + 1), trust([bft[0]], [bft[0]], bft[0])];
  await known.check(bft[0], 0);
  const verifies = (blocks) => known.verifiesRun(bft[0], blocks, 0, known.configOf(bft[0]));
  assert.equal(await verifies(run.with(-1, altered(run.at(-1), UNSIGNED))), false);
  assert.equal(await verifies(run.with(0, altered(run[0], UNSIGNED))), true);
});

test('a stream that times out after a block is reopened without a warning', async (context) => {
  const [client, { deliver }] = [serving([LONG]), Orderer.prototype];
  const warnings = context.mock.method(process, 'emitWarning', () => {}).mock;
  context.mock.method(Orderer.prototype, 'deliver', function* (request) {
    const blocks = deliver.call(this, request);
    yield* blocks.slice(0, 4);
    if (blocks.length > 4) throw new UnavailableError('deadline exceeded');
  });
  assert.deepEqual([(await positions(client)).length, warnings.callCount()], [14, 0]);
});

test('a stream that fails after its last block is not reopened beyond it', async (context) => {
  const [client, { deliver }] = [serving([LONG]), Orderer.prototype];
  const controller = new AbortController();
  context.mock.method(Orderer.prototype, 'deliver', function* (request, _, { mayIdle } = {}) {
    if (mayIdle) controller.abort();
    const blocks = deliver.call(this, request);
    yield* blocks;
    if (blocks.length > 1) throw new UnavailableError('deadline exceeded');
  });
  await assert.rejects(Array.fromAsync(client.follow(0, { signal: controller.signal })), { name: 'AbortError' });
});

test('closing ends follow within a run', async () => {
  const client = serving([LONG]);
  const transactions = client.follow(0, { until: 'end', dropRepeats: false });
  while ((await transactions.next()).value.block < 8);
  client.close();
  await assert.rejects(transactions.next(), ClosedError);
});
