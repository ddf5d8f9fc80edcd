'use strict';
// trust.js : tests block verification and refusals in clients/node with four members, of which the first is faulty.

const assert = require('node:assert/strict');
const { sign } = require('node:crypto');
const { mkdtempSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } = require('node:fs');
const { createRequire } = require('node:module');
const { tmpdir } = require('node:os');
const { join } = require('node:path');
const { Readable } = require('node:stream');
const { setImmediate: nextTurn } = require('node:timers/promises');
const { inspect } = require('node:util');
const { test } = require('node:test');
const { Client, UnavailableError, RefusedError, UnknownOutcomeError } = require('../../../clients/node/lib/index.js');
const { Block, Message, bftConsenters, encode, sha256 } = require('../../../clients/node/lib/messages.js');
const { ChannelConfig } = require('../../../clients/node/lib/config.js');
const { ConfigFile } = require('../../../clients/node/lib/config-file.js');
const { Deadline } = require('../../../clients/node/lib/deadline.js');
const { Endpoints, Selection } = require('../../../clients/node/lib/endpoints.js');
const { History } = require('../../../clients/node/lib/history.js');
const { Orderer } = require('../../../clients/node/lib/orderer.js');
const { Chain } = require('../../../clients/node/lib/chain.js');
const { loadTransaction, saveTransaction } = require('../../../clients/node/lib/saved.js');
const { readIdentity } = require('../../../clients/node/lib/signer.js');
const { Answer, Disposition, Text } = require('../../../clients/node/lib/statuses.js');
const { Trust } = require('../../../clients/node/lib/trust.js');
const { Window } = require('../../../clients/node/lib/window.js');

const { ping } = Orderer.prototype;

function chain(name) {
  const folder = join(__dirname, '../../vectors/ecdsa/chain', name);
  const files = readdirSync(folder).filter((file) => /^o1-\d+\.block$/.test(file));
  return files.sort().map((file) => new Block(readFileSync(join(folder, file))));
}

const [bft, raft] = [chain('bft-four'), chain('raft-three')];

function trust(first, others, genesis) {
  return new Trust([0, 1, 2, 3], genesis, async (node, number) => (node ? others : first)[number]);
}

function altered(block, changes) {
  return Object.assign(Object.create(Block.prototype), block, changes);
}

test('a block needs the signatures of a quorum', async () => {
  const believing = trust(bft, bft, bft[0]);
  for (const block of [...bft].reverse()) await believing.check(block, 0);
  const slot = bft[3].metadata;
  const [first, second] = slot.all(2).map((signature) => encode({ 2: signature }));
  const metadata = new Message(Buffer.concat([encode({ 1: slot.bytes(1) }), first, second, second]));
  await assert.rejects(believing.check(altered(bft[3], { metadata }), 0), /quorum/);
});

test('padded signatures count towards a quorum', () => {
  const slot = bft[1].metadata;
  const pad = (one) => Buffer.concat([one, encode({ 2: Buffer.concat([new Message(one).bytes(2), Buffer.of(0)]) })]);
  const fields = [{ 1: slot.bytes(1) }, ...slot.all(2).map((one) => ({ 2: pad(one) }))];
  const metadata = new Message(Buffer.concat(fields.map(encode)));
  return assert.doesNotReject(trust(bft, bft, bft[0]).check(altered(bft[1], { metadata }), 0));
});

test('a listed consenter counts whatever its MSP contains', () => {
  const config = new ChannelConfig(bft[0]);
  const signer = bft[1].metadata.message(2).message(3).uint32(1);
  config.consenters.set(signer, new Message(encode({ 4: 'Org1MSP', 5: config.consenters.get(signer).bytes(5) })));
  assert.equal(config.hasSigned(bft[1]), true);
});

test('moved boundaries between entries are rejected', async () => {
  const split = altered(bft[1], { entries: [Buffer.alloc(0), ...bft[1].entries] });
  await assert.rejects(trust(bft, bft, bft[0]).check(split, 0), /data/);
});

// Orderers accept the encodings in the next four tests, and a faulty leader can choose among them.
const config = new Message(bft[0].entries[0]).message(1).bytes(2);

