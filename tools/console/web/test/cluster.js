// Tests the real console on real nodes. ORDAIN is the path of `ordain`; `orderer` must be in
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

/** Starts the nodes and the console, and returns its link and the process of each node by address. */
async function startNetwork(/** @type {string} */ folder, /** @type {string[]} */ options) {
  const orderer = join(dirname(ORDAIN), 'orderer');
  const network = spawn(orderer, ['quickstart', ...options, '--console', '--dir', folder], {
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

/**
 * Runs `use` with a browser window and a new network.
 * @param {string[]} options
 * @param {(context: Awaited<ReturnType<typeof openWindow>> & Awaited<ReturnType<typeof startNetwork>> & { folder: string, ordain: (words: string[], input?: string) => Promise<unknown> }) => Promise<void>} use
 */
async function withNetwork(options, use) {
  const folder = await mkdtemp(join(tmpdir(), 'ordain-console.'));
  const started = await startNetwork(join(folder, 'network'), options);
  const browser = await startBrowser();
  const ordain = (/** @type {string[]} */ words, input = '') => {
    const running = promisify(execFile)(ORDAIN, words, { cwd: join(folder, 'network') });
    running.child.stdin?.end(input);
    return running;
  };
  try {
    const window = await openWindow(browser, { baseURL: started.link });
    await use({ ...window, ...started, folder, ordain });
    await window.done();
  } finally {
    await browser.close();
    started.network.kill('SIGINT');
    await once(started.network, 'exit');
    await rm(folder, { recursive: true });
  }
}

const BROADCAST = ['broadcast', '--acknowledge', 'committed'];

test('the page shows the leader and every new block across a leader failure', () =>
  withNetwork(['--nodes', '3', '--count', '1000'], async ({ page, picture, processes, link, folder, ordain }) => {
    const order = promisify(execFile);
    const blocks = page.getByRole('list', { name: 'Blocks' });
    /** Orders an envelope, which the page must show in a new block. */
    const orderOne = async () => {
      const newest = await blocks.getByRole('link').first().getAttribute('href');
      await ordain(BROADCAST, '{"crate":7731,"id":9007199254740993}\n');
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
    await ordain(['config', 'set-batch', '--timeout', '51ms', '--yes']);
    await page.getByRole('list', { name: 'Changes' }).getByText('51ms').waitFor();
  }));

test('a BFT channel shows its quorum and any script, and recovers after an outage', () =>
  withNetwork(['--consensus', 'bft', '--count', '0'], async ({ page, picture, processes, link, ordain }) => {
    await page.goto('/?token=old');
    await page.getByRole('alert').getByText('open the link that ordain console printed').waitFor();
    await page.goto(link);
    const date = 'تاريخ 8\u200f/1\u200f/2027';
    await ordain(BROADCAST, `\x1b[31mERROR\x1b[0m disk full\n${JSON.stringify({ date })}\n`);
    await page.getByText('\\e[31mERROR\\e[0m disk full').waitFor();
    await page.getByRole('link', { name: 'تاريخ' }).click();
    assert.equal(await page.locator('pre').textContent(), `{\n  "date": "${date}"\n}`);
    await page.getByRole('link', { name: /^of block/ }).click();
    await page.getByRole('list', { name: 'Checks' }).getByRole('img', { name: 'passed' }).nth(2).waitFor();
    assert.ok((await page.getByText(/^Orderer\w*MSP, consenter \d/).count()) >= 3);
    await picture('bft-block');
    await page.getByRole('link', { name: 'Config' }).click();
    await page.getByText(/^BFT · /).waitFor();
    assert.equal(await page.getByRole('table', { name: 'Consenters' }).getByRole('row').count(), 5);

    await page.getByRole('link', { name: 'Cluster' }).click();
    const passed = page.getByRole('table', { name: 'Nodes' }).getByRole('img', { name: 'passed' });
    const unreachable = page.getByText(/\d of 4 consenters are reachable/);
    await passed.nth(3).waitFor();
    await picture('bft-cluster');
    const signal = (/** @type {string} */ name) => processes.forEach(id => void process.kill(id, name));
    const status = page.getByRole('contentinfo').getByRole('status');
    await status.getByText('live').waitFor();
    const leader = String(await page.getByRole('row', { name: /\bleader\b/ }).textContent());
    const followers = [...processes].filter(([address]) => !leader.includes(address));
    page.setDefaultTimeout(60_000);
    try {
      for (const [, id] of followers.slice(0, 2)) process.kill(id, 'SIGSTOP');
      await status.getByText('stalled').waitFor();
      await page.getByRole('main').getByText('not ordering', { exact: true }).waitFor();
      await picture('bft-no-quorum');
      signal('SIGSTOP');
      await page
        .getByRole('alert')
        .getByText(/any node: \S+: no response within/)
        .waitFor();
      await page.getByText('0 of 4 consenters are reachable').waitFor();
      assert.equal(await passed.count(), 0);
      assert.equal(await page.getByText('idle').count(), 0);
      await picture('bft-frozen');
    } finally {
      signal('SIGCONT');
    }
    await passed.nth(3).waitFor();
    assert.equal(await unreachable.count(), 0);
    await page.getByRole('alert').waitFor({ state: 'detached' });
    await status.getByText('live').waitFor();
  }));

test('a plan is explained before a migration, and its changes are shown in full', () =>
  withNetwork(['--nodes', '4', '--key', 'p256', '--count', '0'], async ({ page, picture, link, folder, ordain }) => {
    const plan = join(folder, 'bft.plan');
    await ordain(['config', 'migrate-to-bft', '--output', plan]);
    await page.goto(link);
    await page.getByRole('link', { name: 'Config' }).click();
    await page.getByLabel('Choose a config update file').setInputFiles(plan);
    await page.getByText(/^Step 2 of \d: \/Channel\/Orderer\/Orderers added/).waitFor();
    await page.getByText(/^ordain config (sign|submit) bft.plan/).scrollIntoViewIfNeeded();
    await picture('cluster-plan');
    await ordain(['config', 'migrate-to-bft', '--yes']);
    const change = page.locator('.history .changes li', { hasText: /^\/Channel\/Orderer\/Orderers added/ });
    for (const address of await page.getByRole('table', { name: 'Consenters' }).locator('b').allTextContents()) {
      await change.getByText(address).first().waitFor();
    }
    await page.setViewportSize({ width: 320, height: 640 });
    await change.scrollIntoViewIfNeeded();
    await picture('cluster-history-320');
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth - innerWidth), 0);
  }));

test('a running console reaches its nodes after their CAs are replaced', () =>
  withNetwork(['--nodes', '3', '--count', '0'], async ({ page, picture, processes, link, ordain }) => {
    await page.goto(link);
    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.getByText('No problems found.').waitFor();
    await ordain(['config', 'replace-ca', 'OrdererMSP', '--no-peers', '--yes']);
    await page.reload();
    await page.getByRole('row', { name: /\bleader\b/ }).waitFor();
    await page
      .getByRole('row', { name: /free of/ })
      .nth(processes.size - 1)
      .waitFor();
    await page.locator('.findings .error').first().waitFor({ state: 'detached' });
    await picture('cluster-new-ca');
  }));

test('the search leads to the match in a large payload', () =>
  withNetwork(['--count', '0'], async ({ page, picture, link, ordain }) => {
    await ordain(BROADCAST, `${JSON.stringify([true, 'דנה', 'משה', `${'1500 '.repeat(120_000)}Invoice 4711`])}\n`);
    await page.goto(link);
    await page.getByText(/^\[true,.* 1500 …$/).waitFor();
    await picture('cluster-messages');
    await page.getByRole('searchbox').fill('4711');
    await page.keyboard.press('Enter');
    await page.getByRole('list', { name: 'Results' }).getByText('Invoice 4711').click();
    assert.match(String(await page.locator('pre').textContent()), /^(1500 ){1,9}Invoice 4711"]$/);
    await picture('cluster-match');
  }));
