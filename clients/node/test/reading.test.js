'use strict';
// Heights in nonces, the end of a channel, and cursor files.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const { tmpdir } = require('node:os');
const { join } = require('node:path');
const { test } = require('node:test');
const { Chain } = require('../lib/chain.js');
const { Earlier, Filters } = require('../lib/earlier.js');
const { Cursor, UnavailableError } = require('../lib/index.js');
const { encode } = require('../lib/messages.js');
const { markNonce, statedHeight } = require('../lib/nonce.js');
const { Orderer } = require('../lib/orderer.js');
const { RECORD, WINDOW, readKeys } = require('../lib/repeats.js');
const { agreedEnd } = require('../lib/search.js');
const { transactions } = require('../lib/transaction.js');
const { LOST, altered, bft, extended, members, raft, serving } = require('./fixtures.js');
const { at, rewritten, updated } = require('./updates.js');

const cases = (name) => require(`../../../tests/vectors/reading/${name}.json`);

/** Builds `NAME` or `NAME@HEIGHT`. */
function entry(text) {
  const nonce = Buffer.alloc(24);
  nonce.write(text, 12);
  markNonce(nonce, Number(text.split('@')[1] ?? 0));
  const header = encode({ 1: encode({ 1: 3 }), 2: encode({ 2: nonce }) });
  return encode({ 1: encode({ 1: header, 2: text }), 2: 'signature' });
}

const chainOf = (...contents) => contents.reduce((blocks, one) => extended(blocks, one.map(entry)), [raft[0]]);
const texts = (client, start) => Array.fromAsync(client.follow(start, { until: 'end' }), ({ data }) => String(data));

function folderOf(context) {
  const folder = fs.mkdtempSync(join(tmpdir(), 'reading-'));
  context.after(() => fs.rmSync(folder, { recursive: true }));
  return folder;
}

test('the shared nonces state the expected heights', () => {
  for (const { name, nonce, block, height } of cases('nonces')) {
    assert.equal(statedHeight(Buffer.from(nonce, 'hex'), block) ?? null, height, name);
    if (height) assert.equal(markNonce(Buffer.alloc(24, 0xab), height).toString('hex'), nonce);
  }
});

for (const { name, start, returns, ...chain } of cases('repeats')) {
  test(name, async (context) => {
    const [blocks, [first, index]] = [chainOf(...chain.blocks), start];
    const client = serving([blocks.map((one) => (one.number >= 2 && one.number < chain.pruned_below ? null : one))]);
    const reads = context.mock.method(Chain.prototype, 'blocks').mock;
    const position = `raft-three:${first}:${index}:${blocks[first].hash().toString('hex')}`;
    assert.deepEqual(await texts(client, index === undefined ? first : position), returns);
    assert.ok(reads.calls.every((call) => call.arguments[0] >= chain.unread_below));
  });
}

function reader(blocks) {
  return function* (first, end) {
    for (const block of blocks.slice(first, end)) {
      yield { block, found: transactions('test', block) };
    }
  };
}

test('a repeat beyond the window is found at its height', async () => {
  const many = Array.from({ length: WINDOW / RECORD }, (_, number) => entry(`${number}@2`));
  const blocks = [...chainOf(['a@1']), altered(raft[1], { number: 2, entries: many })];
  blocks.push(altered(raft[1], { number: 3, entries: ['a@1', 'late@1'].map(entry) }));
  const filters = new Filters(reader(blocks));
  const [filter, found] = [filters.open(blocks[1]), []];
  for (const block of blocks.slice(1)) {
    for (const one of transactions('test', block)) if (await filter.isNew(one, block, false)) found.push(one.data);
  }
  assert.deepEqual([found.length, String(found.at(-1))], [many.length + 2, 'late@1']);
});

test('searches are bounded, and share their blocks', async () => {
  const [blocks, numbers] = [chainOf(['a@1'], ['b@2'], ['c@3'], ['d@4'], ['late@1']), []];
  const keys = readKeys(transactions('test', blocks[5]).next().value, blocks[5]);
  const large = blocks.map(({ number }) => ({ block: { number, entries: [{ length: 1 << 29 }] }, found: [] }));
  const earlier = new Earlier(function* (first, end) {
    for (const one of large.slice(first, end)) yield (numbers.push(one.block.number), one);
  });
  const findings = [];
  for (const height of [1, 1, 2, 3]) findings.push(await earlier.search(keys, height, 5));
  assert.deepEqual(findings, ['unknown', 'unknown', 'unknown', 'no copy']);
  assert.deepEqual(numbers, [1, 2, 3, 4]);
});

