import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { openWindow, startBrowser } from './browser.js';
import * as data from './data.js';
import { startMock } from './mock.js';

/** @type {import('playwright-core').Browser} */
let browser;
before(async () => {
  browser = await startBrowser();
});
after(() => browser.close());

/**
 * Runs `use` with a window on a mock of the console.
 * @param {{ channel?: Parameters<typeof startMock>[0], window?: import('playwright-core').BrowserContextOptions }} options
 * @param {(window: Awaited<ReturnType<typeof openWindow>>, mock: Awaited<ReturnType<typeof startMock>>) => Promise<void>} use
 */
async function withPage({ channel, window: options }, use) {
  const mock = await startMock(channel);
  try {
    const window = await openWindow(browser, { baseURL: mock.url, ...options });
    await window.page.goto('/');
    await window.page.getByRole('status').getByText('live').waitFor();
    await use(window, mock);
    await window.done();
  } finally {
    mock.close();
  }
}

const LOOKS = {
  light: { colorScheme: /** @type {const} */ ('light') },
  dark: { colorScheme: /** @type {const} */ ('dark') },
  phone: { viewport: { width: 390, height: 800 }, hasTouch: true },
};

for (const [look, window] of Object.entries(LOOKS)) {
  test(`all views are reached by clicks, are accessible and fit: ${look}`, () =>
    withPage({ window }, async ({ page, picture, assertAccessible }) => {
      /** @param {string} name @param {string} heading */
      const arrive = async (name, heading) => {
        await page.getByRole('heading', { level: 1, name: heading }).waitFor();
        await page.getByText('…', { exact: true }).first().waitFor({ state: 'detached' });
        await picture(`${name}-${look}`);
        await assertAccessible();
        const overflow = await page.evaluate(() => document.body.scrollWidth - innerWidth);
        assert.equal(overflow, 0, `${name} is wider than the window`);
      };
      await arrive('blocks', 'Blocks');
      await page.getByRole('link', { name: /^4,711/ }).click();
      await arrive('block', 'Block 4,711');
      await page.getByRole('link', { name: /^1 / }).click();
      await arrive('envelope', 'Envelope 1');
      await page.getByRole('link', { name: 'Config' }).click();
      await arrive('config', 'Config');
      await page.getByRole('link', { name: 'Cluster' }).click();
      await arrive('cluster', 'Cluster');
    }));
}

test('new blocks appear by themselves, but not under a reader who has scrolled', () =>
  withPage({}, async ({ page }, mock) => {
    const blocks = page.getByRole('list', { name: 'Blocks' });
    await blocks.getByRole('link', { name: /^4,711/ }).waitFor();
    mock.add();
    await blocks.getByRole('link', { name: /^4,712/ }).waitFor();

    // So far that the row exists only once the page has seen the scroll.
    await blocks.evaluate(list => list.scrollTo(0, 3400));
    const row = blocks.getByRole('link', { name: /^4,601.*transaction/ });
    const top = () => row.evaluate(link => link.getBoundingClientRect().top);
    const before = await top();
    mock.add();
    await page.getByRole('button', { name: '1 newer block' }).waitFor();
    assert.ok(Math.abs((await top()) - before) < 1, 'the row has moved');
    await page.getByRole('button', { name: '1 newer block' }).click();
    await blocks.getByRole('link', { name: /^4,713/ }).waitFor();
  }));

test('a channel of a million blocks scrolls to its first one', () =>
  withPage({ channel: { height: 1_000_000 } }, async ({ page }) => {
    const blocks = page.getByRole('list', { name: 'Blocks' });
    const toEnd = () => blocks.evaluate(list => list.scrollTo(0, list.scrollHeight));
    await blocks.getByRole('link', { name: /^999,999/ }).waitFor();
    await toEnd();
    await blocks.getByRole('link', { name: /^500,000.*transaction/ }).waitFor();
    await page.getByRole('link', { name: 'Older blocks' }).click();
    await blocks.getByRole('link', { name: /^499,999/ }).waitFor();
    await toEnd();
    await blocks.getByRole('link', { name: /^0.*config/ }).waitFor();
    assert.ok((await blocks.getByRole('listitem').count()) < 100);
  }));

test('blocks and transactions are found by number, hash and id, and what is not found says why', () =>
  withPage({}, async ({ page }) => {
    const finds = [
      ['4,200', 'Block 4,200'],
      [data.summary(4709).hash, 'Block 4,709'],
      [data.sha256('transaction 4708 0'), 'Envelope 0'],
    ];
    for (const [text, heading] of finds) {
      await page.keyboard.press('/');
      await page.keyboard.type(text ?? '');
      await page.keyboard.press('Enter');
      await page.getByRole('heading', { level: 1, name: heading }).waitFor();
    }
    await page.getByRole('searchbox').fill('nothing');
    await page.keyboard.press('Enter');
    await page.getByRole('alert').getByText('The newest 3,000 blocks are indexed.').waitFor();
  }));

