'use strict';
// Tests Escrow.sol on a private local chain.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const path = require('node:path');
const { after, before, beforeEach, test } = require('node:test');
const { AbiCoder, ContractFactory, JsonRpcProvider, SigningKey, ZeroAddress, ZeroHash } = require('ethers');
const { computeAddress, concat, id, keccak256, solidityPacked, toBeHex, toUtf8Bytes } = require('ethers');
const { compile } = require('./compile.js');

const ANVIL = path.join(__dirname, 'node_modules', '.bin', 'anvil');
const ACCOUNT = id('an account');
const CHANNEL = id('a channel');
const UNIT = 10n ** 9n;
const ORDER = 0xfffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141n;
/** Ethereum's gas limit per transaction (EIP-7825). */
const TRANSACTION_GAS_MAX = 1n << 24n;
/** `RELEASE_KEYS_MAX` of the channel's rules. */
const VOTERS_MAX = 200;
const START_TIME_MAX_MS = 20_000;

const { Escrow, Greedy, Burner, Careful } = compile('Escrow.sol', 'Receivers.sol');
const encode = (types, values) => keccak256(AbiCoder.defaultAbiCoder().encode(types, values));
const ascending = (a, b) => (BigInt(a.key) < BigInt(b.key) ? -1 : 1);

/** Creates voters from secret keys, in the order that the contract requires. */
const voters = (first, count) =>
  Array.from({ length: count }, (_, place) => {
    const secret = new SigningKey(toBeHex(first + place, 32));
    return { secret, key: computeAddress(secret.publicKey), power: 1n };
  }).sort(ascending);
const listed = (list) => list.map(({ key, power }) => ({ key, power }));

let anvil;
let provider;
let payer;
let chain;

before(async () => {
  anvil = spawn(ANVIL, ['--host', '127.0.0.1', '--port', '0'], { stdio: ['ignore', 'pipe', 'inherit'] });
  const port = await new Promise((resolve, reject) => {
    let said = '';
    anvil.on('error', reject).on('exit', () => reject(new Error(`anvil exited:\n${said}`)));
    setTimeout(() => reject(new Error(`anvil did not start listening:\n${said}`)), START_TIME_MAX_MS).unref();
    anvil.stdout.on('data', (text) => {
      said += text;
      const listening = /Listening on 127\.0\.0\.1:(\d+)/.exec(said);
      if (listening) resolve(listening[1]);
    });
  });
  provider = new JsonRpcProvider(`http://127.0.0.1:${port}`, undefined, { cacheTimeout: -1, pollingInterval: 20 });
  payer = await provider.getSigner();
  chain = (await provider.getNetwork()).chainId;
});

after(() => {
  provider?.destroy();
  anvil?.kill();
});

let present;
let escrow;
let address;

beforeEach(async () => {
  present = voters(1, 4);
  escrow = await deploy(Escrow, CHANNEL, listed(present));
  address = await escrow.getAddress();
  await done(escrow.deposit(ACCOUNT, { value: 1000n * UNIT }));
});

async function deploy({ abi, bytecode }, ...args) {
  const contract = await new ContractFactory(abi, bytecode, payer).deploy(...args);
  return contract.waitForDeployment();
}

async function done(sending) {
  return (await sending).wait();
}

/** Asserts that the call reverts with one of these contract errors. */
async function refused(sending, ...names) {
  await assert.rejects(sending, (error) => {
    const data = error.data ?? error.info?.error?.data;
    assert.ok(names.includes(escrow.interface.parseError(data)?.name), error.message);
    return true;
  });
}

/** The domain separator of signatures. `channel` is `0x` for contracts deployed without a channel. */
const purpose = (name, channel) => keccak256(concat([toUtf8Bytes(name), channel]));

function releaseDigest(number, to, amount, { on = chain, of = address, channel = CHANNEL } = {}) {
  const types = ['bytes32', 'uint256', 'address', 'uint256', 'address', 'uint256'];
  return encode(types, [purpose('ordain/release', channel), on, of, number, to, amount]);
}

function votersDigest(number, list, channel = CHANNEL) {
  const packed = concat(list.map(({ key, power }) => solidityPacked(['address', 'uint64'], [key, power])));
  const types = ['bytes32', 'uint256', 'address', 'uint256', 'bytes32'];
  return encode(types, [purpose('ordain/voters', channel), chain, address, number, keccak256(packed)]);
}