function configBlock(data, channelHeader = encode({ 1: 1 }), padding = Buffer.alloc(0)) {
  const payload = Buffer.concat([encode({ 1: encode({ 1: channelHeader }), 2: data }), padding]);
  return altered(bft[0], { entries: [encode({ 1: payload, 2: 'signature' })] });
}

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

test('a quorum block of another channel is rejected', async () => {
  const entry = Buffer.from(bft[0].entries[0].toString('latin1').replaceAll('bft-four', 'bft-five'), 'latin1');
  const other = [altered(bft[0], { entries: [entry], dataHash: sha256(entry) })];
  await assert.rejects(trust(other, other, other[0]).check(bft[1], 0), /another channel/);
});

test('one of four members cannot prove that a channel uses Raft', async () => {
  await assert.rejects(trust(raft, bft, raft[0]).learn([{ orderer: 0, newest: raft[1] }], 4), /too few/);
});

test('a block before a migration needs two of four', async () => {
  const entries = [...raft[1].entries, ...raft[1].entries];
  const forged = altered(raft[1], { entries, dataHash: sha256(...entries) });
  const migrated = [...raft.slice(0, 2), ...bft.slice(2)];
  const believing = trust([raft[0], forged], migrated, raft[0]);
  const found = [forged, migrated.at(-1)].map((newest, orderer) => ({ orderer, newest }));
  await believing.learn(found, 4);
  await assert.rejects(believing.check(forged, 0), /1 orderers confirm block 1/);
  await believing.check(raft[1], 1);
});

test('a block after a gap needs two of four', async () => {
  const others = bft.map((block) => altered(block, { previousHash: Buffer.alloc(32) }));
  await assert.rejects(trust(bft, others, bft[0]).check(bft[3], 0), /1 orderers confirm/);
});

test('a former endpoint gives no second vote', async () => {
  const others = [bft[0], ...bft.slice(1).map((block) => altered(block, { previousHash: Buffer.alloc(32) }))];
  const believing = new Trust([0, 1, 2, 3], bft[0], async (node, number) => (node > 0 ? others : bft)[number]);
  await assert.rejects(believing.check(bft[3], -1), /orderers confirm/);
});

test('invented configs are not followed', async () => {
  const fetched = [];
  const invent = (number) => {
    fetched.push(number);
    return altered(bft[0], { number, lastConfig: number - 1 });
  };
  const believing = new Trust([0, 1, 2, 3], bft[0], async (node, number) => (node ? bft[1] : invent(number)));
  await assert.rejects(believing.check(invent(99), 0), { name: 'UntrustedError' });
  assert.deepEqual(fetched, [99, 98]);
  await believing.observe(0, invent(99));
  await believing.observe(1, bft[0]);
  assert.equal(believing.configClaims()[0].node, 1);
});

const ORDERERS = join(__dirname, '../../vectors/ecdsa/crypto/ordererOrganizations/ord.vec.test');

function signed(block, msp) {
  const { creator, key } = readIdentity('OrdererMSP', join(ORDERERS, msp));
  const [value, header] = [encode({ 1: encode({ 1: block.lastConfig }) }), encode({ 1: creator })];
  const [config, message] = [new ChannelConfig(raft[0]), Buffer.concat([value, header, block.headerBytes()])];
  // Only signatures with a low S are valid.
  for (;;) {
    const signature = sign('sha256', message, key);
    if (!config.organisations.member(creator).hasSigned(message, signature)) continue;
    return altered(block, { metadata: new Message(encode({ 1: value, 2: encode({ 1: header, 2: signature }) })) });
  }
}

/** A Raft chain in which every odd block is a config block. */
function longHistory(height, salt = '') {
  return Array.from({ length: height }, (_, number) => {
    const changes = { number, lastConfig: number - 1 + (number % 2), previousHash: Buffer.from(salt) };
    return number ? signed(altered(raft[1 - (number % 2)], changes), 'orderers/o1.ord.vec.test/msp') : raft[0];
  });
}