test('filters have an address of their own, and can be typed while blocks arrive', () =>
  withPage({}, async ({ page }, mock) => {
    await page.getByLabel('Type').pressSequentially('config');
    mock.add();
    await page.getByRole('link', { name: /^4,712/ }).waitFor();
    await page.keyboard.press('Enter');
    await page.getByRole('status').getByText('4 blocks found in 4,713 indexed.').waitFor();
    assert.match(page.url(), /\?type=config$/);
    await page.reload();
    await page.getByRole('link', { name: /^4,200/ }).click();
    await page.getByRole('heading', { name: 'Block 4,200' }).waitFor();
  }));

test('the keyboard alone leads to an envelope', () =>
  withPage({}, async ({ page }) => {
    await page.getByRole('link', { name: /^4,711/ }).focus();
    await page.keyboard.press('ArrowDown');
    await page.keyboard.press('ArrowDown');
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'Block 4,709' }).waitFor();
    await page.keyboard.press('ArrowLeft');
    await page.getByRole('heading', { name: 'Block 4,708' }).waitFor();
    await page.getByRole('list', { name: 'Envelopes' }).getByRole('link').first().focus();
    await page.keyboard.press('Enter');
    await page.getByText('12 MB, not shown; download').waitFor();
    const download = page.waitForEvent('download');
    await page.getByRole('link', { name: 'download' }).last().press('Enter');
    assert.match((await download).url(), /\/api\/blocks\/4708\/envelopes\/0\/bytes$/);
  }));

test('keys that come faster than frames are not lost, nor is the focus when a row has loaded', () =>
  withPage({}, async ({ page }) => {
    /** @type {() => void} */
    let answer = () => {};
    const answered = new Promise(resolve => {
      answer = () => resolve(undefined);
    });
    await page.route('**/api/blocks?*', route => answered.then(() => route.continue()));
    await page.reload();
    await page.getByRole('link', { name: /^4,711/ }).focus();
    await page.evaluate(() => {
      for (const key of ['ArrowDown', 'ArrowDown']) {
        document.activeElement?.dispatchEvent(new KeyboardEvent('keydown', { key, bubbles: true }));
      }
    });
    answer();
    await page.getByRole('link', { name: /^4,709.*transaction/ }).waitFor();
    assert.equal(await page.locator(':focus').getAttribute('href'), '/blocks/4709');
  }));

test('hashes are copied in full', () =>
  withPage({ window: { permissions: ['clipboard-read', 'clipboard-write'] } }, async ({ page }) => {
    await page.goto('/blocks/4710');
    await page.getByRole('button', { name: 'Copy the hash' }).click();
    await page.getByRole('button', { name: 'Copied' }).waitFor();
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), data.summary(4710).hash);
  }));

test('names and values from the channel are text', () =>
  withPage({}, async ({ page, picture }) => {
    await page.goto('/blocks/4709/envelopes/0');
    await page.getByRole('table', { name: 'Writes' }).getByText(data.HOSTILE).first().waitFor();
    await picture('hostile');
    await page.goto('/blocks/4709');
    await page.getByText(data.HOSTILE).first().waitFor();
    assert.equal(await page.evaluate(() => 'broken' in globalThis), false);
    assert.equal(await page.locator('main img, main script').count(), 0);
  }));

test('only a peer says that a transaction is valid', async () => {
  await withPage({}, async ({ page }) => {
    await page.goto('/blocks/4710');
    await page.getByText('ordered').first().waitFor();
    assert.equal(await page.getByText(/valid|success/).count(), 0);
  });
  await withPage({ channel: { peer: true } }, async ({ page }) => {
    await page.goto('/blocks/4710');
    await page.getByText('✓ valid').first().waitFor();
    await page.getByText('✗ invalid').click();
    await page.getByText('MVCC_READ_CONFLICT').waitFor();
  });
});

test('an uploaded update tells whose signature is missing', () =>
  withPage({}, async ({ page, picture }) => {
    await page.goto('/config');
    await page.getByLabel('Choose the file of a config update').setInputFiles({
      name: 'add-bank.pb',
      mimeType: 'application/octet-stream',
      buffer: Buffer.from('update'),
    });
    const signatures = page.getByRole('list', { name: 'Signatures' });
    await signatures.getByText('✗ has not signed: ShipperMSP.admin').waitFor();
    await picture('update');
  }));

test('a console that has ended is named, and followed again once it is back', () =>
  withPage({}, async ({ page }, mock) => {
    const status = page.getByRole('status');
    await status.getByText('live').waitFor();
    mock.close();
    await status.getByText('no connection').waitFor();
    await page.getByRole('alert').getByText('The console does not answer.').waitFor();
    const next = await startMock({ port: Number(new URL(mock.url).port) });
    try {
      await status.getByText('live').waitFor();
      await page.getByRole('alert').waitFor({ state: 'detached' });
    } finally {
      next.close();
    }
  }));
