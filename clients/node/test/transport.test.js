'use strict';
// Calls over real gRPC connections to fake orderers: shared streams, stopping `follow`, and logging.

const assert = require('node:assert/strict');
const { EventEmitter, once } = require('node:events');
const { test } = require('node:test');
const { promisify } = require('node:util');
const grpc = require('@grpc/grpc-js');
const { AbortError, RefusedError, UnavailableError, UnknownOutcomeError } = require('../lib/index.js');
const { Message, encode } = require('../lib/messages.js');
const { Orderer } = require('../lib/orderer.js');
const { Disposition, Text } = require('../lib/statuses.js');
const { clientWith, raft } = require('./fixtures.js');

const { INVALID, ORDERED, STALE, UNSUPPORTED } = Disposition;
const unchanged = (bytes) => bytes;
const method = (name) => ({
  path: `/orderer.AtomicBroadcast/${name}`,
  requestStream: true,
  responseStream: true,
  requestDeserialize: unchanged,
  responseSerialize: unchanged,
});

/** Responds in order. The data of an envelope selects its fate, and "slow" waits for the event `release`. */
class FakeOrderer extends EventEmitter {
  /** The data of the copies that were read, for each stream. */
  streams = [];
  ordered = [];
  deduplicates = true;

  async broadcast(call) {
    const [copies, isIdempotent] = [[], call.metadata.get('x-idempotent').length > 0];
    for await (const bytes of call.iterator({ destroyOnReturn: false })) {
      const request = new Message(bytes);
      const data = (isIdempotent ? request.message(15) : request).message(1).bytes(2).toString();
      if (isIdempotent && !request.number(14)) {
        call.write(encode({ 1: 503, 12: STALE, 15: 2 }));
        continue;
      }
      if (copies.push(data) === 1) this.streams.push(copies);
      if (data.startsWith('too large')) break;
      if (data.startsWith('invalid') || !this.deduplicates) {
        call.write(encode({ 1: 403, 12: this.deduplicates ? INVALID : UNSUPPORTED }));
        break;
      }
      if (data === 'slow') await Promise.all([once(this, 'release'), this.emit('slow')]);
      call.write(encode({ 1: 200, 12: ORDERED, 13: 1, 14: this.ordered.push(data) - 1 }));
    }
    if (!copies.at(-1)?.startsWith('too large')) call.end();
    else call.emit('error', { code: grpc.status.RESOURCE_EXHAUSTED, details: Text.MESSAGE_TOO_LARGE });
    if (copies.length) this.emit('ended');
  }

  deliver(call) {
    call.on('cancelled', () => this.emit('cancelled'));
    this.emit('deliver');
  }
}

/** Returns a client that has already submitted once. Its channel has only the genesis block. */
async function connected(context, count = 1, patience = 600_000) {
  const [fakes, orderers] = [[], []];
  for (let index = 0; index < count; index++) {
    const [fake, server] = [new FakeOrderer(), new grpc.Server()];
    const handlers = {
      Broadcast: (call) => fake.broadcast(call).catch(() => {}),
      Deliver: (call) => fake.deliver(call),
    };
    server.addService({ Broadcast: method('Broadcast'), Deliver: method('Deliver') }, handlers);
    const port = await promisify(server.bindAsync).call(server, '127.0.0.1:0', grpc.ServerCredentials.createInsecure());
    context.after(() => server.forceShutdown());
    fakes.push(fake);
    orderers.push({ address: `127.0.0.1:${port}` });
  }
  context.mock.method(Orderer.prototype, 'block', async () => raft[0]);
  const client = clientWith(count, { orderers }, patience);
  context.after(() => client.close());
  // No height expires and no ping is due, so concurrent calls send their copies together.
  const now = Math.ceil(performance.now());
  const clock = context.mock.method(performance, 'now', () => now).mock;
  await Promise.all([client.submit('first'), once(fakes[0], 'ended')]);
  for (const fake of fakes) Object.assign(fake, { streams: [], ordered: [] });
  return { client, fake: fakes[0], fakes, clock };
}

const numbers = (length) => Array.from({ length }, (_, number) => String(number));

async function outcomes(client, texts) {
  const results = await Promise.allSettled(texts.map((text) => client.submit(text)));
  return results.map(({ reason }) => reason?.constructor);
}

test('concurrent calls share streams and get their own positions', async (context) => {
  const { client, fake } = await connected(context);
  const receipts = await Promise.all(numbers(100).map((text) => client.submitWithReceipt(text)));
  const received = receipts.map(({ index }) => fake.ordered[index]);
  assert.deepEqual(received, numbers(100));
  assert.equal(Math.max(...fake.streams.map(({ length }) => length)), 32);
});