test('a long history needs few round trips', async () => {
  for (const [height, first, distance] of [
    [1001, 1, 1],
    [2001, 1, 2],
    [50_000, 7, 47],
    [50_000, 20_000, 1],
  ]) {
    const configs = Array.from({ length: 1000 }, (_, index) => first + index * distance);
    for (const isPruned of [false, true]) {
      let roundTrips = 0;
      const fetch = async (number, isOptional) => {
        const isKept = configs.includes(number) || configs.includes(number + 1) || number === height - 1;
        if (isPruned && !isKept) throw new RefusedError('pruned', { status: 404 });
        roundTrips += Number(!isOptional);
        const lastConfig = configs.findLast((config) => config <= number) ?? 0;
        return altered(raft[Number(lastConfig !== number)], { number, lastConfig });
      };
      const found = [];
      for await (const { number } of new History(1, height - 1, fetch, () => {})) found.push(number);
      assert.deepEqual(found, configs);
      assert.ok(roundTrips < 200, `${roundTrips} for ${distance}, pruned: ${isPruned}`);
    }
  }
});

test('the next client continues from the saved config of its chain', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'history-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const files = ['signed', 'latest'].map((name) => new ConfigFile(raft[0], join(folder, 'genesis.block'), [], name));
  const requests = async (blocks) => {
    let count = 0;
    const fetch = async (_, number) => {
      count += 1;
      return blocks[number];
    };
    const [believing, newest] = [new Trust([0], raft[0], fetch, fetch, files), blocks.at(-1)];
    await believing.observe(0, newest);
    await believing.check(newest, 0);
    await assert.rejects(believing.check(altered(newest, { previousHash: Buffer.from('forged') }), 0), /lacks/);
    return count;
  };
  const blocks = longHistory(105);
  assert.ok((await requests(blocks.slice(0, 101))) > 40);
  assert.ok((await requests(blocks)) < 10);
  renameSync(join(folder, 'genesis.block.signed'), join(folder, 'genesis.block.latest'));
  assert.ok((await requests(blocks)) < 10);
  for (const other of [blocks.slice(0, 91), longHistory(105, 'recovered')]) {
    assert.ok((await requests(other)) > 40);
    assert.ok((await requests(other)) < 10);
  }
});

test('an invalid config in a long history is rejected', () => {
  const blocks = longHistory(21);
  blocks[9] = altered(blocks[9], { previousHash: Buffer.from('forged') });
  return assert.rejects(trust(blocks, blocks, raft[0]).check(blocks.at(-1), 0), /block 9 lacks/);
});

test('the policy decides whether others than nodes sign blocks', () => {
  const block = signed(raft[1], 'users/Admin@ord.vec.test/msp');
  assert.ok(new ChannelConfig(raft[0]).hasSigned(block));
  const entry = raft[0].entries[0].toString('latin1').replaceAll('BlockValidation', 'BlockValidatioN');
  const closed = new ChannelConfig(altered(raft[0], { entries: [Buffer.from(entry, 'latin1')] }));
  assert.deepEqual([closed.hasSigned(block), closed.hasSigned(raft[1])], [false, true]);
});

const at = (ports) => [...ports].map((port) => `node:${port}`);

/** Each digit is an address. Each word in `offered` is an organisation, whose MSP ID and CA are its index. */
function endpoints(kind, consenters, offered) {
  const value = (name, content) => encode({ 3: encode({ 1: name, 2: encode({ 2: content }) }) });
  const group = (name, parts) => encode({ 2: encode({ 1: name, 2: Buffer.concat(parts) }) });
  const repeated = (items) => Buffer.concat(items.map((item) => encode({ 1: item })));
  const orgs = offered.split(' ').map((ports, org) => {
    const msp = value('MSP', encode({ 2: encode({ 1: `${org}`, 9: `${org}` }) }));
    return group(`${org}`, [msp, value('Endpoints', repeated(at(ports)))]);
  });
  const ports = [...consenters].map(Number);
  const metadata = repeated(ports.map((port) => encode({ 1: 'node', 2: port })));
  const mapping = repeated(ports.map((port, org) => encode({ 2: 'node', 3: port, 4: `${org}` })));
  const values = [value('ConsensusType', encode({ 1: kind, 2: metadata })), value('Orderers', mapping)];
  const config = encode({ 1: encode({ 2: group('Orderer', [...orgs, ...values]) }) });
  return new Endpoints(altered(configBlock(config), { number: 1 }), []);
}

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