test('heights in any order read each block once', async () => {
  const late = ['d@4', 'a@1', 'e@3', 'a@1', 'f@2', 'g@1', 'h@4'];
  const [blocks, numbers, findings] = [chainOf(['a@1'], ['b@2'], ['c@3'], ['x@4'], late), [], []];
  const earlier = new Earlier(function* (first, end) {
    for (const one of reader(blocks)(first, end)) yield (numbers.push(one.block.number), one);
  });
  for (const one of transactions('test', blocks[5])) {
    const keys = readKeys(one, blocks[5]);
    findings.push(await earlier.search(keys, keys.height, 5));
  }
  assert.deepEqual(findings, ['no copy', 'copy', 'no copy', 'copy', 'no copy', 'no copy', 'no copy']);
  assert.deepEqual(numbers, [4, 1, 3, 2]);
});

test('a cursor saves no incomplete window', async (context) => {
  const [path, blocks] = [join(folderOf(context), 'cursor'), chainOf(['a'], ['b@2'], ['c@3'], ['a', 'd'])];
  const client = serving([blocks]);
  new Cursor(path).save((await client.follow(2).next()).value);
  const cursor = new Cursor(path);
  for await (const transaction of client.follow(cursor, { until: 4 })) cursor.save(transaction);
  assert.deepEqual(await texts(serving([blocks]), new Cursor(path)), ['d']);
});

test('the shared heights give the expected end', async () => {
  for (const { name, members: count, heights, later, end } of cases('ends')) {
    const responses = [heights, later];
    const ask = async (needed) => {
      if (responses[0].length < needed) throw new UnavailableError('too few');
      return responses.length > 1 ? responses.shift() : later;
    };
    const found = await agreedEnd(count, ask).catch((error) => (error instanceof UnavailableError ? null : error));
    assert.equal(found, end, name);
  }
});

/** A client of four BFT members that report these heights. A member with the height 0 is down. */
function reporting(...heights) {
  const { client } = members(Array(4).fill(LOST));
  Orderer.prototype.deliver = function () {
    const height = heights[this.address.at(-1)];
    if (!height) throw new UnavailableError('down');
    return [altered(bft[0], { number: height - 1 })];
  };
  return client;
}

test('the end is unknown with one of four members', async () => {
  await assert.rejects(reporting(0, 0, 0, 1).height(), UnavailableError);
  await assert.rejects(texts(reporting(0, 0, 0, 1), 0), UnavailableError);
});

test('the end is unknown if four of seven members are listed', async () => {
  const added = [5, 6, 7].map((id) => encode({ 1: encode({ 1: id }) }));
  const grow = rewritten((content) => Buffer.concat([content, ...added]));
  const config = altered(bft[0], { entries: [updated(bft[0], at('Orderer/Orderers', grow))] });
  const client = reporting();
  Orderer.prototype.deliver = () => [config];
  await assert.rejects(client.height(), { name: 'UnavailableError', message: /5 are needed/ });
});

test('one member cannot raise the height in a nonce', async () => {
  const stated = async (client) =>
    statedHeight((await client.submit('x').catch((error) => error)).transaction.nonce, 2 ** 40);
  assert.equal(await stated(reporting(999, 5, 5, 5)), 5);
  assert.equal(await stated(reporting(999, 5, 0, 0)), 5);
  assert.equal(await stated(reporting(999, 0, 0, 0)), undefined);
  assert.equal(statedHeight((await reporting(999, 5, 5, 5).prepare('x')).nonce, 2 ** 40), 5);
});

function assertSaves(path, shared, index, Type = Cursor) {
  const place = { channel: 'test', block: 7, hash: '00'.repeat(32), index };
  new Type(path).save({ place });
  assert.deepEqual(new Type(shared).place, place);
}

test('an unsavable cursor fails on opening and saving', (context) => {
  const [folder, error] = [join(folderOf(context), 'state'), { name: 'FileError', message: /cannot save/ }];
  assert.throws(() => new Cursor(join(folder, 'cursor')), error);
  fs.mkdirSync(folder);
  const cursor = new Cursor(join(folder, 'cursor'));
  fs.rmdirSync(folder);
  assert.throws(() => cursor.save({ place: { channel: 'test', block: 7, hash: '00', index: 0 } }), error);
});

test('saves through links reach the shared file', (context) => {
  const folder = folderOf(context);
  const [shared, symbolic, hard] = ['shared', 'symbolic', 'hard'].map((name) => join(folder, name));
  fs.symlinkSync('shared', symbolic);
  assertSaves(symbolic, shared, 1);
  assertSaves(symbolic, shared, 10);
  fs.linkSync(shared, hard);
  assertSaves(hard, shared, 2);
});

test('a mounted cursor is overwritten', (context) => {
  const folder = folderOf(context);
  const path = join(folder, 'cursor');
  assertSaves(path, path, 10);
  context.mock.method(fs, 'renameSync', () => {
    throw Object.assign(new Error('busy'), { code: 'EBUSY' });
  });
  delete require.cache[require.resolve('../lib/cursor.js')];
  assertSaves(path, path, 2, require('../lib/cursor.js').Cursor);
  assert.deepEqual(fs.readdirSync(folder), ['cursor']);
});
