// Tests that the views follow the channel, recover after an outage, and keep the user's place.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as data from './data.js';
import { withPage } from './setup.js';

/** @typedef {import('playwright-core').Page} Page */

const PHONE = { viewport: { width: 360, height: 640 } };

/** Waits until the focus is on an element that nothing covers. @param {Page} page */
const focusIsVisible = page =>
  page.waitForFunction(() => {
    const focused = document.activeElement;
    const box = focused?.getClientRects()[0];
    if (!box || focused === document.body) return false;
    const [x, y] = [box.left + 2, (Math.max(box.top, 0) + Math.min(box.bottom, innerHeight)) / 2];
    return !document.elementFromPoint(x, y)?.closest('.bar') === !focused.closest('.bar') && y >= 0 && y < innerHeight;
  });

for (const [path, content] of Object.entries({
  '/': 'Block 4,711',
  '/?block=4000&envelope=0': 'Block 4,000',
  '/blocks': '1,200 transactions',
  '/blocks?type=config': '4 blocks found',
  '/blocks/4710': 'Data hash matches.',
  '/blocks/4710/envelopes/0': 'Private data collections',
  '/search?text=pears&from=4000': 'Finished: 1 result',
  '/config': 'timeout 2s -> 250ms',
  '/cluster': 'Block size',
})) {
  test(`a view opened during an outage shows one notice, and then loads: ${path}`, () =>
    withPage({}, async ({ page }, mock) => {
      mock.nodes.isDown = true;
      const failed = page.waitForResponse(response => response.status() === 503 && !/overview/.test(response.url()));
      await page.goto(path);
      await page.getByRole('alert').getByText('cannot fetch blocks').waitFor();
      // The list of blocks first needs the height.
      if (path === '/blocks') failed.catch(() => {});
      else await failed;
      assert.equal(await page.getByRole('alert').count(), 1);
      assert.equal(await page.getByText('Loading').count(), 0);
      mock.nodes.isDown = false;
      await page.getByText(content).first().waitFor();
      await page.getByRole('alert').waitFor({ state: 'detached' });
    }));
}

test('a new config replaces the config, its history and the check of an update', () =>
  withPage({}, async ({ page }, mock) => {
    await page.goto('/config');
    await page.getByText('by Admin@grower.example.com of GrowerMSP, Admin@shipper.example.com of ShipperMSP').waitFor();
    await page
      .getByText(/^24 Dec 2026 \d\d:\d\d:\d\d$/)
      .first()
      .waitFor();
    const file = { name: 'update.pb', mimeType: 'application/octet-stream', buffer: Buffer.from('update') };
    await page.getByLabel('Choose a config update file').setInputFiles(file);
    await page.getByText(data.explanation.sentence).waitFor();
    const change = { ...data.changes[0], block: 4712, changes: ['timeout 250ms -> 50ms'] };
    await page.route('**/api/config', route => route.fulfill({ json: { ...data.config, sequence: 4, block: 4712 } }));
    await page.route('**/changes?before=4713', route => route.fulfill({ json: { changes: [change], next: 4712 } }));
    await page.route('**/explain', route => route.fulfill({ status: 400, json: { error: 'the update is outdated' } }));
    mock.add();
    await page.getByText('Sequence 4, active since block 4,712').waitFor();
    await page.getByText('the update is outdated').waitFor();
    await page.getByRole('button', { name: 'Older changes' }).press('Enter');
    await page.getByText('timeout 2s -> 250ms').waitFor();
    assert.equal(await page.getByText('timeout 250ms -> 50ms').count(), 1);
    assert.notEqual(await page.evaluate(() => document.activeElement?.tagName), 'BODY');
  }));

test('searches, filters and a future block all show a new block', () =>
  withPage({}, async ({ page }, mock) => {
    for (const [path, before, after] of [
      ['/search?text=pears&from=4000', 'Finished: 1 result in 712 of 712', 'Finished: 2 results in 713 of 713'],
      ['/blocks?type=transaction', '99 blocks found in 100', '100 blocks found in 101'],
      ['/blocks?type=config', '4 blocks found in 4,714', '4 blocks found in 4,715'],
      ['/blocks/4715', 'It was not found.', 'Previous hash matches block 4714.'],
    ]) {
      await page.goto(String(path));
      await page.getByText(String(before)).waitFor();
      mock.add();
      await page.getByText(String(after)).waitFor();
    }
  }));