test('the last running member needs hash links', async () => {
  await trust(bft, [], bft[0]).check(bft[3], 0);
  const unlinked = [bft[0], altered(bft[1], { previousHash: Buffer.alloc(32) }), ...bft.slice(2)];
  await assert.rejects(trust(unlinked, [], bft[0]).check(bft[3], 0), /another channel/);
});

test('a Raft block needs the signature of an orderer', async () => {
  const believing = trust(raft, raft, raft[0]);
  for (const block of [...raft].reverse()) await believing.check(block, 0);
  for (const signature of ['', raft[2].metadata.bytes(2)]) {
    const metadata = new Message(encode({ 1: raft[1].metadata.bytes(1), 2: signature }));
    await assert.rejects(believing.check(altered(raft[1], { metadata }), 0), /signature/);
  }
});

const msp = join(__dirname, '../../vectors/ecdsa/crypto/peerOrganizations/org1.vec.test/users/User1@org1.vec.test/msp');
const FORBIDDEN = new Answer(Disposition.INVALID, 'forbidden', 403);
const [PAUSED, LOST] = [new Answer(Disposition.RETRY, 'paused'), new Answer(Disposition.UNKNOWN, 'no response')];
const ordered = (block) => Answer.read(encode({ 1: 200, 12: Disposition.ORDERED, 13: block }), true);
const stale = (height) => Answer.read(encode({ 1: 503, 12: Disposition.STALE, 15: height }), true);

