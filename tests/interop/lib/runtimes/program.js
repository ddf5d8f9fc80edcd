'use strict';
// An application of the installed package, which runs under Jest and as a minified bundle.

const assert = require('node:assert/strict');
const { mkdtempSync, readFileSync } = require('node:fs');
const { join } = require('node:path');
const ordain = require('ordain-client');

async function main() {
  const [file, folder] = [join(process.env.INTEROP_QUICKSTART, 'connection.json'), process.env.INTEROP_FOLDER];
  const client = new ordain.Client(file, { patience: 40_000 });
  const cursor = new ordain.Cursor(join(mkdtempSync(join(folder, 'cursor-')), 'cursor'));
  const receipt = await client.submitWithReceipt('hello');
  for await (const transaction of client.follow(receipt.block, { until: receipt.block + 1 })) cursor.save(transaction);
  assert.equal(cursor.place.block, receipt.block);

  const genesis = readFileSync(join(file, '..', JSON.parse(readFileSync(file)).genesis));
  assert.equal(ordain.verifyProof((await client.proof(receipt)).bytes, genesis).txId, receipt.txId);
  await assert.rejects(client.submit('x', { signal: AbortSignal.abort() }), { name: 'AbortError' });
  client.close();

  for (const name of Object.keys(ordain).filter((key) => key.endsWith('Error'))) {
    const error = new ordain[name]('text');
    assert.deepEqual([error.name, error.stack.split(':')[0]], [name, name]);
  }
}

if (globalThis.test) globalThis.test('the application works', main, 120_000);
else main();
