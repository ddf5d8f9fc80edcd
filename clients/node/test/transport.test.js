'use strict';
// Calls over real gRPC connections to fake orderers: reused streams, stopping `follow`, and logging.

const assert = require('node:assert/strict');
const { EventEmitter, once } = require('node:events');
const { test } = require('node:test');
const { promisify } = require('node:util');
const grpc = require('@grpc/grpc-js');
const { AbortError, RefusedError, UnavailableError, UnknownOutcomeError } = require('../lib/index.js');
const { Deadline } = require('../lib/deadline.js');
const { Message, encode } = require('../lib/messages.js');
const { Orderer, SILENCE, SLOW } = require('../lib/orderer.js');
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
  /** The number of open streams that have carried a copy. */
  open = 0;
  deduplicates = true;

  async broadcast(call) {
    const [copies, isIdempotent] = [[], call.metadata.get('x-idempotent').length > 0];
    call.sendMetadata(new grpc.Metadata());
    for await (const bytes of call.iterator({ destroyOnReturn: false })) {
      const request = new Message(bytes);
      const data = (isIdempotent ? request.message(15) : request).message(1).bytes(2).toString();
      if (isIdempotent && !request.number(14)) {
        call.write(encode({ 1: 503, 12: STALE, 15: 2 }));
        continue;
      }
      if (copies.push(data) === 1) {
        this.streams.push(copies);
        this.open += 1;
      }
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
    if (!copies.length) return;
    this.open -= 1;
    this.emit('ended');
  }

  deliver(call) {
    call.on('cancelled', () => this.emit('cancelled'));
    this.emit('deliver');
  }
}

/** Returns a client that has already submitted once. Its channel has only the genesis block. */
async function connected(context, { patience = 600_000, server: options } = {}) {
  const [fake, server] = [new FakeOrderer(), new grpc.Server(options)];
  const handlers = {
    Broadcast: (call) => fake.broadcast(call).catch(() => {}),
    Deliver: (call) => fake.deliver(call),
  };
  server.addService({ Broadcast: method('Broadcast'), Deliver: method('Deliver') }, handlers);
  const port = await promisify(server.bindAsync).call(server, '127.0.0.1:0', grpc.ServerCredentials.createInsecure());
  context.after(() => server.forceShutdown());
  context.mock.method(Orderer.prototype, 'block', async () => raft[0]);
  const client = clientWith(1, { orderers: [{ address: `127.0.0.1:${port}` }] }, patience);
  context.after(() => client.close());
  // No height expires and no ping is due, so concurrent calls send their copies together.
  const now = Math.ceil(performance.now());
  const clock = context.mock.method(performance, 'now', () => now).mock;
  await Promise.all([client.submit('first'), once(fake, 'ended')]);
  Object.assign(fake, { streams: [], ordered: [] });
  return { client, fake, clock };
}

const numbers = (length) => Array.from({ length }, (_, number) => String(number));

async function outcomes(client, texts) {
  const results = await Promise.allSettled(texts.map((text) => client.submit(text)));
  return results.map(({ reason }) => reason?.constructor);
}

test('later calls reuse the streams and get their own positions', async (context) => {
  const { client, fake } = await connected(context);
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const caller = async (prefix) => {
    for (const number of numbers(5)) {
      const { index } = await client.submitWithReceipt(`${prefix} ${number}`);
      assert.equal(fake.ordered[index], `${prefix} ${number}`);
    }
  };
  await Promise.all(numbers(20).map(caller));
  assert.deepEqual([fake.ordered.length, fake.streams.length], [100, 20]);
});

test('a stream ends when it is old or idle', async (context) => {
  const { client, fake, clock } = await connected(context);
  context.mock.timers.enable({ apis: ['setTimeout'] });
  await client.submit('0');
  const later = performance.now() + 60_000;
  clock.mockImplementation(() => later);
  await client.submit('1');
  await client.submit('2');
  assert.deepEqual(fake.streams, [['0'], ['1', '2']]);
  context.mock.timers.tick(SLOW);
  while (fake.open) await once(fake, 'ended');
});

