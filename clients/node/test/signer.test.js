'use strict';

const assert = require('node:assert/strict');
const { generateKeyPairSync } = require('node:crypto');
const { test } = require('node:test');
const { Message } = require('../lib/messages.js');
const { CURVE_ORDERS, Signer, newNonce } = require('../lib/signer.js');

function sOf(signature) {
  const rStart = signature[1] < 0x80 ? 2 : 3;
  return BigInt(`0x${signature.toString('hex', rStart + 2 + signature[rStart + 1] + 2)}`);
}

for (const [namedCurve, order] of CURVE_ORDERS) {
  test(`signatures on ${namedCurve} are valid and have a low S`, () => {
    const { privateKey: key } = generateKeyPairSync('ec', { namedCurve });
    const signer = new Signer('channel', { creator: Buffer.from('creator'), key, order }, Buffer.alloc(0));
    // About one S in 256 has fewer bytes than the others. OpenSSL accepts only the shortest encoding.
    for (let count = namedCurve === 'prime256v1' ? 5000 : 200; count; count--) {
      const envelope = signer.envelope(0, Buffer.from('data'), newNonce());
      assert.ok(signer.hasSigned(envelope));
      assert.ok(sOf(new Message(envelope).bytes(2)) <= order / 2n);
    }
  });
}

test('nonces differ and have 24 bytes', () => {
  const nonces = new Set(Array.from({ length: 1000 }, () => newNonce().toString('hex')));
  assert.equal([...nonces].filter((nonce) => nonce.length === 48).length, 1000);
});