test('a rejected envelope fails no other call, even without a retry', async (context) => {
  const { client, fake } = await connected(context, 1, 0);
  const texts = numbers(60).map((text, index) => (index % 7 === 1 ? 'invalid' : text));
  const expected = texts.map((text) => (text === 'invalid' ? RefusedError : undefined));
  assert.deepEqual(await outcomes(client, texts), expected);
  assert.deepEqual(fake.ordered.sort(), texts.filter((text) => text !== 'invalid').sort());
});

test('an envelope above every accepted size has its own stream', async (context) => {
  const { client, fake } = await connected(context, 1, 0);
  const large = 'invalid'.padEnd(5000);
  assert.deepEqual(await outcomes(client, ['0', large, '1']), [undefined, RefusedError, undefined]);
  assert.deepEqual(fake.streams.find((copies) => copies.includes(large)).length, 1);
});

test('a size limit of gRPC refuses no other request of the stream', async (context) => {
  const { client } = await connected(context);
  context.mock.method(process, 'emitWarning', () => {});
  const texts = ['0', 'too large'.padEnd(100), '1', '2'];
  assert.deepEqual(await outcomes(client, texts), [undefined, RefusedError, undefined, undefined]);
});

test('an aborted call is not resent after a rejection', async (context) => {
  const [{ client, fake }, abort] = [await connected(context), new AbortController()];
  const calls = [client.submit('slow'), assert.rejects(client.submit('invalid'), RefusedError)];
  const aborted = assert.rejects(client.submit('aborted', { signal: abort.signal }), UnknownOutcomeError);
  calls.push(aborted, client.submit('last'));
  await once(fake, 'slow');
  abort.abort();
  fake.emit('release');
  await Promise.all(calls);
  assert.deepEqual(fake.ordered, ['slow', 'last']);
});

test('all calls of a stream fall back, and each plain copy has its own stream', async (context) => {
  const { client, fake } = await connected(context, 1, 0);
  fake.deduplicates = false;
  assert.deepEqual(await outcomes(client, numbers(5)), Array(5).fill(RefusedError));
  assert.deepEqual(fake.streams.map(String).sort(), [...numbers(5), ...numbers(5)].sort());
});

test('a slow copy delays no query and no later stream', async (context) => {
  const { client, fake } = await connected(context);
  const calls = ['slow', ...numbers(31)].map((text) => client.submit(text));
  await once(fake, 'slow');
  await client.submit({ ...client.sign('queried') });
  assert.deepEqual(fake.ordered, ['queried']);
  fake.emit('release');
  await Promise.all(calls);
});

test('calls behind a slow copy move to the next orderer', async (context) => {
  const { client, fakes, clock } = await connected(context, 2);
  const slow = assert.rejects(client.submit('slow'), UnknownOutcomeError);
  const others = outcomes(client, numbers(3));
  await once(fakes[0], 'slow');
  clock.restore();
  assert.deepEqual(await others, Array(3).fill(undefined));
  assert.deepEqual([fakes[0].ordered, fakes[1].ordered.sort()], [[], numbers(3)]);
  client.close();
  await slow;
});

test('a signal or return() ends a waiting follow and its stream', async (context) => {
  const [{ client, fake }, abort] = [await connected(context), new AbortController()];
  const aborted = client.follow(1, { signal: abort.signal }).next();
  await once(fake, 'deliver');
  abort.abort('reason');
  await Promise.all([assert.rejects(aborted, { name: 'AbortError', cause: 'reason' }), once(fake, 'cancelled')]);
  await assert.rejects(client.follow(1, { signal: abort.signal }).next(), AbortError);

  const transactions = client.follow(1);
  const next = transactions.next();
  await once(fake, 'deliver');
  const [waited, returned] = await Promise.all([next, transactions.return(), once(fake, 'cancelled')]);
  assert.deepEqual([waited.done, returned.done], [true, true]);
  await client.submit('the client still works');
});

test('a signal ends follow while no orderer responds', async (context) => {
  context.mock.method(Orderer.prototype, 'block', () => Promise.reject(new UnavailableError('down')));
  for (const until of [undefined, 'end']) {
    const abort = new AbortController();
    context.mock.method(process, 'emitWarning', () => abort.abort());
    await assert.rejects(clientWith().follow(0, { until, signal: abort.signal }).next(), AbortError);
  }
});

test('the first failure of each call is logged once', async (context) => {
  const calls = [(c) => c.submit('x'), (c) => c.prepare('x'), (c) => c.height(), (c) => c.follow().next()];
  let failures;
  context.mock.method(Orderer.prototype, 'block', async () => {
    throw ++failures > 4 ? new RangeError('ends the call') : new UnavailableError('down');
  });
  const warnings = context.mock.method(process, 'emitWarning', () => {}).mock;
  for (const call of calls) {
    failures = 0;
    warnings.resetCalls();
    await assert.rejects(call(clientWith()), /ends the call/);
    const logged = warnings.calls.map((one) => one.arguments);
    assert.deepEqual(logged, [['retrying for up to 600000 ms: down', 'OrdainWarning']]);
  }
});
