// Tests the real console on three nodes whose leader is killed. ORDAIN is the path of `ordain`; `orderer` must be in
// the same directory.
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { openWindow, startBrowser } from './browser.js';

const ORDAIN = process.env.ORDAIN ?? assert.fail('ORDAIN must be set to the path of the ordain binary');

/** Starts three nodes and the console, and returns its link and the process of each node by address. */
async function startNetwork(/** @type {string} */ folder) {
  const orderer = join(dirname(ORDAIN), 'orderer');
  const network = spawn(orderer, ['quickstart', '--nodes', '3', '--count', '1000', '--console', '--dir', folder], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  /** @type {Map<string, number>} */
  const processes = new Map();
  let link = '';
  const lines = createInterface({ input: network.stdout });
  for await (const line of lines) {
    const node = /serves on (\S+), process (\d+)/.exec(line);
    if (node) processes.set(String(node[1]), Number(node[2]));
    link = /^console\s+(http\S+)/.exec(line)?.[1] ?? link;
    if (line.startsWith('Serving')) break;
  }
  network.stdout.resume();
  assert.ok(link, 'the quickstart exited or did not start a console');
  return { network, processes, link };
}

test('the page shows the leader and every new block across a leader failure', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'ordain-console.'));
  const { network, processes, link } = await startNetwork(join(folder, 'network'));
  const browser = await startBrowser();
  try {
    const { page, picture, done } = await openWindow(browser);
    const order = promisify(execFile);
    const blocks = page.getByRole('list', { name: 'Blocks' });
    /** Orders an envelope, which the page must show in a new block. */
    const orderOne = async () => {
      const newest = await blocks.getByRole('link').first().getAttribute('href');
      const connection = join(folder, 'network', 'connection.json');
      const ordering = order(ORDAIN, ['broadcast', '-c', connection, '--acknowledge', 'committed']);
      ordering.child.stdin?.end('{"crate":7731,"id":9007199254740993}\n');
      await ordering;
      const next = Number(newest?.split('/').pop()) + 1;
      await blocks.locator(`a[href="/blocks/${next}"]`).waitFor();
      return next;
    };

    await page.goto(link);
    assert.equal(new URL(page.url()).search, '', 'the token must be removed from the URL');
    await page.getByRole('link', { name: 'Blocks', exact: true }).click();
    await orderOne();
    await picture('cluster-blocks');
    await page.getByRole('link', { name: 'Messages', exact: true }).click();
    await page.getByRole('list', { name: 'Messages' }).getByText('"crate":7731').waitFor();

    await page.getByRole('link', { name: 'Cluster' }).click();
    const leader = page.getByRole('row', { name: /\bleader\b/ });
    const address = /[\d.]+:\d+/.exec((await leader.textContent()) ?? '')?.[0] ?? '';
    process.kill(processes.get(address) ?? assert.fail(`no process serves ${address}`), 'SIGKILL');
    await leader.filter({ hasNotText: address }).waitFor();
    await picture('cluster-leader-killed');

    await page.getByRole('link', { name: 'Blocks', exact: true }).click();
    const number = await orderOne();
    await blocks.locator(`a[href="/blocks/${number}"]`).click();
    await page.getByRole('list', { name: 'Checks' }).getByRole('img', { name: 'passed' }).nth(2).waitFor();
    await page.getByRole('list', { name: 'Envelopes' }).getByRole('link').first().click();
    await page.getByText('"id": 9007199254740993').waitFor();
    const download = page.waitForEvent('download');
    await page.getByRole('button', { name: 'Download proof' }).click();
    const proof = await download;
    await proof.saveAs(join(folder, proof.suggestedFilename()));
    const [, ...verify] = (await page.getByText(/^ordain verify/).innerText()).split(' ');
    assert.match((await order(ORDAIN, verify, { cwd: folder })).stdout, /"crate":7731/);
    await picture('cluster-envelope');
    await page.getByRole('searchbox').fill('"crate":7731');
    await page.keyboard.press('Enter');
    await page.getByText(/^Finished: 2 results/).waitFor();
    await page.getByRole('link', { name: 'Config' }).click();
    await page.getByRole('table', { name: 'Organisations' }).getByText('OrdererMSP').waitFor();
    await picture('cluster-config');
    await done();
  } finally {
    await browser.close();
    network.kill('SIGINT');
    await once(network, 'exit');
    await rm(folder, { recursive: true });
  }
});
