'use strict';
// Submissions, saved transactions and their outcomes.

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { join } = require('node:path');
const { inspect } = require('node:util');
const { test } = require('node:test');
const { RefusedError, UnknownOutcomeError } = require('../lib/index.js');
const { Message, encode } = require('../lib/messages.js');
const { Orderer } = require('../lib/orderer.js');
const { loadTransaction, saveTransaction } = require('../lib/saved.js');
const { Answer, Disposition, Text } = require('../lib/statuses.js');
const { FORBIDDEN, PAUSED, LOST, ordered, stale, members, prepared } = require('./fixtures.js');

/** Returns the transaction of a `submit(data)` whose outcome is unknown. */
async function inDoubt(client) {
  const error = await client.submit('x').catch((error) => error);
  assert.ok(error instanceof UnknownOutcomeError);
  return error.transaction;
}

test('a refusal needs two of four', async () => {
  for (const isOld of [false, true]) {
    await assert.rejects(members(Array(4).fill(FORBIDDEN), isOld).client.submit('x'), RefusedError);
    for (const others of [LOST, PAUSED]) {
      await assert.rejects(members([FORBIDDEN, others, others, others], isOld).client.submit('x'), UnknownOutcomeError);
    }
  }
});

test('a position needs two of four', async () => {
  assert.equal((await members([ordered(9), ordered(5), ordered(5), LOST]).client.submitWithReceipt('x')).block, 5);
  await assert.rejects(members([ordered(9), ordered(5), LOST, LOST]).client.submit('x'), UnknownOutcomeError);
});

test('copies in doubt keep their height', async () => {
  const { client, copies } = members([LOST, stale(9), PAUSED]);
  await assert.rejects(client.submit(await inDoubt(client)), UnknownOutcomeError);
  assert.ok(copies.length > 3 && copies.every(({ height }) => height === 1));
});

test('old orderers get no second copy', async () => {
  const { client, copies } = members([PAUSED, LOST, LOST], true);
  const transaction = await inDoubt(client);
  await assert.rejects(client.submit({ ...transaction, pendingUntil: 1 }), UnknownOutcomeError);
  assert.equal(copies.filter(({ member }) => member).length, 1);
});

test('a refusal after a lost copy is an unknown outcome', () =>
  assert.rejects(members([LOST, FORBIDDEN]).client.submit('x'), UnknownOutcomeError));

test('a lost copy is resent past an old orderer', async () => {
  const { client } = members([LOST, new Answer(Disposition.UNSUPPORTED, ''), ordered(5)]);
  assert.equal((await client.submitWithReceipt('x')).block, 5);
});

test('one member cannot force plain copies', async () => {
  const { client, copies } = members([new Answer(Disposition.UNSUPPORTED, ''), PAUSED, PAUSED, PAUSED]);
  await assert.rejects(client.submit('x'), UnknownOutcomeError);
  assert.ok(copies.every(({ height }) => height));
});

test('a silent orderer is asked only once', async () => {
  const { client, copies } = members([undefined, ordered(5)]);
  for (let count = 0; count < 3; count += 1) await client.submit('x');
  assert.equal(copies.map(({ member }) => member).join(), '0,1,1,1');
});

const DUPLICATORS = [
  (transaction) => loadTransaction(saveTransaction(transaction)),
  (transaction) => JSON.parse(JSON.stringify(transaction)),
  (transaction) => structuredClone(transaction),
  (transaction) => ({ ...transaction }),
  ({ envelope, holders, pendingUntil }) => ({ envelope, holders, pendingUntil }),
];

test('the shared vector is loaded and saved unchanged', async () => {
  const vector = readFileSync(join(__dirname, '../../../tests/vectors/saved/transaction.bin'));
  const loaded = loadTransaction(vector);
  assert.equal(loaded.data.toString(), 'invoice 17');
  assert.deepEqual(saveTransaction(loaded), vector);
  const { client } = members([ordered(5)]);
  await assert.rejects(client.submit(loaded), new RegExp(`its height ${2 ** 32 + 2} is above`));
  for (const index of vector.keys()) {
    assert.throws(() => loadTransaction(vector.subarray(0, index)), /corrupt/);
    assert.throws(() => loadTransaction(vector.map((byte, at) => byte ^ Number(at === index))), /corrupt/);
  }
  await assert.rejects(client.submit(vector), /loadTransaction/);
});

test('the original and its copy keep the height of signing', async () => {
  for (const duplicate of DUPLICATORS) {
    const { client, copies } = members([ordered(5)]);
    const original = prepared();
    const twin = duplicate(original);
    for (const transaction of ['raises the known height', original, twin]) await client.submit(transaction);
    assert.equal(copies.map(({ height }) => height).join(), '1,1,1');
  }
});

test('stored JSON without the saved form is in doubt', async () => {
  const { client, copies } = members([ordered(5)]);
  const earlier = { ...JSON.parse(JSON.stringify(prepared())), saved: undefined };
  for (const transaction of ['raises the known height', earlier]) await client.submit(transaction);
  assert.equal(copies[1].height, 1);
});

