'use strict';
// When a proof may contain its whole block.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { RefusedError, UnavailableError } = require('../lib/index.js');
const { Orderer } = require('../lib/orderer.js');
const { raft, serving } = require('./fixtures.js');

/** An orderer without an error lacks the method, as Fabric's do. */
async function proof(errors, options) {
  Orderer.prototype.signStatement = async function () {
    if (errors[this.address.at(-1)]) throw errors[this.address.at(-1)];
  };
  const client = serving(errors.map(() => raft.slice(0, 2)));
  return client.proof((await client.follow().next()).value, options);
}

test('a disclosure is refused by default', async () => {
  await assert.rejects(proof([null]), /RefusedError: too few orderers .* other transactions.*wholeBlock: true/);
});

test('the block is disclosed on request if no orderer can sign', async () => {
  for (const last of [null, new RefusedError('pruned', { status: 404 })]) {
    assert.ok((await proof([null, null, last], { wholeBlock: true })).proven.disclosesBlock);
  }
});

test('an orderer that may sign later prevents the disclosure', async () => {
  for (const last of [new UnavailableError('down'), new RefusedError('lags', { status: 403 })]) {
    await assert.rejects(
      proof([null, null, last], { wholeBlock: true }),
      new RegExp(`UnavailableError: .*0 signed; ${last.message}`),
    );
  }
});