test('a check that failed for lack of nodes is repeated', () =>
  withPage({}, async ({ page }, mock) => {
    const signed = { ok: false, text: 'Not verified: no node delivered a proof within 20 s.' };
    const json = { ...data.block(4710, false), signed };
    await page.route('**/api/blocks/4710', route => route.fulfill({ json }));
    await page.goto('/blocks/4710');
    await page.getByText(signed.text).waitFor();
    await page.unrouteAll();
    mock.add();
    await page.getByText('Signatures satisfy the policy').waitFor();
  }));

test('a block that fails verification shows which check failed', () =>
  withPage({}, async ({ page, picture, assertAccessible }) => {
    await page.goto('/blocks/4000');
    const checks = page.getByRole('list', { name: 'Checks' }).getByRole('listitem');
    const failed = checks.filter({ has: page.getByRole('img', { name: 'failed' }) });
    assert.equal(await failed.textContent(), '✗Previous hash does not match block 3999.');
    await page.getByRole('alert').getByText('This block is not verified.').waitFor();
    await picture('block-failed');
    await assertAccessible();
  }));

test('a browser without the token gets one notice on every view', () =>
  withPage({}, async ({ page }) => {
    await page.route('**/api/**', route => route.fulfill({ status: 401, json: { error: 'not signed in' } }));
    for (const path of [
      '/',
      '/blocks',
      '/blocks/1',
      '/blocks/1/envelopes/0',
      '/search?text=a',
      '/config',
      '/cluster',
    ]) {
      await page.goto(path);
      await page.getByRole('alert').waitFor();
      assert.equal(await page.getByRole('main').textContent(), 'not signed in');
    }
  }));

test('a second click on a view that is still loading does not stall it', () =>
  withPage({}, async ({ page }) => {
    const requested = new Promise(resolve => page.route('**/api/config', resolve, { times: 1 }));
    await page.getByRole('link', { name: 'Config', exact: true }).click();
    await requested;
    await page.getByRole('link', { name: 'Config', exact: true }).click();
    await page.getByText('timeout 2s -> 250ms').waitFor();
  }));

test('a URL without a valid number is not found', () =>
  withPage({}, async ({ page }) => {
    for (const path of ['/blocks/abc', '/blocks/-1', '/blocks/1/envelopes/1e3']) {
      await page.goto(path);
      await page.getByText('Page not found.').waitFor();
    }
  }));

test("the sender's organisation links to its blocks", () =>
  withPage({}, async ({ page }) => {
    await page.goto('/blocks/4710/envelopes/0');
    await page.getByRole('link', { name: 'GrowerMSP' }).click();
    await page.getByText(/blocks found/).waitFor();
    assert.equal(await page.getByLabel('Organisation').inputValue(), 'GrowerMSP');
  }));

for (const [path, scroller, offset] of /** @type {const} */ ([
  ['/', '.rows', 1500],
  ['/blocks', '.rows', 34_000],
  ['/blocks?type=transaction', '.rows', 2000],
  ['/blocks/4711', '.rows', 30_000],
  ['/search?text=pears&from=0', 'html', 1500],
])) {
  test(`going back returns to the same place, despite new blocks: ${path}`, () =>
    withPage({ channel: { height: path.includes('search') ? 60_000 : 4712 } }, async ({ page }, mock) => {
      await page.goto(path);
      await page.locator('.rows a code').first().waitFor();
      if (scroller === 'html') await page.getByText(/^Finished/).waitFor();
      await page.locator(scroller).evaluate((list, offset) => list.scrollTo(0, offset), offset);
      const link = await page.waitForFunction(() => {
        const link = document.elementFromPoint(900, 410)?.closest('a');
        return link?.querySelector('code') && link.getAttribute('href');
      });
      await page.mouse.click(900, 410);
      const href = await link.jsonValue();
      await page.waitForURL(String(href));
      const footer = String(
        await page
          .getByRole('contentinfo')
          .getByText(/blocks$/)
          .textContent(),
      );
      mock.add();
      await page.getByRole('contentinfo').getByText(footer).waitFor({ state: 'detached' });
      await page.goBack();
      await page.waitForFunction(href => {
        const link = document.elementFromPoint(900, 410)?.closest('a');
        return link?.querySelector('code') && link.getAttribute('href') === href;
      }, href);
    }));
}

