'use strict';
// administrator.js FILE... : verifies the chains that orderer/tests/administrator exports with clients/node.

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { basename } = require('node:path');
const { verifyProof } = require('../../../clients/node/lib/index.js');
const { ChannelConfig } = require('../../../clients/node/lib/config.js');
const { Block } = require('../../../clients/node/lib/messages.js');
const { transactions } = require('../../../clients/node/lib/transaction.js');
const { Trust } = require('../../../clients/node/lib/trust.js');

const fromHex = (text) => Buffer.from(text, 'hex');

async function check(file) {
  const { blocks: encoded, proofs, envelopes } = JSON.parse(readFileSync(file));
  const blocks = encoded.map((block) => new Block(fromHex(block)));
  const trust = new Trust([0, 1, 2, 3], blocks[0], async (_, number) => blocks[number]);
  for (const block of blocks) await trust.check(block, 0);
  for (const { bytes, ...expected } of proofs) {
    const { block, signer, configBlock } = verifyProof(fromHex(bytes), fromHex(encoded[0]));
    assert.deepEqual({ block, signer: signer.mspId, config: configBlock }, expected);
  }
  const { channel, organisations } = new ChannelConfig(blocks[proofs[0].config]);
  const block = Object.assign(new Block(fromHex(encoded.at(-1))), {
    entries: envelopes.map(({ bytes }) => fromHex(bytes)),
  });
  assert.deepEqual(
    [...transactions(channel, block, organisations)].map(({ mspId }) => mspId),
    envelopes.map(({ signer }) => signer),
  );
}

async function main() {
  for (const file of process.argv.slice(2)) {
    await check(file).catch((cause) => {
      throw new Error(`seed ${basename(file, '.json')}`, { cause });
    });
  }
}

main();
