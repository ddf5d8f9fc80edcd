'use strict';
// Trust follows from the number of keys that a forger needs (docs/spec/proofs.md §4).

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { join } = require('node:path');
const { test } = require('node:test');
const { Certificate } = require('../lib/certificate.js');
const { InvalidProofError, verifyProof } = require('../lib/index.js');
const { Message, encode, sha256 } = require('../lib/messages.js');
const { readIdentity } = require('../lib/signer.js');
const { NODE, ORDERERS, altered, bft, signature, trust } = require('./fixtures.js');
const { at, configEntry, rewritten } = require('./updates.js');

const vector = (path) => readFileSync(join(__dirname, '../../../tests/vectors', path));

function withSoleConsenter() {
  const config = new Message(bft[0].entries[0]).message(1).message(2).message(1);
  const keepFirst = rewritten((listed) => encode({ 1: new Message(listed).all(1)[0] }));
  const entry = configEntry('bft-four', encode({ 2: at('Orderer/Orderers', keepFirst)(config.bytes(2)) }), '');
  return altered(bft[0], { entries: [entry], dataHash: sha256(entry) });
}

function signedByFirst(genesis, entries) {
  const block = altered(bft[1], { previousHash: genesis.hash(), dataHash: sha256(...entries), entries });
  const [identity, header] = [readIdentity('OrdererMSP', join(ORDERERS, NODE)), encode({ 1: 1 })];
  const entry = encode({ 2: signature(identity, Buffer.concat([header, block.headerBytes()])), 3: header });
  return altered(block, { metadata: new Message(encode({ 2: entry })) });
}

test('proofs have the times of the SDK', () => {
  const cases = JSON.parse(vector('proofs/cases.json')).filter(({ name }) => name.startsWith('time-'));
  assert.ok(cases.length);
  for (const { name, genesis, proven } of cases) {
    const verify = () => verifyProof(vector(`proofs/${name}.proof`), genesis);
    if (proven) {
      assert.equal(verify().orderedNoLaterThan.getTime(), proven.ordered_no_later_than, name);
      assert.equal(verify().isTimeBft, proven.is_time_bft, name);
      if (!proven.is_bft) continue;
      const strict = verifyProof(vector(`proofs/${name}.proof`), genesis, { requireBft: true });
      assert.equal(Boolean(strict.orderedNoLaterThan), proven.is_time_bft, name);
    } else {
      assert.throws(verify, InvalidProofError, name);
    }
  }
});

test('proofs get the verdicts of the SDK', () => {
  const cases = JSON.parse(vector('proofs/cases.json')).filter(({ name }) => name.startsWith('keys-'));
  assert.ok(cases.length);
  for (const { name, genesis, proven } of cases) {
    const verify = (options) => verifyProof(vector(`proofs/${name}.proof`), genesis, options);
    if (!proven) {
      assert.throws(verify, InvalidProofError, name);
    } else if (proven.is_bft) {
      assert.ok(verify({ requireBft: true }).isBft, name);
    } else {
      assert.equal(verify().isBft, false, name);
      assert.throws(() => verify({ requireBft: true }), /one orderer/, name);
    }
  }
});

test('lists revoke exactly as on the orderers', () => {
  for (const { key, lists, ...pems } of JSON.parse(vector('revocations/cases.json'))) {
    const [ca, certificate] = [pems.ca, pems.certificate].map((pem) => new Certificate(Buffer.from(pem)));
    assert.ok(ca.hasIssued(certificate));
    for (const { what, der, revokes } of lists) {
      assert.equal(ca.hasRevoked(certificate, Buffer.from(der, 'hex')), revokes, `${key}: ${what}`);
    }
  }
});

test('a block of a former sole consenter needs two of four', async () => {
  const [genesis, { entries }] = [withSoleConsenter(), bft[1]];
  const [real, forged] = [entries, [...entries, ...entries]].map((one) => [genesis, signedByFirst(genesis, one)]);
  real.push(altered(bft[0], { number: 2, lastConfig: 2 }));
  const known = trust(forged, real, genesis);
  const found = [forged.at(-1), real.at(-1)].map((newest, orderer) => ({ orderer, newest }));
  await assert.rejects(known.learn(found.slice(0, 1), 4), /too few/);
  await known.learn(found, 4);
  await assert.rejects(known.check(forged[1], 0), /1 orderers confirm block 1/);
  await known.check(real[1], 1);
});

test('a former sole consenter cannot withdraw its claim of growth', async () => {
  const genesis = withSoleConsenter();
  const forged = [genesis, signedByFirst(genesis, bft[1].entries), altered(bft[0], { number: 2, lastConfig: 2 })];
  const known = trust(forged, [genesis, bft[1]], genesis);
  await known.learn([{ orderer: 0, newest: forged[2] }], 4);
  await assert.rejects(known.learn([{ orderer: 0, newest: forged[1] }], 4), /too few/);
  await assert.rejects(known.check(forged[1], 0), /1 orderers confirm block 1/);
});

test('a current sole consenter needs no confirmation', async () => {
  const genesis = withSoleConsenter();
  const newest = signedByFirst(genesis, bft[1].entries);
  const known = trust([genesis, newest], [], genesis);
  await known.learn([{ orderer: 0, newest }], 1);
  await known.check(newest, 0);
});