const sign = (digest, signers) => signers.map(({ secret }) => secret.sign(digest).serialized);

/** Returns the malleated form of a signature, which is valid for the same key. */
function otherForm(signature) {
  const s = ORDER - BigInt(`0x${signature.slice(66, 130)}`);
  const v = signature.endsWith('1b') ? '0x1c' : '0x1b';
  return concat([signature.slice(0, 66), toBeHex(s, 32), v]);
}

const balance = (of) => provider.getBalance(of);
const RECEIVER = computeAddress(new SigningKey(id('a receiver')).publicKey);

/** Signs a release with three of four voters and submits it. */
function release(number, to, amount, signers = present.slice(0, 3)) {
  return escrow.release(number, to, amount, sign(releaseDigest(number, to, amount), signers));
}

test('a deposit reports account and amount, and odd amounts are rejected', async () => {
  const { logs } = await done(escrow.deposit(ACCOUNT, { value: 7n * UNIT }));
  const { name, args } = escrow.interface.parseLog(logs[0]);
  assert.deepEqual([name, ...args], ['Deposited', ACCOUNT, 7n]);
  await refused(escrow.deposit(ACCOUNT, { value: UNIT + 1n }), 'WrongAmount');
  await refused(escrow.deposit(ACCOUNT, { value: 0 }), 'WrongAmount');
  await refused(escrow.deposit(ZeroHash, { value: UNIT }), 'NoAccount');
  await assert.rejects(done(payer.sendTransaction({ to: address, value: UNIT })));
});

test('a release is paid once, with two thirds of the power', async () => {
  const had = await balance(RECEIVER);
  await refused(release(5, RECEIVER, 10, present.slice(0, 2)), 'TooFewSignatures');
  await done(release(5, RECEIVER, 10));
  assert.equal((await balance(RECEIVER)) - had, 10n * UNIT);
  await refused(release(5, RECEIVER, 10), 'AlreadyReleased');
  await done(release(4, RECEIVER, 10, present));
  assert.equal((await balance(RECEIVER)) - had, 20n * UNIT);
});

test('two thirds are rounded up', async () => {
  const [one, two] = voters(1, 2);
  escrow = await deploy(
    Escrow,
    CHANNEL,
    listed([
      { ...one, power: 2n },
      { ...two, power: 2n },
    ]),
  );
  address = await escrow.getAddress();
  await done(escrow.deposit(ACCOUNT, { value: 10n * UNIT }));
  await refused(release(0, RECEIVER, 1, [one]), 'TooFewSignatures');
  await done(release(0, RECEIVER, 1, [one, two]));
});

test('mismatched, foreign, malleated and duplicate signatures do not count', async () => {
  const by = present.slice(0, 3);
  const bring = (signatures) => escrow.release(1, RECEIVER, 10, signatures);
  // These recover to other addresses, in arbitrary order.
  const others = [{ on: chain + 1n }, { of: RECEIVER }, { channel: id('another channel') }, { channel: '0x' }];
  const elsewhere = others.map((where) => releaseDigest(1, RECEIVER, 10, where));
  for (const digest of [...elsewhere, releaseDigest(2, RECEIVER, 10), releaseDigest(1, RECEIVER, 11)]) {
    await refused(bring(sign(digest, by)), 'BadSignature', 'TooFewSignatures');
  }
  const good = sign(releaseDigest(1, RECEIVER, 10), by);
  await refused(bring([good[0], good[0], good[1]]), 'BadSignature');
  await refused(bring([good[0], otherForm(good[0]), good[1]]), 'BadSignature');
  await refused(bring([otherForm(good[0]), good[1], good[2]]), 'BadSignature');
  await refused(bring([good[0], good[1], `${good[2].slice(0, -2)}00`]), 'BadSignature');
  await refused(bring([good[0], good[1], good[2].slice(0, -2)]), 'BadSignature');
  await refused(release(1, RECEIVER, 10, voters(100, 4)), 'TooFewSignatures');
  await done(bring(good));
});

