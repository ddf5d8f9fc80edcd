'use strict';
// Long config histories.

const assert = require('node:assert/strict');
const { copyFileSync, mkdtempSync, rmSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { join } = require('node:path');
const { test } = require('node:test');
const { RefusedError } = require('../lib/index.js');
const { ChannelConfig } = require('../lib/config.js');
const { ConfigFile } = require('../lib/config-file.js');
const { History } = require('../lib/history.js');
const { sha256 } = require('../lib/messages.js');
const { Trust } = require('../lib/trust.js');
const { raft, trust, altered, signed } = require('./fixtures.js');
const { BATCH_SIZE, CLOSE, NODES_ONLY, updated } = require('./updates.js');

/** A Raft chain in which every odd block is a config block. */
function longHistory(height, salt = '') {
  const blocks = [raft[0]];
  for (let number = 1; number < height; number += 1) {
    const entries = number % 2 ? [updated(blocks[blocks.at(-1).lastConfig], BATCH_SIZE)] : raft[1].entries;
    const header = { number, previousHash: Buffer.from(salt), dataHash: sha256(...entries) };
    const block = altered(raft[1], { ...header, entries, lastConfig: number - 1 + (number % 2) });
    blocks.push(signed(block, 'orderers/o1.ord.vec.test/msp'));
  }
  return blocks;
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
  const file = new ConfigFile(raft[0], join(folder, 'genesis.block'), [], 'signed');
  const requests = async (blocks, ...others) => {
    const chains = [blocks, ...others];
    let count = 0;
    const fetch = async (node, number) => {
      count += 1;
      return chains[node][number];
    };
    const [believing, newest] = [new Trust([...chains.keys()], raft[0], fetch, fetch, file), blocks.at(-1)];
    await believing.observe(0, newest);
    await believing.check(newest, 0);
    await assert.rejects(believing.check(altered(newest, { previousHash: Buffer.from('forged') }), 0), /lacks/);
    return count;
  };
  const blocks = longHistory(105);
  assert.ok((await requests(blocks.slice(0, 101))) > 40);
  assert.ok((await requests(blocks)) < 10);
  // A checkpoint with unverified updates does not count if most nodes have another block.
  new ConfigFile(raft[0], join(folder, 'genesis.block'), []).write(blocks.at(-2), [], true);
  copyFileSync(join(folder, 'genesis.block.latest'), join(folder, 'genesis.block.signed'));
  assert.ok((await requests(blocks, blocks, blocks)) < 10);
  const honest = longHistory(105, 'honest');
  assert.ok((await requests(blocks, honest, honest)) > 40);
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

test('the policy decides who signs blocks', () => {
  const byAdmin = signed(raft[1], 'users/Admin@ord.vec.test/msp');
  for (const [change, ...expected] of [
    [BATCH_SIZE, true, true],
    [NODES_ONLY, true, false],
    [CLOSE, false, false],
  ]) {
    const config = new ChannelConfig(altered(raft[0], { entries: [updated(raft[0], change)] }));
    const verdicts = [raft[1], byAdmin, raft[1], byAdmin].map((block) => config.hasSigned(block));
    assert.deepEqual(verdicts, [...expected, ...expected]);
  }
});
