'use strict';
// Unusual encodings that orderers accept.

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { join } = require('node:path');
const { test } = require('node:test');
const { verifyProof } = require('../lib/index.js');
const { Message, bftConsenters, encode } = require('../lib/messages.js');
const { bft, altered, configBlock } = require('./fixtures.js');

// Orderers accept all of these encodings, and a faulty leader can choose among them.
const config = new Message(bft[0].entries[0]).message(1).bytes(2);

test('an overwritten map entry is ignored', () => {
  const root = Buffer.concat([encode({ 2: encode({ 1: 'Orderer', 2: '' }) }), new Message(config).message(1).bytes(2)]);
  assert.equal(bftConsenters(configBlock(encode({ 1: encode({ 2: root }) }))).size, 4);
});

test('the parts of an embedded message are merged', () => {
  const split = Buffer.concat([config, encode({ 1: encode({ 2: '' }) })]);
  assert.equal(bftConsenters(configBlock(split, undefined, encode({ 1: '' }))).size, 4);
});

test('a header type has 32 bits', () => {
  assert.ok(configBlock(config, Buffer.from('0881808080808080808001', 'hex')).isConfig());
});

test('groups and mistyped fields are skipped', () => {
  for (const unknown of ['1b0a001b1c1c', '0d00000000']) {
    const entry = Buffer.concat([bft[1].entries[0], Buffer.from(unknown, 'hex')]);
    assert.ok(altered(bft[1], { entries: [entry] }).isWellFormed());
  }
  assert.equal(new Message(Buffer.concat([encode({ 1: 7 }), encode({ 1: '' })])).number(1), 7);
  for (const unbalanced of ['1b', '1c1b']) assert.throws(() => new Message(Buffer.from(unbalanced, 'hex')), RangeError);
});

const vector = (path) => readFileSync(join(__dirname, '../../../tests/vectors', path));

test('a config entry is exempt only from the signature', () => {
  for (const { what, entries, well_formed: expected } of JSON.parse(vector('entries/cases.json'))) {
    const block = altered(bft[1], { entries: entries.map((entry) => Buffer.from(entry, 'hex')) });
    assert.equal(block.isWellFormed(), expected, what);
  }
});

test('proofs with a joined config are rejected', () => {
  for (const [name, reason] of [
    ['joined-config', /config block 2 is malformed/],
    ['joined-config-split', /config block 2 is malformed/],
    ['joined-config-before-start', /contains a config/],
  ]) {
    const { genesis } = JSON.parse(vector('proofs/cases.json')).find((one) => one.name === name);
    assert.throws(() => verifyProof(vector(`proofs/${name}.proof`), genesis), reason);
  }
});
