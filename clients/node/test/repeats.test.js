'use strict';
// The window in which `follow` detects repeated transactions.

const assert = require('node:assert/strict');
const { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { join } = require('node:path');
const { test } = require('node:test');
const { formatPosition, keepWindow } = require('../lib/cursor.js');
const { Earlier } = require('../lib/earlier.js');
const { AbortError, Cursor, UnavailableError } = require('../lib/index.js');
const { Envelope, encode } = require('../lib/messages.js');
const { KEPT_MAX, RECORD, Repeats, WINDOW, readKeys } = require('../lib/repeats.js');
const { extended, raft, serving } = require('./fixtures.js');

const RECORDS =
  '276d2f7061d6edea4bec37e0448ee6263f6f9b5f08234a5d72b5ced62d286ac4' +
  '38274652ca3514443f6bfc1e1e5b2dc03f6f9b5f08234a5d72b5ced62d286ac4';

function envelope(nonce, creator = '', data = nonce) {
  const header = encode({ 1: encode({ 1: 3 }), 2: encode({ 1: creator, 2: nonce }) });
  return encode({ 1: encode({ 1: header, 2: data }), 2: 'signature' });
}

const placeIn = (block) => ({ channel: 'test', block, hash: '00'.repeat(32), index: 0 });

function isRepeat(window, fields, isSigned, place = placeIn(7)) {
  const transaction = { mspId: isSigned ? 'Org1MSP' : '', place, position: formatPosition(place) };
  const keys = readKeys(transaction, { envelope: () => new Envelope(envelope(...fields)) });
  const result = window.has(keys);
  window.add(keys, transaction.position);
  return result;
}

async function texts(client, start) {
  const found = [];
  for await (const { data } of client.follow(start, { until: 'end' })) found.push(data.toString());
  return found;
}

const BLOCKS = [...Array(60).keys(), 0, 30, 'new'].reduce(
  (blocks, nonce) => extended(blocks, [envelope(String(nonce))]),
  [raft[0]],
);
const PRUNED = BLOCKS.map((block) => (block.number >= 2 && block.number <= 30 ? null : block));
const POSITION = `raft-three:60:0:${BLOCKS[60].hash().toString('hex')}`;

function cursorPath(context) {
  const folder = mkdtempSync(join(tmpdir(), 'repeats-'));
  context.after(() => rmSync(folder, { recursive: true }));
  return join(folder, 'cursor');
}

async function saveUntil(path, until) {
  const cursor = new Cursor(path);
  for await (const transaction of serving([BLOCKS]).follow(cursor, { until })) cursor.save(transaction);
}

test('forged copies do not hide the real transaction', () => {
  const window = new Repeats();
  assert.ok(!isRepeat(window, ['no', 'nce', 'real'], false));
  assert.ok(isRepeat(window, ['no', 'nce', 'real'], false));
  assert.ok(!isRepeat(window, ['no', 'nce', 'other'], false));
  assert.ok(!isRepeat(window, ['n', 'once', 'same ID'], true));
  assert.ok(!isRepeat(window, ['no', 'nce', 'real'], true));
  assert.ok(isRepeat(window, ['no', 'nce', 'signed again'], true));
  assert.ok(isRepeat(window, ['no', 'nce', 'forged later'], false));
});

test('transactions without a nonce differ by their payload', () => {
  const window = new Repeats();
  assert.ok(!isRepeat(window, ['', 'creator', 'first'], false));
  assert.ok(!isRepeat(window, ['', 'creator', 'first'], true));
  assert.ok(!isRepeat(window, ['', 'creator', 'second'], true));
  assert.ok(isRepeat(window, ['', 'creator', 'second'], true));
  assert.ok(isRepeat(window, ['', 'creator', 'second'], false));
});

test('records match the specification', () => {
  const window = new Repeats();
  for (const isSigned of [false, true]) isRepeat(window, ['nonce', 'creator', 'x'], isSigned);
  assert.equal(window.records.toString('hex'), RECORDS);
});

test('the window and its file stay bounded, and forget only beyond their size', (context) => {
  const [window, path, full] = [new Repeats(), cursorPath(context), KEPT_MAX / RECORD];
  const [cursor, sizes] = [new Cursor(path), []];
  keepWindow(cursor, window);
  for (let count = 1; count <= full + 1; count++) {
    assert.ok(!isRepeat(window, [String(count)], true, placeIn(count)));
    if (![1, 3, full / 2, full, full + 1].includes(count)) continue;
    cursor.save({ place: placeIn(count) });
    sizes.push(statSync(`${path}.seen`).size);
  }
  assert.deepEqual(sizes, [RECORD, 3 * RECORD, WINDOW, KEPT_MAX, WINDOW]);
  assert.ok(window.records.length <= KEPT_MAX);
  const windowAt = (count) => Repeats.at(formatPosition(placeIn(count)), readFileSync(`${path}.seen`));
  assert.ok(windowAt(full + 1));
  assert.ok(!windowAt(full / 2 + 9), 'the file has moved on, and lacks the window of an earlier position');
  assert.ok(isRepeat(window, [String(full / 2 + 2)], true));
  assert.ok(!isRepeat(window, [String(full / 2 + 1)], true));
});

test('a position or a block rereads the earlier blocks, once for each client', async (context) => {
  const client = serving([BLOCKS]);
  assert.deepEqual(await texts(serving([BLOCKS]), 60), ['59', 'new']);
  assert.deepEqual(await texts(client, POSITION), ['new']);
  context.mock.method(Earlier, 'rebuild', assert.fail);
  assert.deepEqual(await texts(client, POSITION), ['new']);
  await Array.fromAsync(client.follow(0, { until: 60 }));
  assert.deepEqual(await texts(client, 60), ['59', 'new']);
});

test('aborted streams do not restart the rereading, but errors do', async (context) => {
  const [client, abort, { rebuild }] = [serving([BLOCKS]), new AbortController(), Earlier];
  const { mock } = context.mock.method(Earlier, 'rebuild', async (end, read) => {
    if (!mock.callCount()) throw new UnavailableError('down');
    abort.abort();
    return rebuild(end, read);
  });
  await assert.rejects(texts(client, POSITION), UnavailableError);
  await assert.rejects(client.follow(POSITION, { signal: abort.signal }).next(), AbortError);
  assert.deepEqual(await texts(client, POSITION), ['new']);
  assert.equal(mock.callCount(), 2);
});

test('a position rereads up to a pruned block while a node is down', async () => {
  assert.deepEqual(await texts(serving([PRUNED, []]), POSITION), ['0', 'new']);
});

test('a cursor remembers pruned transactions', async (context) => {
  const path = cursorPath(context);
  await saveUntil(path, 61);
  assert.deepEqual(await texts(serving([PRUNED]), new Cursor(path)), ['new']);
});

test('a cursor without a current window rereads', async (context) => {
  const path = cursorPath(context);
  await saveUntil(path, 61);
  for (const content of [readFileSync(`${path}.seen`).subarray(0, -1), Buffer.alloc(100), undefined]) {
    if (content) writeFileSync(`${path}.seen`, content);
    else rmSync(`${path}.seen`);
    assert.deepEqual(await texts(serving([BLOCKS]), new Cursor(path)), ['new']);
  }
});

test('a crash between the two files hides nothing', async (context) => {
  const path = cursorPath(context);
  await saveUntil(path, 59);
  const cursor = readFileSync(path);
  await saveUntil(path, 61);
  const records = readFileSync(`${path}.seen`);
  for (const content of [records, records.subarray(0, -5)]) {
    writeFileSync(path, cursor);
    writeFileSync(`${path}.seen`, content);
    assert.deepEqual(await texts(serving([BLOCKS]), new Cursor(path)), ['58', '59', 'new']);
    await saveUntil(path, 61);
    assert.deepEqual(readFileSync(`${path}.seen`), records);
  }
});
