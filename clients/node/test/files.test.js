'use strict';
// Connection files, certificates and keys in the encodings of Windows programs.

const assert = require('node:assert/strict');
const { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { dirname, join } = require('node:path');
const { test } = require('node:test');
const { readConnectionFile } = require('../lib/connection-file.js');
const { ORDERERS, msp } = require('./fixtures.js');

const TLS = join(ORDERERS, 'orderers/o1.ord.vec.test/tls');
const SETTINGS = {
  channel: 'bft-four',
  identity: { msp_id: 'Org1MSP', msp: 'zwölf' },
  tls: { ca: 'ca.crt', certificate: 'server.crt', key: 'server.key' },
  orderers: [{ address: '127.0.0.1:0' }],
};
const utf16 = (text) => Buffer.from(`\uFEFF${text}`, 'utf16le');

function readSavedAs(encode) {
  const firstIn = (name) => readFileSync(join(msp, name, readdirSync(join(msp, name))[0]), 'utf8');
  const texts = [
    ['connection.json', JSON.stringify(SETTINGS, null, 2)],
    ...readdirSync(TLS).map((name) => [name, readFileSync(join(TLS, name), 'utf8')]),
    ...['signcerts', 'keystore'].map((name) => [`zwölf/${name}/file`, firstIn(name)]),
  ];
  const folder = mkdtempSync(join(tmpdir(), 'files-'));
  try {
    for (const [name, text] of texts) {
      mkdirSync(dirname(join(folder, name)), { recursive: true });
      writeFileSync(join(folder, name), encode(text.replaceAll('\n', '\r\n')));
    }
    return readConnectionFile(join(folder, 'connection.json'));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

test('files with a byte-order mark load like plain ones', () => {
  const plain = readSavedAs((text) => text);
  for (const encode of [(text) => `\uFEFF${text}`, utf16, (text) => utf16(text).swap16()]) {
    const { contents, tls } = readSavedAs(encode);
    assert.deepEqual([contents, tls], [plain.contents, plain.tls]);
  }
});

test('unmarked or truncated UTF-16 is named in the error', () => {
  assert.throws(() => readSavedAs((text) => utf16(text).subarray(2)), /UTF-16 without a byte-order mark/);
  assert.throws(() => readSavedAs((text) => utf16(text).subarray(0, -1)), /not valid UTF-16/);
});