function clientWith(length = 1, changes = {}, patience = 600_000) {
  const orderers = Array.from({ length }, (_, port) => ({ address: `127.0.0.1:${port}` }));
  const folder = mkdtempSync(join(tmpdir(), 'trust-'));
  const settings = { channel: 'bft-four', identity: { msp_id: 'Org1MSP', msp }, orderers, ...changes };
  try {
    writeFileSync(join(folder, 'connection.json'), JSON.stringify(settings));
    return new Client(join(folder, 'connection.json'), { patience });
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** Four BFT or fewer Raft members, which are silent without an answer. No connection is opened. */
function members(answers, isOld = false) {
  const copies = [];
  // A call times out after four attempts.
  Deadline.prototype.hasPassed = function () {
    this.attempts = (this.attempts ?? 0) + 1;
    return this.attempts > 3;
  };
  Orderer.prototype.ping = async () => {};
  Orderer.prototype.deliver = () => (answers.length === 4 ? bft : raft).slice(0, 1);
  Orderer.prototype.submit = async function (request, isIdempotent) {
    const [member, height] = [Number(this.address.at(-1)), new Message(request).number(14)];
    if (isIdempotent && isOld) return Answer.read(encode({ 1: 400 }), true);
    if (isIdempotent && !height && answers[member]) return stale(1 + 5 * copies.length);
    copies.push({ member, height });
    return answers[member] ?? new Promise(() => {});
  };
  return { client: clientWith(answers.length), copies };
}

test('a refusal needs two of four', async () => {
  for (const isOld of [false, true]) {
    await assert.rejects(members(Array(4).fill(FORBIDDEN), isOld).client.submit('x'), RefusedError);
    for (const others of [LOST, PAUSED]) {
      await assert.rejects(members([FORBIDDEN, others, others, others], isOld).client.submit('x'), UnknownOutcomeError);
    }
  }
});

test('a position needs two of four', async () => {
  assert.equal((await members([ordered(9), ordered(5), ordered(5), LOST]).client.submitWithReceipt('x')).block, 5);
  await assert.rejects(members([ordered(9), ordered(5), LOST, LOST]).client.submit('x'), UnknownOutcomeError);
});

test('copies in doubt keep their height', async () => {
  const { client, copies } = members([LOST, stale(9), PAUSED]);
  const transaction = client.sign('x');
  for (let count = 0; count < 2; count += 1) await assert.rejects(client.submit(transaction), UnknownOutcomeError);
  assert.ok(copies.length > 3 && copies.every(({ height }) => height === 1));
});

test('old orderers get no second copy', async () => {
  const { client, copies } = members([PAUSED, LOST, LOST], true);
  const transaction = client.sign('x');
  await assert.rejects(client.submit(transaction), UnknownOutcomeError);
  await assert.rejects(client.submit({ ...transaction, pendingUntil: 1 }), UnknownOutcomeError);
  assert.equal(copies.filter(({ member }) => member).length, 1);
});

test('a refusal after a lost copy is an unknown outcome', () =>
  assert.rejects(members([LOST, FORBIDDEN]).client.submit('x'), UnknownOutcomeError));

test('a lost copy is resent past an old orderer', async () => {
  const { client } = members([LOST, new Answer(Disposition.UNSUPPORTED, ''), ordered(5)]);
  assert.equal((await client.submitWithReceipt('x')).block, 5);
});

test('one member cannot force plain copies', async () => {
  const { client, copies } = members([new Answer(Disposition.UNSUPPORTED, ''), PAUSED, PAUSED, PAUSED]);
  await assert.rejects(client.submit('x'), UnknownOutcomeError);
  assert.ok(copies.every(({ height }) => height));
});

test('a silent orderer is asked only once', async () => {
  const { client, copies } = members([undefined, ordered(5)]);
  for (let count = 0; count < 3; count += 1) await client.submit('x');
  assert.equal(copies.map(({ member }) => member).join(), '0,1,1,1');
});

const DUPLICATORS = [
  (transaction) => loadTransaction(saveTransaction(transaction)),
  (transaction) => JSON.parse(JSON.stringify(transaction)),
  (transaction) => structuredClone(transaction),
  (transaction) => ({ ...transaction }),
  ({ envelope, holders, pendingUntil }) => ({ envelope, holders, pendingUntil }),
];

test('the shared vector is loaded and saved unchanged', async () => {
  const vector = readFileSync(join(__dirname, '../../vectors/saved/transaction.bin'));
  const loaded = loadTransaction(vector);
  assert.equal(loaded.data.toString(), 'invoice 17');
  assert.deepEqual(saveTransaction(loaded), vector);
  const { client } = members([ordered(5)]);
  await assert.rejects(client.submit(loaded), new RegExp(`its height ${2 ** 32 + 2} is above`));
  for (const index of vector.keys()) {
    assert.throws(() => loadTransaction(vector.subarray(0, index)), /corrupt/);
    assert.throws(() => loadTransaction(vector.map((byte, at) => byte ^ Number(at === index))), /corrupt/);
  }
  await assert.rejects(client.submit(vector), /loadTransaction/);
});

test('the original and its copy keep the height of signing', async () => {
  for (const duplicate of DUPLICATORS) {
    const { client, copies } = members([ordered(5)]);
    const original = client.sign('x');
    const twin = duplicate(original);
    for (const transaction of ['raises the known height', original, twin]) await client.submit(transaction);
    assert.equal(copies.map(({ height }) => height).join(), '1,1,1');
  }
});

test('the JSON of an earlier release is in doubt', async () => {
  const { client, copies } = members([ordered(5)]);
  const earlier = { ...JSON.parse(JSON.stringify(client.sign('x'))), saved: undefined };
  for (const transaction of ['raises the known height', earlier]) await client.submit(transaction);
  assert.equal(copies[1].height, 1);
});

test('a saved transaction never becomes a plain copy', async () => {
  for (const duplicate of DUPLICATORS) {
    const { client, copies } = members([LOST], true);
    const saved = client.sign('x');
    saveTransaction(saved);
    for (const one of [duplicate(client.sign('x')), saved, await client.prepare('x')]) {
      await assert.rejects(client.submit(one), /lack idempotent/);
    }
    assert.deepEqual(copies, []);
  }
});

test('the position of a saved transaction raises the height of signing', async () => {
  const { client, copies } = members([ordered(5)]);
  for (let count = 0; count < 2; count += 1) await client.submit({ ...client.sign('x') });
  assert.equal(copies.map(({ height }) => height).join(), '1,6');
});

test('a logged original falls back only if all orderers are old', async () => {
  const submitLogged = (client) => {
    const original = client.sign('x');
    JSON.stringify(original);
    return client.submit(original);
  };
  for (const count of [3, 4]) {
    await assert.rejects(submitLogged(members(Array(count).fill(FORBIDDEN), true).client), RefusedError);
  }
  const old = Answer.read(encode({ 1: 400 }), true);
  for (const other of [new Answer(Disposition.UNSUPPORTED, ''), PAUSED]) {
    const { client, copies } = members([old, old, other]);
    await assert.rejects(submitLogged(client), UnknownOutcomeError);
    assert.ok(copies.every(({ height }) => height));
  }
});

test('a saved plain copy is not resent after an upgrade', async () => {
  const old = members([LOST], true).client;
  const original = old.sign('x');
  await assert.rejects(old.submit(original), UnknownOutcomeError);
  const { client, copies } = members([ordered(5)]);
  await assert.rejects(client.submit(DUPLICATORS[0](original)), UnknownOutcomeError);
  assert.deepEqual(copies, []);
});

test('the refusal of a saved transaction needs a quorum and the config', async () => {
  const expired = new Answer(Disposition.INVALID, Text.IDENTITY_EXPIRED, 400);
  for (const [answers, expected] of [
    [[FORBIDDEN, FORBIDDEN, PAUSED], RefusedError],
    [[ordered(9), FORBIDDEN, FORBIDDEN, FORBIDDEN], RefusedError],
    [[FORBIDDEN, PAUSED, PAUSED], UnknownOutcomeError],
    [[FORBIDDEN, FORBIDDEN, PAUSED, PAUSED], UnknownOutcomeError],
    [[expired, expired, expired], UnknownOutcomeError],
    [[PAUSED, PAUSED, PAUSED], UnknownOutcomeError],
  ]) {
    const { client } = members(answers);
    await assert.rejects(client.submit({ ...client.sign('x') }), expected);
  }
});

test('only a genuine envelope is signed again for BFT', async () => {
  const [genuine, forged] = [clientWith().sign('genuine'), clientWith().sign('genuine')];
  forged.envelope.write('forgery', forged.envelope.indexOf('genuine'));
  const loaded = [genuine, forged].map(DUPLICATORS[0]);
  for (const transaction of loaded) await members(Array(4).fill(ordered(5))).client.submit(transaction);
  assert.equal(loaded.map(({ type }) => type).join(), '3,0');
});

test('an aborted submission sends no copy, and reports whether it has sent one', async () => {
  const { client, copies } = members([ordered(5)]);
  const early = new AbortController();
  Orderer.prototype.ping = async () => early.abort();
  await assert.rejects(client.submit('x', { signal: early.signal }), { name: 'AbortError' });
  await client.submit('y');
  assert.equal(copies.length, 1);
  const late = new AbortController();
  Orderer.prototype.submit = async (request) => (new Message(request).number(14) ? (late.abort(), LOST) : stale(1));
  await assert.rejects(client.submit('z', { signal: late.signal }), UnknownOutcomeError);
});

test('an unknown outcome carries a prepared transaction, which logging does not disclose', async () => {
  const lossy = members([LOST]).client;
  const error = await lossy.submit('x').catch((error) => error);
  assert.doesNotMatch(inspect(error) + JSON.stringify(error), /nonce/);
  for (const transaction of [DUPLICATORS[0](error.transaction), error.transaction]) {
    const { client, copies } = members([ordered(5)]);
    await client.submit('raises the known height');
    assert.deepEqual([await client.submit(transaction), copies[1].height], [error.txId, 1]);
  }
});

test('an expired signer is not advised to renew', async () => {
  const { client } = members([new Answer(Disposition.INVALID, Text.IDENTITY_EXPIRED, 400)]);
  await assert.rejects(client.submit(await client.prepare('x')), /only revoking/);
});

for (const { name, nodes, saved_height: firstBlock, ...expected } of require('../../vectors/saved/submissions.json')) {
  test(name, async () => {
    const [{ client }, heights] = [members(nodes.map(() => LOST)), new Set()];
    Orderer.prototype.submit = async function (request, isIdempotent) {
      assert.ok(isIdempotent);
      const height = new Message(request).number(14);
      const script = nodes[this.address.at(-1)][height ? 'copy' : 'query'];
      const [kind, number] = (script.length > 1 ? script.shift() : script[0]).split(' ');
      if (height) heights.add(height);
      if (number) return { stale, ordered }[kind](Number(number));
      return { lost: LOST, down: PAUSED, unrecognized: Answer.read(encode({ 1: 400 }), true) }[kind];
    };
    const data = firstBlock ? Object.assign(await client.prepare('x'), { firstBlock }) : 'x';
    const outcome = await client.submitWithReceipt(data).then(
      ({ block }) => `ordered ${block}`,
      (error) => (/^UnknownOutcomeError.*is above the channel's height/.test(error) ? 'ahead' : error),
    );
    assert.deepEqual([outcome, [...heights]], [expected.outcome, expected.copies]);
  });
}

test('submissions in flight are bounded in number and bytes', async () => {
  for (const [length, size, expected] of [
    [300, 1, 256],
    [5, 16 << 20, 4],
  ]) {
    const { client, copies } = members([ordered(5)]);
    let [inFlight, most] = [0, 0];
    Orderer.prototype.ping = async () => {
      most = Math.max(most, ++inFlight);
      await nextTurn();
      inFlight -= 1;
    };
    await Promise.all(Array.from({ length }, () => client.submit(Buffer.alloc(size))));
    assert.deepEqual([most, copies.length], [expected, length]);
  }
});

test('only an advancing queue postpones the timeout', async () => {
  const window = new Window();
  const overdue = () => Object.assign(new Deadline(600_000), { start: performance.now() - 600_001 });
  const fill = () => window.run(new Deadline(Infinity), nextTurn, 64 << 20);
  await Promise.all([fill(), assert.rejects(window.run(overdue(), assert.fail), UnavailableError)]);
  await Promise.all([fill(), window.run(overdue(), nextTurn)]);
});

test('calls time out while a request never ends', async (context) => {
  const untilTestEnds = new Promise((resolve) => context.after(() => resolve(raft[0])));
  context.mock.method(Orderer.prototype, 'block', () => untilTestEnds);
  const client = clientWith(1, {}, 10);
  await assert.rejects(client.submit('x'), UnavailableError);
  await assert.rejects(client.submit({ ...client.sign('x') }), UnknownOutcomeError);
  await assert.rejects(client.prepare('x'), UnavailableError);
  await assert.rejects(client.height(), UnavailableError);
  await assert.rejects(client.proof({ txId: '', block: 1, index: 0 }), UnavailableError);
  await assert.rejects(client.follow().next(), UnavailableError);
});

test('no copy follows a timeout', async () => {
  const { copies } = members([ordered(5)]);
  Orderer.prototype.ping = () => timedOut;
  const timedOut = assert.rejects(clientWith(1, {}, 100).submit('x'), UnavailableError);
  await timedOut;
  await nextTurn();
  assert.deepEqual(copies, []);
});

test('zero patience allows one attempt', async () => {
  members([ordered(5)]);
  assert.equal((await clientWith(1, {}, 0).submitWithReceipt('x')).block, 5);
});

const requireInPackage = createRequire(require.resolve('../../../clients/node/lib/index.js'));

test('concurrent calls share a health check', async (context) => {
  const respond = () => Object.assign(Readable.from([Buffer.of(0)]), { cancel() {} });
  const request = context.mock.method(
    requireInPackage('@grpc/grpc-js').Client.prototype,
    'makeServerStreamRequest',
    respond,
  );
  const orderer = new Orderer('127.0.0.1:0', {});
  for (const expected of [1, 2]) {
    await Promise.all([ping.call(orderer), ping.call(orderer)]);
    assert.equal(request.mock.callCount(), expected);
  }
});

test('a cursor needs no directory sync, but reports an I/O error', (context) => {
  const [fs, folder] = [require('node:fs'), mkdtempSync(join(tmpdir(), 'trust-'))];
  context.after(() => rmSync(folder, { recursive: true }));
  let code = 'EPERM';
  context.mock.method(fs, 'fsyncSync', (file) => {
    if (fs.fstatSync(file).isDirectory()) throw Object.assign(new Error(code), { code });
  });
  delete require.cache[requireInPackage.resolve('./cursor.js')];
  const { Cursor } = requireInPackage('./cursor.js');
  const [file, place] = [join(folder, 'cursor'), { channel: 'a', block: 1, hash: 'ab', index: 0 }];
  new Cursor(file).save({ place });
  assert.deepEqual(new Cursor(file).place, place);
  code = 'EIO';
  assert.throws(() => new Cursor(file).save({ place }), /EIO/);
});

test('follow returns signer and time, and drops repeats', async (context) => {
  const [client, found] = [clientWith(), []];
  const { envelope } = client.sign('x');
  const entries = [envelope, envelope];
  entries.unshift(encode({ 1: new Message(envelope).bytes(1), 2: 'forged' }));
  context.mock.method(Chain.prototype, 'follow', () => [altered(bft[1], { entries })]);
  context.mock.method(Trust.prototype, 'configOf', () => new ChannelConfig(bft[0]));
  for await (const transaction of client.follow(0, { dropRepeats: true })) found.push(transaction);
  const forged = found.shift();
  assert.deepEqual([forged.mspId, forged.signer, forged.claimedMspId], ['', '', 'Org1MSP']);
  assert.equal(found.length, 1);
  assert.match(found[0].signer, /^CN=User1@org1.vec.test,/);
  assert.ok(found[0].time.getFullYear() > 2020);
});

test('follow returns a transaction with a malformed creator', async (context) => {
  const header = encode({ 1: encode({ 1: 3 }), 2: encode({ 1: Buffer.of(0xff) }) });
  const entries = [encode({ 1: encode({ 1: header, 2: 'x' }), 2: 'forged' })];
  context.mock.method(Chain.prototype, 'follow', () => [altered(bft[1], { entries })]);
  context.mock.method(Trust.prototype, 'configOf', () => new ChannelConfig(bft[0]));
  const found = [];
  for await (const { data, claimedMspId } of clientWith().follow(0)) found.push([data.toString(), claimedMspId]);
  assert.deepEqual(found, [['x', '']]);
});

test('a block of another channel is not a fork', async (context) => {
  const blocks = [raft[0], altered(raft[1], { previousHash: Buffer.alloc(32) })];
  context.mock.method(Orderer.prototype, 'ping', async () => {});
  context.mock.method(Orderer.prototype, 'deliver', () => blocks);
  context.mock.method(Trust.prototype, 'check', async () => {});
  const read = (channel) => clientWith(1, { channel }).follow(0).next();
  await assert.rejects(read('raft-three'), /a fork/);
  await assert.rejects(read('other'), { message: /^block 1 does not continue/ });
});

test('invalid arguments are rejected', async () => {
  const { client } = members([LOST]);
  for (const start of ['4', null, 1.5, -1]) await assert.rejects(client.follow(start).next(), /start must/);
  for (const data of [7, null, { a: 1 }, [1]]) await assert.rejects(client.submit(data), /data must/);
  for (const options of [{ patience: '5' }, { timeout: 5 }, 5])
    assert.throws(() => new Client('f', options), TypeError);
});

test('an invalid connection file names the field', () => {
  for (const [changes, message] of [
    [{ channel: 'My channel' }, /channel/],
    [{ orderers: ['127.0.0.1:1'] }, /must be an object/],
    [{ orderers: [{ address: '127.0.0.1' }] }, /HOST:PORT/],
    [{ tls: { ca: join(msp, '../tls/ca.crt'), key: join(msp, '../tls/client.key') } }, /together/],
    [{ genesis: __filename }, /not a genesis block/],
  ]) {
    assert.throws(() => clientWith(1, changes), { name: 'FileError', message });
  }
});

test('an unknown field causes only a warning', (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => {});
  clientWith(1, { TLS: {} }).close();
  assert.match(warn.mock.calls[0].arguments[0], /unknown field TLS/);
});

test('status texts are those of the nodes', () => {
  const source = readFileSync(join(__dirname, '../../../protos/src/status.rs'), 'utf8');
  for (const [name, text] of Object.entries(Text)) assert.ok(source.includes(`${name}: &str = "${text}";`), name);
});
