'use strict';
// Limits and timeouts of concurrent calls.

const assert = require('node:assert/strict');
const { Readable } = require('node:stream');
const { setImmediate: nextTurn } = require('node:timers/promises');
const { test } = require('node:test');
const { UnavailableError, UnknownOutcomeError } = require('../lib/index.js');
const { Deadline } = require('../lib/deadline.js');
const { Orderer } = require('../lib/orderer.js');
const { Window } = require('../lib/window.js');
const { raft, ordered, clientWith, members, prepared } = require('./fixtures.js');

const { ping } = Orderer.prototype;

test('submissions in flight are bounded in number and bytes', async () => {
  for (const [length, size, expected] of [
    [300, 1, 256],
    [5, 16 << 20, 4],
  ]) {
    const { client, copies } = members([ordered(5)]);
    let [inFlight, most] = [0, 0];
    Orderer.prototype.ping = async () => {
      most = Math.max(most, ++inFlight);
      await nextTurn();
      inFlight -= 1;
    };
    await Promise.all(Array.from({ length }, () => client.submit(Buffer.alloc(size))));
    assert.deepEqual([most, copies.length], [expected, length]);
  }
});

test('only an advancing queue postpones the timeout', async () => {
  const window = new Window();
  const overdue = () => Object.assign(new Deadline(600_000), { start: performance.now() - 600_001 });
  const fill = () => window.run(new Deadline(Infinity), nextTurn, 64 << 20);
  await Promise.all([fill(), assert.rejects(window.run(overdue(), assert.fail), UnavailableError)]);
  await Promise.all([fill(), window.run(overdue(), nextTurn)]);
});

test('calls time out while a request never ends', async (context) => {
  const untilTestEnds = new Promise((resolve) => context.after(() => resolve(raft[0])));
  context.mock.method(Orderer.prototype, 'block', () => untilTestEnds);
  const client = clientWith(1, {}, 10);
  await assert.rejects(client.submit('x'), UnavailableError);
  await assert.rejects(client.submit(prepared()), UnknownOutcomeError);
  await assert.rejects(client.prepare('x'), UnavailableError);
  await assert.rejects(client.height(), UnavailableError);
  await assert.rejects(client.proof({ txId: '', block: 1, index: 0 }), UnavailableError);
  await assert.rejects(client.follow().next(), UnavailableError);
});

test('no copy follows a timeout', async () => {
  const { copies } = members([ordered(5)]);
  Orderer.prototype.ping = () => timedOut;
  const timedOut = assert.rejects(clientWith(1, {}, 100).submit('x'), UnavailableError);
  await timedOut;
  await nextTurn();
  assert.deepEqual(copies, []);
});

test('zero patience allows one attempt', async () => {
  members([ordered(5)]);
  assert.equal((await clientWith(1, {}, 0).submitWithReceipt('x')).block, 5);
});

test('concurrent calls share a health check', async (context) => {
  const respond = () => Object.assign(Readable.from([Buffer.of(0)]), { cancel() {} });
  const request = context.mock.method(require('@grpc/grpc-js').Client.prototype, 'makeServerStreamRequest', respond);
  const orderer = new Orderer('127.0.0.1:0', {});
  for (const expected of [1, 2]) {
    await Promise.all([ping.call(orderer), ping.call(orderer)]);
    assert.equal(request.mock.callCount(), expected);
  }
});
