'use strict';
// The verification of config updates in `follow`.

const assert = require('node:assert/strict');
const { mkdtempSync, readFileSync, readdirSync, rmSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { join } = require('node:path');
const { test } = require('node:test');
const { RefusedError } = require('../lib/index.js');
const { ChannelConfig } = require('../lib/config.js');
const { ConfigFile } = require('../lib/config-file.js');
const { Block, Envelope, HeaderType, Message, encode } = require('../lib/messages.js');
const { Signer, newNonce } = require('../lib/signer.js');
const { Trust } = require('../lib/trust.js');
const { altered, bft, extended, raft, serving, trust } = require('./fixtures.js');
const { BATCH_SIZE, admin, adminFolder, at, configEntry, rewritten, updated } = require('./updates.js');

/** Has a certificate of a CA that the channel lacks. */
const IMPOSTOR = admin(3, 'Org1MSP');
/** To the package, an administrator that only the orderers accept looks the same as an impostor. */
const UNVERIFIABLE = admin(3, 'OrdererMSP');

/** Adds the CA, and disables the node OUs. */
function withImpostorCa(value) {
  const folder = join(adminFolder(3), 'cacerts');
  const added = encode({ 2: readFileSync(join(folder, readdirSync(folder)[0])), 11: encode({ 1: 0 }) });
  return encode({ 2: Buffer.concat([new Message(value).bytes(2), added]) });
}

const emptied = rewritten(() => '');
const [ADD_CA, NO_CAPABILITIES] = [at('Application/Org1/MSP', rewritten(withImpostorCa)), at('Capabilities', emptied)];
const ENTRIES = [IMPOSTOR, admin(2)].map((author) =>
  new Signer('raft-three', author, Buffer.alloc(0)).envelope(HeaderType.MESSAGE, Buffer.from('x'), newNonce()),
);
const START = [raft[0]];

/** Appends a config block, and a block with the transactions of IMPOSTOR and of Org2. */
function after(blocks, change, ...authors) {
  const entry = updated(blocks[blocks.at(-1).lastConfig], change, authors);
  return extended(extended(blocks, [entry], blocks.length), ENTRIES, blocks.length);
}

async function senders(client, start = 0) {
  const found = await Array.fromAsync(client.follow(start, { until: 'end', dropRepeats: false }));
  return found.slice(-2).map(({ mspId }) => mspId);
}

async function assertSenders(blocks, expected) {
  for (const start of [0, blocks.length - 2, blocks.length - 1]) {
    assert.deepEqual(await senders(serving([blocks]), start), expected);
  }
}

async function assertRejected(blocks, message) {
  for (const start of blocks.keys()) {
    await assert.rejects(senders(serving([blocks]), start), { name: 'UntrustedError', message });
  }
}

test('an authorised CA names its members', () => assertSenders(after(START, ADD_CA, admin(1)), ['Org1MSP', 'Org2MSP']));

test('an update without its organisation is rejected', async () => {
  for (const authors of [[], [admin(2)]]) {
    const blocks = after(START, ADD_CA, ...authors);
    await assertRejected(blocks, /block 1 lacks an authorised update/);
    await assertRejected(after(blocks, BATCH_SIZE, UNVERIFIABLE), /block 1 lacks an authorised update/);
  }
});

test('a config that differs from its update is rejected', () => {
  const [real, invented] = [BATCH_SIZE, ADD_CA].map((one) => new Message(updated(raft[0], one)).message(1).message(2));
  const entry = configEntry('raft-three', invented.bytes(1), real.bytes(2));
  return assertRejected(extended(START, [entry], 1), /lacks an authorised update/);
});

test('a repeated config is rejected', () =>
  assertRejected(extended(raft.slice(0, 4), raft[3].entries, 4), /block 4 is out of order/));

test('an unverified CA names no sender', async () => {
  const blocks = after(START, ADD_CA, IMPOSTOR);
  await assertSenders(blocks, ['', 'Org2MSP']);
  await assertSenders(after(blocks, at('Application/Org1/MSP', rewritten()), IMPOSTOR), ['', 'Org2MSP']);
});

test('unverifiable administrators do not stop a stream', async () => {
  for (const change of [BATCH_SIZE, at('Orderer/OrdererOrg/MSP', rewritten()), NO_CAPABILITIES]) {
    await assertSenders(after(START, change, UNVERIFIABLE, IMPOSTOR, admin(3, 'Org2MSP')), ['', 'Org2MSP']);
  }
});

test('unverified capabilities do not apply', () => {
  const entries = [updated(raft[0], NO_CAPABILITIES, [UNVERIFIABLE, admin(1), admin(2)])];
  const config = new ChannelConfig(altered(raft[0], { number: 1, entries }));
  config.verifyUpdate(new ChannelConfig(raft[0]), { isLenient: true });
  assert.deepEqual(config.organisations.capabilities, ['V3_0']);
});

test('an unverified update is rejected if most nodes lack it', async () => {
  const invented = after(START, ADD_CA, IMPOSTOR);
  for (const others of [START, raft.slice(0, 2)]) {
    const chains = [invented, others, others];
    const fetch = async (node, number) =>
      chains[node][number] ?? Promise.reject(new RefusedError('not found', { status: 404 }));
    const known = new Trust([0, 1, 2], raft[0], fetch);
    for (const [node, blocks] of chains.entries()) await known.observe(node, blocks.at(-1));
    await assert.rejects(known.check(invented.at(-1), 0), /UntrustedError: .*most orderers lack/);
  }
});

test('an unverified update is accepted while nodes lag or are down', async () => {
  const blocks = after(START, ADD_CA, IMPOSTOR);
  assert.deepEqual(await senders(serving([blocks, blocks, START])), ['', 'Org2MSP']);
  assert.deepEqual(await senders(serving([blocks, [], []])), ['', 'Org2MSP']);
});

test('an unverified config is not a checkpoint', async (context) => {
  const [blocks, folder] = [after(START, ADD_CA, IMPOSTOR), mkdtempSync(join(tmpdir(), 'updates-'))];
  context.after(() => rmSync(folder, { recursive: true }));
  const fetch = async (_, number) => blocks[number];
  for (let run = 0; run < 2; run += 1) {
    const file = new ConfigFile(raft[0], join(folder, 'genesis.block'), [], 'signed');
    const known = new Trust([0], raft[0], fetch, fetch, file);
    await known.check(blocks.at(-1), 0);
    assert.equal(known.configOf(blocks.at(-1)).organisations.signer(new Envelope(ENTRIES[0])), undefined);
  }
});

test('a restore replaces a config with the same number', async () => {
  const chains = [after(START, ADD_CA, admin(1))];
  const client = serving(chains);
  assert.deepEqual(await senders(client), ['Org1MSP', 'Org2MSP']);
  chains[0] = after(START, at('Application/Org2/MSP', rewritten()), admin(2));
  assert.deepEqual(await senders(client, 2), ['', 'Org2MSP']);
  chains[0] = after(chains[0], ADD_CA, admin(1));
  assert.deepEqual(await senders(client, 2), ['Org1MSP', 'Org2MSP']);
});

// A system channel creates its channels with the sequence 1.
test('a channel may start at a later sequence', () => {
  const genesis = altered(extended(START, [updated(raft[0], BATCH_SIZE)])[1], { number: 0 });
  return assertSenders(after([genesis], ADD_CA, admin(1)), ['Org1MSP', 'Org2MSP']);
});

test("Fabric's chains are fully verified", async () => {
  for (const blocks of [raft, bft]) {
    const known = trust(blocks, blocks, blocks[0]);
    await known.check(blocks.at(-1), 0);
    const { number, organisations } = known.configOf(blocks.at(-1));
    assert.ok(number > 0 && organisations.unverified.size === 0);
  }
});

test('a migration to BFT is fully verified', async () => {
  const read = (file) => readFileSync(join(__dirname, '../../../tests/vectors/ecdsa/updates', file));
  let blocks = START;
  for (const name of ['maintenance-enter', 'migrate-to-bft']) {
    const entry = configEntry('raft-three', read(`${name}.result.pb`), read(`${name}.pb`));
    blocks = extended(blocks, [entry], blocks.length);
  }
  const known = trust(blocks, blocks, raft[0]);
  await known.observe(0, blocks.at(-1));
  await known.check(blocks.at(-1), 0);
  const { consenters, isFullyVerified } = known.configOf(blocks.at(-1));
  assert.ok(known.isBft && consenters.size > 0 && isFullyVerified);
});

test('updates that Fabric accepts are fully verified', () => {
  for (const algorithm of ['ecdsa', 'ed25519']) {
    const read = (file) => readFileSync(join(__dirname, '../../../tests/vectors', algorithm, file));
    for (const one of JSON.parse(read('updates/cases.json')).filter(({ expect }) => expect.accept)) {
      const update = read(one.file);
      const channel = altered(raft[0], { entries: [update] }).channel();
      const config = (number, file) => {
        if (file.endsWith('.block')) return new ChannelConfig(new Block(read(file)));
        return new ChannelConfig(altered(raft[0], { number, entries: [configEntry(channel, read(file), update)] }));
      };
      const verified = config(1, one.resulting_config).verifyUpdate(config(0, one.channel_config_from));
      assert.equal(verified.hasUnverifiedChange, false, `${algorithm} ${one.id}`);
    }
  }
});