test('a receiver that rejects its payment blocks no others and can collect once', async () => {
  const greedy = await deploy(Greedy);
  const receiver = await greedy.getAddress();
  await done(release(1, receiver, 100));
  assert.equal(await escrow.owed(receiver), 100n * UNIT);
  assert.equal(await escrow.isReleased(1), true);
  await done(release(2, RECEIVER, 10));
  await done(greedy.collect(address));
  assert.equal(await balance(receiver), 100n * UNIT);
  assert.equal(await balance(address), 890n * UNIT);
});

test('a receiver cannot inflate gas costs, and the submitter cannot force a rejection', async () => {
  const burner = await (await deploy(Burner)).getAddress();
  const { gasUsed } = await done(release(1, burner, 10));
  assert.ok(gasUsed < 200_000n, `${gasUsed}`);
  const careful = await (await deploy(Careful)).getAddress();
  const signatures = sign(releaseDigest(2, careful, 10), present);
  for (let gasLimit = 60_000; !(await escrow.isReleased(2)); gasLimit += 5_000) {
    const sent = await escrow.release(2, careful, 10, signatures, { gasLimit }).catch(() => undefined);
    await sent?.wait().catch(() => undefined);
  }
  assert.equal(await escrow.owed(careful), 0n);
});

test('a release above the balance fails until the funds arrive', async () => {
  await refused(release(1, RECEIVER, 1001), 'TooLittleMoney');
  await done(escrow.deposit(ACCOUNT, { value: UNIT }));
  await done(release(1, RECEIVER, 1001));
});

test('only a newer list signed by the current voters replaces them', async () => {
  const next = voters(10, 3);
  const set = (number, list, signers) =>
    escrow.setVoters(number, listed(list), sign(votersDigest(number, list), signers));
  await refused(set(1, next, next), 'TooFewSignatures');
  await refused(set(0, next, present), 'OldNumber');
  await refused(set(1, [...next].reverse(), present), 'BadVoters');
  await refused(set(1, [next[0], next[0]], present), 'BadVoters');
  await refused(set(1, [{ ...next[0], power: 0n }], present), 'BadVoters');
  await refused(set(1, [], present), 'BadVoters');
  await done(set(3, next, present));
  assert.deepEqual(
    (await escrow.getVoters()).map(({ key, power }) => [key, power]),
    next.map(({ key, power }) => [key, power]),
  );
  assert.deepEqual([await escrow.votersNumber(), await escrow.totalPower()], [3n, 3n]);
  await refused(set(2, present, present), 'OldNumber');
  await refused(release(1, RECEIVER, 10, present), 'TooFewSignatures');
  await done(release(1, RECEIVER, 10, next));
  assert.equal(await escrow.power(present[0].key), 0n);
});

test('a contract without a channel accepts signatures without a channel', async () => {
  escrow = await deploy(Escrow, ZeroHash, listed(present));
  address = await escrow.getAddress();
  await done(escrow.deposit(ACCOUNT, { value: 10n * UNIT }));
  await refused(release(1, RECEIVER, 10, present), 'TooFewSignatures', 'BadSignature');
  const digest = releaseDigest(1, RECEIVER, 10, { channel: '0x' });
  await done(escrow.release(1, RECEIVER, 10, sign(digest, present)));
  const next = voters(10, 3);
  await done(escrow.setVoters(1, listed(next), sign(votersDigest(1, next, '0x'), present)));
});

test('the maximum number of voters fits into one transaction and can be replaced', async () => {
  const [old, next] = [voters(1, VOTERS_MAX), voters(1000, VOTERS_MAX)];
  escrow = await deploy(Escrow, CHANNEL, listed(old));
  address = await escrow.getAddress();
  const signatures = sign(votersDigest(1, next), old);
  const needed = await escrow.setVoters.estimateGas(1, listed(next), signatures);
  // Agents add a 25% gas margin.
  assert.ok((needed * 5n) / 4n <= TRANSACTION_GAS_MAX, `${needed}`);
  await done(escrow.setVoters(1, listed(next), signatures));
});

test('deployment without voters fails', async () => {
  const none = new ContractFactory(Escrow.abi, Escrow.bytecode, payer);
  await refused(none.deploy(CHANNEL, []), 'BadVoters');
  await refused(none.deploy(CHANNEL, [{ key: ZeroAddress, power: 1n }]), 'BadVoters');
});
