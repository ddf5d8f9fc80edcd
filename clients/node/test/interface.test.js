'use strict';
// Arguments, results and errors of the public calls.

const assert = require('node:assert/strict');
const { mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { join } = require('node:path');
const { test } = require('node:test');
const { Client, Cursor } = require('../lib/index.js');
const { Message, encode } = require('../lib/messages.js');
const { ChannelConfig } = require('../lib/config.js');
const { Orderer } = require('../lib/orderer.js');
const { Chain } = require('../lib/chain.js');
const { DELIVER_CAUSES, Text } = require('../lib/statuses.js');
const { Trust } = require('../lib/trust.js');
const { bft, raft, altered, msp, FORBIDDEN, LOST, clientWith, members, prepared } = require('./fixtures.js');

test('a cursor needs no directory sync, but reports an I/O error', (context) => {
  const [fs, folder] = [require('node:fs'), mkdtempSync(join(tmpdir(), 'trust-'))];
  context.after(() => rmSync(folder, { recursive: true }));
  let code = 'EPERM';
  context.mock.method(fs, 'fsyncSync', (file) => {
    if (fs.fstatSync(file).isDirectory()) throw Object.assign(new Error(code), { code });
  });
  delete require.cache[require.resolve('../lib/cursor.js')];
  const { Cursor } = require('../lib/cursor.js');
  const [file, place] = [join(folder, 'cursor'), { channel: 'a', block: 1, hash: 'ab', index: 0 }];
  new Cursor(file).save({ place });
  assert.deepEqual(new Cursor(file).place, place);
  code = 'EIO';
  assert.throws(() => new Cursor(file).save({ place }), /EIO/);
});

test('follow returns signer and time, and drops repeats', async (context) => {
  const [client, found] = [clientWith(), []];
  const { envelope } = prepared();
  const entries = [envelope, envelope];
  entries.unshift(encode({ 1: new Message(envelope).bytes(1), 2: 'forged' }));
  context.mock.method(Chain.prototype, 'follow', () => [altered(bft[1], { entries })]);
  context.mock.method(Trust.prototype, 'configOf', () => new ChannelConfig(bft[0]));
  for await (const transaction of client.follow(0)) found.push(transaction);
  const forged = found.shift();
  assert.deepEqual([forged.mspId, forged.signer, forged.claimedMspId], ['', '', 'Org1MSP']);
  assert.equal(found.length, 1);
  assert.match(found[0].signer, /^CN=User1@org1.vec.test,/);
  assert.ok(found[0].time.getFullYear() > 2020);
});

test('follow returns a transaction with a malformed creator', async (context) => {
  const header = encode({ 1: encode({ 1: 3 }), 2: encode({ 1: Buffer.of(0xff) }) });
  const entries = [encode({ 1: encode({ 1: header, 2: 'x' }), 2: 'forged' })];
  context.mock.method(Chain.prototype, 'follow', () => [altered(bft[1], { entries })]);
  context.mock.method(Trust.prototype, 'configOf', () => new ChannelConfig(bft[0]));
  const found = [];
  for await (const { data, claimedMspId } of clientWith().follow(0)) found.push([data.toString(), claimedMspId]);
  assert.deepEqual(found, [['x', '']]);
});

test('a block of another channel is not a fork', async (context) => {
  const blocks = [raft[0], altered(raft[1], { previousHash: Buffer.alloc(32) })];
  context.mock.method(Orderer.prototype, 'ping', async () => {});
  context.mock.method(Orderer.prototype, 'deliver', () => blocks);
  context.mock.method(Trust.prototype, 'check', async () => {});
  const read = (channel) => clientWith(1, { channel }).follow(0).next();
  await assert.rejects(read('raft-three'), /a fork/);
  await assert.rejects(read('other'), { message: /^block 1 does not continue/ });
});

test('invalid arguments are rejected', async () => {
  const { client } = members([LOST]);
  for (const start of ['4', null, 1.5, -1]) await assert.rejects(client.follow(start).next(), /start must/);
  for (const data of [7, null, { a: 1 }, [1]]) await assert.rejects(client.submit(data), /data must/);
  for (const options of [{ patience: '5' }, { timeout: 5 }, 5])
    assert.throws(() => new Client('f', options), TypeError);
});

test('an invalid connection file names the field', () => {
  for (const [changes, message] of [
    [{ channel: 'My channel' }, /channel/],
    [{ orderers: ['127.0.0.1:1'] }, /must be an object/],
    [{ orderers: [{ address: '127.0.0.1' }] }, /HOST:PORT/],
    [{ tls: { ca: join(msp, '../tls/ca.crt'), key: join(msp, '../tls/client.key') } }, /together/],
    [{ genesis: __filename }, /not a genesis block/],
  ]) {
    assert.throws(() => clientWith(1, changes), { name: 'FileError', message });
  }
});

test('a file above its size limit is refused', (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'trust-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const sparse = join(folder, 'large');
  writeFileSync(sparse, '');
  truncateSync(sparse, 257 << 20);
  const error = { name: 'FileError', message: /exceeds the limit of (4|256) MiB/ };
  assert.throws(() => clientWith(1, { genesis: sparse }), error);
  for (const file of [sparse, '/dev/zero']) {
    assert.throws(() => new Client(file), error);
    assert.throws(() => new Cursor(file), error);
    assert.throws(() => clientWith(1, { tls: { ca: file } }), error);
  }
  assert.throws(() => new Message(Buffer.alloc(2)), RangeError);
});

test('a misspelt field is rejected', () => {
  assert.throws(
    () => clientWith(1, { Genesis: 'block' }),
    /FileError: .*unknown field Genesis; delete it, .* genesis,/,
  );
});

test('a forbidden request names revocation as a cause', () => {
  assert.match(FORBIDDEN.explain(), /revoked.* may not write/);
  assert.match(DELIVER_CAUSES[403], /revoked.* may not read/);
});

test('status texts are those of the nodes', () => {
  const source = readFileSync(join(__dirname, '../../../protos/src/status.rs'), 'utf8');
  for (const [name, text] of Object.entries(Text)) assert.ok(source.includes(`${name}: &str = "${text}";`), name);
});
