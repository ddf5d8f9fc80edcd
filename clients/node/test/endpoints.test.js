'use strict';
// The selection of endpoints from a config.

const assert = require('node:assert/strict');
const { mkdtempSync, rmSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { join } = require('node:path');
const { test } = require('node:test');
const grpc = require('@grpc/grpc-js');
const { RefusedError, UnavailableError } = require('../lib/errors.js');
const { encode } = require('../lib/messages.js');
const { ConfigFile } = require('../lib/config-file.js');
const { Discovery } = require('../lib/discovery.js');
const { Endpoints, Selection } = require('../lib/endpoints.js');
const { Orderer } = require('../lib/orderer.js');
const { raft, altered, configBlock } = require('./fixtures.js');

const at = (ports) => [...ports].map((port) => `node:${port}`);

/** Each digit is an address. Each word in `offered` is an organisation, whose MSP ID and CA are its index. */
function configOf(kind, consenters, offered, ca = String) {
  const value = (name, content) => encode({ 3: encode({ 1: name, 2: encode({ 2: content }) }) });
  const group = (name, parts) => encode({ 2: encode({ 1: name, 2: Buffer.concat(parts) }) });
  const repeated = (items) => Buffer.concat(items.map((item) => encode({ 1: item })));
  const orgs = offered.split(' ').map((ports, org) => {
    const msp = value('MSP', encode({ 2: encode({ 1: `${org}`, 9: ca(org) }) }));
    return group(`${org}`, [msp, value('Endpoints', repeated(at(ports)))]);
  });
  const ports = [...consenters].map(Number);
  const metadata = repeated(ports.map((port) => encode({ 1: 'node', 2: port })));
  const mapping = repeated(ports.map((port, org) => encode({ 2: 'node', 3: port, 4: `${org}` })));
  const values = [value('ConsensusType', encode({ 1: kind, 2: metadata })), value('Orderers', mapping)];
  const config = encode({ 1: encode({ 2: group('Orderer', [...orgs, ...values]) }) });
  return altered(configBlock(config), { number: 1 });
}

const endpoints = (kind, consenters, offered) => new Endpoints(configOf(kind, consenters, offered), []);

const pem = (names, newline = '\n') =>
  [...names].map((one) => ['-----BEGIN CERTIFICATE-----', one, '-----END CERTIFICATE-----', ''].join(newline)).join('');

/** A new client of the addresses 1 to 4 and 9. Each letter is a CA, and the genesis block has 'abcd'. */
function started(context, kind, offered, fileCas, savedCas) {
  const folder = mkdtempSync(join(tmpdir(), 'cas-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const config = (cas) => configOf(kind, '1234', offered, (org) => pem(cas[org]));
  const [genesis, genesisPath] = [config('abcd'), join(folder, 'genesis.block')];
  if (savedCas) new ConfigFile(genesis, genesisPath, []).write(config(savedCas), [], false);
  const tls = { ca: Buffer.from(pem(fileCas, '\r\n')), certificate: null, key: null };
  const file = { signer: { envelope() {} }, addresses: at('12349'), tls, genesis, genesisPath, reload() {} };
  return new Discovery(file, () => Promise.reject(new RefusedError('forbidden')));
}

/** Returns the CAs of each connection that is created, as letters. */
function recordCas(context) {
  const created = [];
  context.mock.method(grpc.credentials, 'createSsl', (ca) => {
    created.push(`${ca}`.match(/^\w$/gm).join(''));
    return grpc.credentials.createInsecure();
  });
  return created;
}

test('a listed endpoint starts with the CAs of its owner', (context) => {
  const created = recordCas(context);
  for (const [fileCas, savedCas, expected] of [
    ['a', '', 'a b c d a'],
    ['a', 'wxcd', 'w x c d a'],
    ['w', 'wxcd', 'w x c d w'],
    ['w', '', 'w w w w w'],
    ['aw', '', 'aw aw aw aw aw'],
  ]) {
    for (const kind of ['BFT', 'etcdraft']) {
      started(context, kind, '1 2 3 4', fileCas, savedCas).close();
      assert.equal(created.splice(0).join(' '), expected);
    }
  }
});

test('an address with two owners starts with the CAs of the file', (context) => {
  const created = recordCas(context);
  started(context, 'etcdraft', '12 2 3 4', 'b').close();
  assert.equal(created[1], 'b');
});

test('an identity without read access finds the right CAs', async (context) => {
  const created = recordCas(context);
  const discovery = started(context, 'etcdraft', '1 29 3 4', 'a');
  assert.equal(created.splice(0)[4], 'b');
  const proxy = Object.assign(discovery.orderers[4], { isSuspect: true });
  context.mock.method(Orderer.prototype, 'block', () => Promise.reject(new RefusedError('forbidden')));
  context.mock.method(Orderer.prototype, 'ping', async () => {
    if (created.at(-1) !== 'a') throw new UnavailableError('wrong CA');
  });
  const use = context.mock.method(proxy, 'use');
  await discovery.poll();
  discovery.close();
  assert.equal(`${use.mock.calls.at(-1).arguments[0].tls.ca}`, pem('a', '\r\n'));
});

test('an organisation gets one vote and displaces nobody', () => {
  for (const [kind, consenters, offered, expected, cas] of [
    ['etcdraft', '123', '45671 2 3', '123', '102'],
    ['etcdraft', '789', '1456 2 3', '123', '102'],
    ['BFT', '1234', '256 2 3 4', '2345', '1'],
    ['BFT', '6789', '2 25 3 4', '234', '01'],
    ['BFT', '6789', '21 2 3 4', '234', '01'],
  ]) {
    const config = endpoints(kind, consenters, offered);
    const lists = config.cas('node:2').map((one) => one.cas.join(''));
    assert.deepEqual([config.addresses, lists], [at(expected), [...cas]]);
  }
});

test('faulty BFT members cannot block a confirmation', () => {
  for (const kind of ['BFT', 'etcdraft']) {
    const config = endpoints(kind, '1234', '1 2 3 4');
    const verdicts = [config.confirms(0, 0), config.confirms(1, 1), config.confirms(2, 2), config.confirms(2, 1)];
    assert.deepEqual(verdicts, [false, kind === 'BFT', false, true]);
  }
});

test('a flood of endpoints is bounded and keeps the listed nodes', (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'saved-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const file = new ConfigFile(raft[0], join(folder, 'genesis.block'), at('1'));
  const flood = (host) => Array.from({ length: 999 }, (_, port) => `${host}:${port}`);
  for (const addresses of [at('1'), ...['a', 'b', 'c'.repeat(300)].map(flood)]) file.write(raft[0], addresses, false);
  const saved = file.read().endpoints;
  assert.deepEqual([saved.length, saved[0], saved[1]], [1024, 'node:1', 'b:0']);
});

test('a new own node does not prevent failover to the founders', () => {
  const genesis = Object.assign(endpoints('etcdraft', '123', '1 2 3'), { number: 0 });
  for (const [ownNodes, expected] of Object.entries({ 1: '', 19: '23' })) {
    const selection = new Selection(at('19'), at(ownNodes));
    selection.observe(genesis.addresses);
    assert.deepEqual(selection.candidates(genesis), at(expected));
  }
});

test('a former member cannot capture the selection', () => {
  for (const [kind, listed, isConfirmed, rounds, expected] of [
    ['BFT', '1239', true, ['1234 1234', '1245 123459'], '1245'],
    ['BFT', '19', true, ['1234 12349'], '1234'],
    ['etcdraft', '1', false, ['123 3'], '1'],
    ['etcdraft', '7891', false, ['789 ', '123 12'], '12'],
    ['etcdraft', '7891', false, ['789 ', '123 17'], '7891'],
  ]) {
    const selection = Object.assign(new Selection(at(listed)), { isConfirmed });
    for (const [nodes, reachable] of rounds.map((round) => round.split(' '))) {
      const config = endpoints(kind, nodes, [...nodes].join(' '));
      selection.observe(config.addresses);
      const responding = selection.candidates(config).filter((one) => at(reachable).includes(one));
      selection.update(config, responding);
    }
    assert.deepEqual(selection.used, at(expected));
  }
});
