'use strict';
// Signatures that BFT members have made in different views (docs/spec/bft.md 1.3).

const assert = require('node:assert/strict');
const { join } = require('node:path');
const { test } = require('node:test');
const { ChannelConfig } = require('../lib/config.js');
const { Message, encode } = require('../lib/messages.js');
const { readIdentity } = require('../lib/signer.js');
const { ORDERERS, altered, bft, signature } = require('./fixtures.js');

function signedIn(...views) {
  const value = bft[1].metadata.bytes(1);
  const signatures = views.map((view, index) => {
    const identity = readIdentity('OrdererMSP', join(ORDERERS, `orderers/o${index + 1}.ord.vec.test/msp`));
    const nonce = Buffer.alloc(24);
    nonce.write('for view');
    nonce.writeBigUInt64BE(BigInt(view), 8);
    const header = encode({ 1: index + 1, 2: nonce });
    const signed = Buffer.concat([value, header, bft[1].headerBytes()]);
    return encode({ 2: encode({ 2: signature(identity, signed), 3: header }) });
  });
  return altered(bft[1], { metadata: new Message(Buffer.concat([encode({ 1: value }), ...signatures])) });
}

test('signatures of different views are no quorum', () => {
  const config = new ChannelConfig(bft[0]);
  assert.ok(config.hasSigned(signedIn(4, 4, 4)));
  assert.ok(!config.hasSigned(signedIn(4, 3, 4)));
});
