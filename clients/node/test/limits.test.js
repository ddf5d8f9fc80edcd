'use strict';
// Fabric's limits on Broadcast and Deliver streams.

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { promisify } = require('node:util');
const grpc = require('@grpc/grpc-js');
const { UnknownOutcomeError } = require('../lib/index.js');
const { Message, encode } = require('../lib/messages.js');
const { Orderer } = require('../lib/orderer.js');
const { clientWith, extended, raft } = require('./fixtures.js');

const { INTERNAL, NOT_FOUND, RESOURCE_EXHAUSTED } = grpc.status;
const TOO_MANY = 'too many broadcast preauth streams, exceeding concurrency limit (64)';
const unchanged = (bytes) => bytes;
const method = (path) => ({ path, requestDeserialize: unchanged, responseSerialize: unchanged });

/** Takes only plain copies, and cuts a block once it has `batch` of them. */
class Fabric {
  blocks = raft.slice(0, 1);
  pending = [];
  /** End the next streams with an idempotent request, or with a plain copy. */
  failures = { idempotent: [], plain: [] };
  open = { broadcast: 0, blocks: 0, genesis: 0 };
  most = { ...this.open };
  isOrdain = false;
  cut = Promise.withResolvers();

  constructor(batch) {
    this.batch = batch;
  }

  async #stream(kind, work) {
    this.most[kind] = Math.max(this.most[kind], ++this.open[kind]);
    await sleep(50); // lets concurrent streams overlap
    return work().finally(() => (this.open[kind] -= 1));
  }

  async broadcast(call) {
    const [request] = await once(call, 'data');
    const isPlain = new Message(request).bytes(1).length > 0;
    const failure = this.failures[isPlain ? 'plain' : 'idempotent'].pop();
    if (failure) return call.emit('error', failure);
    await this.#stream('broadcast', async () => isPlain && this.#order(request));
    call.write(encode({ 1: isPlain ? 200 : 400 }));
    call.end();
  }

  async #order(envelope) {
    if (this.pending.push(envelope) === this.batch) {
      [this.blocks, this.pending] = [extended(this.blocks, this.pending), []];
      this.cut.resolve();
    }
    if (this.isOrdain) await this.cut.promise;
  }

  checkHealth({ request }, respond) {
    respond(request.length && !this.isOrdain ? { code: NOT_FOUND } : null, encode({ 1: 1 }));
  }

  async *deliver(request) {
    const seek = new Message(request).message(1).message(2);
    if (seek.message(1).all(1).length) return yield this.blocks.at(-1);
    const [first, last] = [1, 2].map((at) => seek.message(at).message(3).number(1));
    yield* await this.#stream(first ? 'blocks' : 'genesis', async () => this.blocks.slice(first, last + 1));
  }

  data() {
    const entries = this.blocks.slice(1).flatMap((block) => block.entries);
    return entries.map((entry) => new Message(entry).message(1).bytes(2).toString());
  }
}

async function connected(context, batch = 1) {
  const [fabric, server] = [new Fabric(batch), new grpc.Server()];
  const broadcast = { ...method('/orderer.AtomicBroadcast/Broadcast'), requestStream: true, responseStream: true };
  server.addService(
    { broadcast, check: method('/grpc.health.v1.Health/Check') },
    { broadcast: (call) => fabric.broadcast(call), check: (call, respond) => fabric.checkHealth(call, respond) },
  );
  const port = await promisify(server.bindAsync).call(server, '127.0.0.1:0', grpc.ServerCredentials.createInsecure());
  context.after(() => server.forceShutdown());
  context.mock.method(Orderer.prototype, 'deliver', (request) => fabric.deliver(request));
  const client = clientWith(1, { channel: 'raft-three', orderers: [{ address: `127.0.0.1:${port}` }] });
  context.after(() => client.close());
  return { client, fabric };
}

const numbers = (length) => Array.from({ length }, (_, number) => String(number));

test('a request on a refused stream is sent again', async (context) => {
  const { client, fabric } = await connected(context);
  const refusal = { code: RESOURCE_EXHAUSTED, details: TOO_MANY };
  fabric.failures = { idempotent: [refusal], plain: [refusal, refusal] };
  await client.submit('x');
  assert.deepEqual(fabric.data(), ['x']);
});

for (const failure of [
  { code: RESOURCE_EXHAUSTED, details: 'overloaded' },
  { code: INTERNAL, details: TOO_MANY },
]) {
  test(`a copy is not sent again after the similar error ${failure.code}`, async (context) => {
    const { client, fabric } = await connected(context);
    fabric.failures.plain = [failure];
    // The search for the copy times out immediately.
    const { now } = Date;
    context.mock.method(Date, 'now', () => now() + (fabric.failures.plain.length ? 0 : 600_000));
    await assert.rejects(client.submit('x'), UnknownOutcomeError);
    assert.deepEqual([fabric.failures.plain, fabric.data()], [[], []]);
  });
}

test('a burst uses few streams and gets its own positions', async (context) => {
  const { client, fabric } = await connected(context, 100);
  const receipts = await Promise.all(numbers(100).map((text) => client.submitWithReceipt(text)));
  const data = fabric.data();
  assert.deepEqual(
    receipts.map(({ index }) => data[index]),
    numbers(100),
  );
  assert.ok(fabric.most.broadcast <= 32 && fabric.most.blocks <= 4, JSON.stringify(fabric.most));
});

test('an Ordain node gets more streams', async (context) => {
  const { client, fabric } = await connected(context, 64);
  fabric.isOrdain = true;
  await Promise.all(numbers(64).map((text) => client.submit(text)));
  assert.ok(fabric.most.broadcast >= 64);
});