test('a stream carries less than the limit of a proxy for one request', async (context) => {
  const { client, fake } = await connected(context);
  context.mock.timers.enable({ apis: ['setTimeout'] });
  for (const kilobytes of [200, 200, 200, 1, 900, 1]) await client.submit('x'.repeat(kilobytes * 1000));
  const sizes = fake.streams.map((copies) => copies.map(({ length }) => length / 1000));
  assert.deepEqual(sizes, [[200, 200], [200, 1], [900], [1]]);
});

test('a rejected envelope fails no other call, even without a retry', async (context) => {
  const { client, fake } = await connected(context, { patience: 0 });
  const texts = numbers(60).map((text, index) => (index % 7 === 1 ? 'invalid' : text));
  const expected = texts.map((text) => (text === 'invalid' ? RefusedError : undefined));
  assert.deepEqual(await outcomes(client, texts), expected);
  assert.deepEqual(fake.ordered.sort(), texts.filter((text) => text !== 'invalid').sort());
  assert.deepEqual(await outcomes(client, texts), expected);
});

test('a size limit of gRPC refuses exactly the requests that exceed it', async (context) => {
  const { client } = await connected(context, { patience: 0 });
  const texts = ['0', 'too large'.padEnd(100), '1', 'too large'.padEnd(200)];
  assert.deepEqual(await outcomes(client, texts), [undefined, RefusedError, undefined, RefusedError]);
});

test('a slow copy delays neither the receipt nor the refusal of another call', async (context) => {
  const { client, fake } = await connected(context, { patience: 0 });
  const slow = outcomes(client, ['slow']);
  const [others] = await Promise.all([outcomes(client, ['0', 'invalid', '1']), once(fake, 'slow')]);
  assert.deepEqual(others, [undefined, RefusedError, undefined]);
  fake.emit('release');
  assert.deepEqual(await slow, [undefined]);
});

test('a copy without a response times out, and its stream is not reused', async (context) => {
  const { client, fake } = await connected(context, { patience: 0 });
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const slow = assert.rejects(client.submit('slow'), UnknownOutcomeError);
  await once(fake, 'slow');
  context.mock.timers.tick(SILENCE + 100);
  await slow;
  context.mock.timers.reset();
  await client.submit('next');
  assert.deepEqual(fake.streams, [['slow'], ['next']]);
});

test('a timeout names a blocked event loop instead of the node', async (context) => {
  const { client, fake, clock } = await connected(context, { patience: 0 });
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const blamesTheProcess = /^(?!.*check th).*event loop was blocked/;
  const failures = [client.submit('slow'), new Deadline(SILENCE).wait(new Promise(() => {}))].map((call) =>
    assert.rejects(call, blamesTheProcess),
  );
  await once(fake, 'slow');
  const later = performance.now() + 3_600_000;
  clock.mockImplementation(() => later);
  context.mock.timers.tick(SILENCE + 100);
  await Promise.all(failures);
});

test('a reused stream overtakes a call that waits for a free stream only once', async (context) => {
  const { client, fake, clock } = await connected(context, { server: { 'grpc.max_concurrent_streams': 1 } });
  context.mock.timers.enable({ apis: ['setTimeout'] });
  let now = performance.now();
  clock.mockImplementation(() => (now += 0.001));
  const caller = async () => {
    for (const number of numbers(4)) await client.submit(number);
  };
  const [busy, waiting] = [caller(), client.submit('waiting')];
  await waiting;
  assert.deepEqual(fake.ordered, ['0', '1', 'waiting']);
  context.mock.timers.tick(SLOW);
  await busy;
});

test('each plain copy has its own stream', async (context) => {
  const { client, fake } = await connected(context, { patience: 0 });
  fake.deduplicates = false;
  assert.deepEqual(await outcomes(client, numbers(5)), Array(5).fill(RefusedError));
  assert.deepEqual(fake.streams.map(String).sort(), [...numbers(5), ...numbers(5)].sort());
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