test('a saved transaction never becomes a plain copy', async () => {
  for (const duplicate of DUPLICATORS) {
    const { client, copies } = members([LOST], true);
    for (const one of [duplicate(prepared()), await client.prepare('x')]) {
      await assert.rejects(client.submit(one), /lack idempotent/);
    }
    assert.deepEqual(copies, []);
  }
});

test('the position of a saved transaction raises the height of signing', async () => {
  const { client, copies } = members([ordered(5)]);
  for (let count = 0; count < 2; count += 1) await client.submit({ ...(await client.prepare('x')) });
  assert.equal(copies.map(({ height }) => height).join(), '1,6');
});

test('a saved plain copy is not resent after an upgrade', async () => {
  const original = await inDoubt(members([LOST], true).client);
  const { client, copies } = members([ordered(5)]);
  await assert.rejects(client.submit(DUPLICATORS[0](original)), UnknownOutcomeError);
  assert.deepEqual(copies, []);
});

test('the refusal of a saved transaction needs a quorum and the config', async () => {
  const expired = new Answer(Disposition.INVALID, Text.IDENTITY_EXPIRED, 400);
  for (const [answers, expected] of [
    [[FORBIDDEN, FORBIDDEN, PAUSED], RefusedError],
    [[ordered(9), FORBIDDEN, FORBIDDEN, FORBIDDEN], RefusedError],
    [[FORBIDDEN, PAUSED, PAUSED], UnknownOutcomeError],
    [[FORBIDDEN, FORBIDDEN, PAUSED, PAUSED], UnknownOutcomeError],
    [[expired, expired, expired], UnknownOutcomeError],
    [[PAUSED, PAUSED, PAUSED], UnknownOutcomeError],
  ]) {
    const { client } = members(answers);
    await assert.rejects(client.submit(await client.prepare('x')), expected);
  }
});

test('only a genuine envelope is signed again for BFT', async () => {
  const [genuine, forged] = [prepared('genuine'), prepared('genuine')];
  forged.envelope.write('forgery', forged.envelope.indexOf('genuine'));
  const loaded = [genuine, forged].map(DUPLICATORS[0]);
  for (const transaction of loaded) await members(Array(4).fill(ordered(5))).client.submit(transaction);
  assert.equal(loaded.map(({ type }) => type).join(), '3,0');
});

test('an aborted submission sends no copy, and reports whether it has sent one', async () => {
  const { client, copies } = members([ordered(5)]);
  const early = new AbortController();
  Orderer.prototype.ping = async () => early.abort();
  await assert.rejects(client.submit('x', { signal: early.signal }), { name: 'AbortError' });
  await client.submit('y');
  assert.equal(copies.length, 1);
  const late = new AbortController();
  Orderer.prototype.submit = async (request) => (new Message(request).number(14) ? (late.abort(), LOST) : stale(1));
  await assert.rejects(client.submit('z', { signal: late.signal }), UnknownOutcomeError);
});

test('an unknown outcome carries a prepared transaction, which logging does not disclose', async () => {
  const lossy = members([LOST]).client;
  const error = await lossy.submit('x').catch((error) => error);
  assert.doesNotMatch(inspect(error) + JSON.stringify(error), /nonce/);
  for (const transaction of [DUPLICATORS[0](error.transaction), error.transaction]) {
    const { client, copies } = members([ordered(5)]);
    await client.submit('raises the known height');
    assert.deepEqual([await client.submit(transaction), copies[1].height], [error.txId, 1]);
  }
});

test('an expired signer is not advised to renew', async () => {
  const { client } = members([new Answer(Disposition.INVALID, Text.IDENTITY_EXPIRED, 400)]);
  await assert.rejects(client.submit(await client.prepare('x')), /only revoking/);
});

for (const {
  name,
  nodes,
  saved_height: firstBlock,
  ...expected
} of require('../../../tests/vectors/saved/submissions.json')) {
  test(name, async () => {
    const [{ client }, heights] = [members(nodes.map(() => LOST)), new Set()];
    Orderer.prototype.submit = async function (request, isIdempotent) {
      assert.ok(isIdempotent);
      const height = new Message(request).number(14);
      const script = nodes[this.address.at(-1)][height ? 'copy' : 'query'];
      const [kind, number] = (script.length > 1 ? script.shift() : script[0]).split(' ');
      if (height) heights.add(height);
      if (number) return { stale, ordered }[kind](Number(number));
      return { lost: LOST, down: PAUSED, unrecognized: Answer.read(encode({ 1: 400 }), true) }[kind];
    };
    const data = firstBlock ? Object.assign(await client.prepare('x'), { firstBlock }) : 'x';
    const outcome = await client.submitWithReceipt(data).then(
      ({ block }) => `ordered ${block}`,
      (error) => (/^UnknownOutcomeError.*is above the channel's height/.test(error) ? 'ahead' : error),
    );
    assert.deepEqual([outcome, [...heights]], [expected.outcome, expected.copies]);
  });
}