test('the keyboard pages through messages in both directions', () =>
  withPage({}, async ({ page }) => {
    await page.goto('/');
    const first = page.getByRole('list', { name: 'Messages' }).getByRole('listitem').first();
    await first.waitFor();
    await page.getByRole('link', { name: 'Older' }).focus();
    for (const [key, block] of [
      ['Enter', '4,661'],
      ['Enter', '4,611'],
      ['Shift+Tab', '4,611'],
      ['Enter', '4,661'],
      ['Enter', '4,711'],
    ]) {
      await page.keyboard.press(String(key));
      await first.getByText(`Block ${block}`).waitFor();
      await focusIsVisible(page);
    }
    assert.equal(await page.locator(':focus').textContent(), 'Newer');
  }));

test('the focus stays in the list of blocks while paging and scrolling', () =>
  withPage({}, async ({ page }) => {
    await page.getByRole('link', { name: /^4,711/ }).focus();
    for (const key of ['PageDown', 'PageDown', 'PageDown', 'PageUp', 'End', 'Home']) {
      const before = await page.locator(':focus').getAttribute('href');
      await page.keyboard.press(key);
      await page.locator(`a:focus:not([href="${before}"])`).waitFor();
      await focusIsVisible(page);
    }
    await page.getByRole('list', { name: 'Blocks' }).evaluate(list => list.scrollTo(0, 34_000));
    await page.getByRole('link', { name: /^3,710/ }).waitFor();
    await page.keyboard.press('ArrowDown');
    await page.locator('a:focus[href="/blocks/3711"]').waitFor();
  }));

for (const window of [PHONE, { viewport: { width: 1280, height: 400 } }]) {
  test(`the bars never cover the focus at ${window.viewport.width} px`, () =>
    withPage({ window, channel: { height: 20_000 } }, async ({ page }) => {
      await page.goto('/search?text=pears&from=0');
      await page.getByText(/^Finished/).waitFor();
      await page.getByRole('link').last().focus();
      for (let presses = 0; presses < 25; presses++) {
        await page.keyboard.press('Shift+Tab');
        await focusIsVisible(page);
      }
    }));
}

for (const path of ['/', '/blocks', '/blocks?type=transaction', '/blocks/4711', '/search?text=pears&from=0']) {
  test(`going back returns the focus to the opened row: ${path}`, () =>
    withPage({}, async ({ page }) => {
      await page.goto(path);
      const row = page.locator('.rows a:has(code)').nth(3);
      const href = String(await row.getAttribute('href'));
      await row.press('Enter');
      await page.getByRole('heading', { name: /^(Block|Envelope) \d/ }).waitFor();
      await page.getByText(/^Download (block|envelope)$/).waitFor();
      await page.goBack();
      await page.locator(`a:focus[href="${href}"]`).waitFor();
    }));
}

test('only a channel with a quorum is shown as live', () =>
  withPage({}, async ({ page, picture }, mock) => {
    const footer = page.getByRole('contentinfo');
    await page.getByRole('link', { name: 'Cluster' }).click();
    mock.nodes.quorum = 'lost';
    await footer.getByText('stalled').waitFor();
    await footer.getByText('This node is not ordering').waitFor();
    await page.getByRole('main').getByText('not ordering').waitFor();
    await picture('stalled');
    mock.nodes.quorum = 'unknown';
    await footer.getByText('● connected').waitFor();
    mock.nodes.quorum = 'present';
    await footer.getByText('live').waitFor();
  }));
