// installed.mjs FOLDER : uses the installed package with the files that installed-clients.sh prepared in FOLDER.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Client, ClosedError, RefusedError, verifyProof } from 'ordain-client';

/** @param {string} name */
const open = (name) => new Client(join(process.argv[2], `${name}.json`));

test('follow fails over past a pruned node', async () => {
  const blocks = [];
  for await (const { block } of open('connection').follow(2)) {
    if (blocks.push(block) === 4) break;
  }
  assert.deepEqual(blocks, [2, 3, 4, 5]);
});

test('export ends and each position has a proof', async () => {
  const client = open('connection');
  const receipt = await client.submitWithReceipt('audited');
  const [blocks, all] = [[], []];
  for await (const { block } of client.follow(2, { until: 4 })) blocks.push(block);
  for await (const transaction of client.follow(2, { until: 'end' })) all.push(transaction);
  const last = all.at(-1);
  assert.deepEqual([blocks, last.txId, last.mspId], [[2, 3], receipt.txId, 'Org1MSP']);
  for (const position of [receipt, last]) {
    const { bytes } = await client.proof(position);
    const { data, signer, time } = verifyProof(bytes, readFileSync(join(process.argv[2], 'genesis.block')));
    assert.deepEqual([`${data}`, signer.subject, time], ['audited', last.signer, last.time]);
  }
  await assert.rejects(client.proof(receipt, { fromConfig: 3 }), /not a config block/);
  client.close();
  await assert.rejects(client.follow(2, { until: 4 }).next(), ClosedError);
});

test('block pruned on all nodes is named', () =>
  assert.rejects(open('pruned').follow(2).next(), { name: 'RefusedError', message: /block 2, .* pruned/ }));

test('every accepted curve signs', async () => {
  for (const curve of ['P-224', 'P-256', 'P-384', 'P-521']) {
    const client = open(curve);
    // Half of all signatures have an S that orderers reject.
    const ids = await Promise.all(Array.from({ length: 8 }, () => client.submit(curve)));
    assert.equal(new Set(ids).size, 8);
    client[Symbol.dispose]();
  }
});

test('other key types are rejected', () => {
  for (const kind of ['RSA', 'secp256k1']) {
    assert.throws(() => open(kind), { name: 'FileError', message: /unsupported key type/ });
  }
});

test('close ends follow and later calls fail', async () => {
  const client = open('connection');
  const transactions = client.follow(await client.height());
  const first = transactions.next();
  await client.submit('first');
  await first;
  const waiting = transactions.next();
  client.close();
  assert.equal((await waiting).done, true);
  client.close();
  await assert.rejects(client.submit('late'), ClosedError);
});

test('rejected envelopes fail no other call of their stream', async () => {
  const client = new Client(join(process.argv[2], 'connection.json'), { patience: 0 });
  const start = (await client.submitWithReceipt('first')).block + 1;
  const forged = await client.prepare('forged');
  forged.envelope[forged.envelope.indexOf('forged')] ^= 1;
  const invalid = () => assert.rejects(client.submit({ ...forged }), RefusedError);
  const calls = Array.from({ length: 100 }, (_, number) => (number % 10 === 3 ? invalid() : client.submit('valid')));
  const [submitted, ordered] = [(await Promise.all(calls)).filter(Boolean), []];
  for await (const { txId } of open('connection').follow(start, { until: 'end', dropRepeats: false })) {
    ordered.push(txId);
  }
  assert.deepEqual([submitted.length, submitted.sort()], [90, ordered.sort()]);
});
