import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as data from './data.js';
import { startMock } from './mock.js';
import { withPage } from './setup.js';

/**
 * Delays the matching requests until the returned function is called.
 * @param {import('playwright-core').Page} page
 * @param {string} pattern
 */
async function hold(page, pattern) {
  let release = () => {};
  const released = new Promise(resolve => {
    release = () => resolve(undefined);
  });
  await page.route(pattern, route => released.then(() => route.continue()));
  return release;
}

const LOOKS = {
  light: { colorScheme: /** @type {const} */ ('light') },
  dark: { colorScheme: /** @type {const} */ ('dark') },
  zoomed: { viewport: { width: 320, height: 256 } },
  phone: { viewport: { width: 360, height: 800 }, hasTouch: true },
};

for (const [look, window] of Object.entries(LOOKS)) {
  test(`all views are reachable by click, accessible and fit the window: ${look}`, () =>
    withPage({ window }, async ({ page, picture, assertAccessible }) => {
      /** Checks a view once `content`, which loads last, is visible. @param {string} name @param {string | RegExp} content */
      const arrive = async (name, content) => {
        await page.getByRole('main').getByText(content).first().waitFor();
        await picture(`${name}-${look}`);
        await assertAccessible();
        const overflow = await page.evaluate(
          () => document.documentElement.scrollWidth - document.documentElement.clientWidth,
        );
        assert.equal(overflow, 0, `${name} is wider than the window`);
        for (const list of await page.locator('.rows').all()) {
          assert.ok((await list.evaluate(list => list.clientHeight)) >= 52, `${name} has no space for a row`);
        }
      };
      await page.getByRole('link', { name: 'Messages', exact: true }).click();
      await arrive('messages', 'Block 4,711');
      await page.getByRole('link', { name: 'Blocks', exact: true }).click();
      await arrive('blocks', '1,200 transactions');
      await page.getByRole('link', { name: /^4,711/ }).click();
      await arrive('block', 'crate-7731, ShipperMSP');
      await page.getByRole('link', { name: /^1 / }).click();
      await arrive('envelope', 'Private data collections');
      await page.getByRole('link', { name: 'Config' }).click();
      await arrive('config', 'timeout 2s -> 250ms');
      await page.getByRole('link', { name: 'Cluster' }).click();
      await arrive('cluster', 'Block size');
      await page.getByRole('link', { name: 'Search' }).click();
      await page.getByLabel('Text').fill('pears');
      await page.getByRole('button', { name: 'Search' }).click();
      await page.getByTitle('Switch channel').click();
      await page.getByRole('link', { name: 'invoices.eu' }).waitFor();
      await arrive('search', /^Finished/);
    }));
}

test('the first page shows new messages until the user scrolls, and has older pages', () =>
  withPage({}, async ({ page }, mock) => {
    await page.getByRole('link', { name: 'Messages', exact: true }).click();
    const messages = page.getByRole('list', { name: 'Messages' });
    const first = messages.getByRole('listitem').first();
    await first.getByText('Block 4,711').waitFor();
    assert.equal(page.url(), mock.url);
    await page.route('**/api/messages*', route => route.fulfill({ status: 503 }), { times: 1 });
    mock.add();
    await first.getByText('Block 4,712').waitFor();
    await messages.evaluate(list => list.scrollTo(0, 200));
    await page.getByRole('button', { name: 'Resume' }).waitFor();
    mock.add();
    await page.getByRole('button', { name: 'Resume (1 newer block)' }).click();
    await first.getByText('Block 4,713').waitFor();
    await page.getByRole('link', { name: 'Older', exact: true }).click();
    await first.getByText('Block 4,663').click();
    await page.getByText("Time on the last sender's clock").waitFor();
    await page.getByText('Time signed by the orderers').waitFor();
  }));

test('new blocks appear automatically unless the user has scrolled', () =>
  withPage({}, async ({ page }, mock) => {
    const blocks = page.getByRole('list', { name: 'Blocks' });
    await blocks.getByRole('link', { name: /^4,711/ }).waitFor();
    mock.add();
    await blocks.getByRole('link', { name: /^4,712/ }).waitFor();

    // Scroll far enough that the row exists only after the page has handled the scroll.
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

test('a channel of a million blocks scrolls to block 0', () =>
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

test('lookup works by number, hash and ID, and explains a miss', () =>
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
    await page.getByRole('searchbox').fill('decade');
    await page.keyboard.press('Enter');
    await page.getByText('The newest 3,000 blocks are indexed.').waitFor();
    await page.getByText('ripe decade').first().waitFor();
  }));

test('filters have their own URL and can be typed while blocks arrive', () =>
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

test('an envelope is reachable by keyboard alone', () =>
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
    await page.getByText('12 MB. Choose a view to load it.').waitFor();
    const download = page.waitForEvent('download');
    await page.getByRole('link', { name: 'Download envelope' }).press('Enter');
    assert.match((await download).url(), /\/api\/blocks\/4708\/envelopes\/0\/bytes$/);
  }));

test('a proof reports its failure, and asks before it discloses the block', () =>
  withPage({}, async ({ page, picture, assertAccessible }, mock) => {
    await page.goto(`${mock.url}blocks/4710/envelopes/0`);
    const button = page.getByRole('button', { name: 'Download proof' });
    await page.route('**/proof', route => route.fulfill({ status: 503, json: { error: 'too few orderers' } }));
    await button.click();
    await page.getByRole('alert').getByText('too few orderers').waitFor();
    const headers = {
      'content-disposition': 'attachment; filename="coldchain-4710-0.proof"',
      'ordain-genesis-hash': 'ab'.repeat(32),
      'ordain-discloses-block': 'true',
    };
    await page.route('**/proof', route => route.fulfill({ headers, body: 'proof' }));
    // Playwright reports no download of a blob in Firefox. cluster.js checks the saved file.
    const downloads = await page.evaluateHandle(() => {
      /** @type {string[]} */
      const names = [];
      HTMLAnchorElement.prototype.click = function () {
        names.push(this.download);
      };
      return names;
    });
    await Promise.all([page.waitForEvent('dialog').then(dialog => dialog.dismiss()), button.click()]);
    page.once('dialog', dialog => dialog.accept());
    await button.click();
    await page.getByText('discloses all transactions of the block').waitFor();
    assert.deepEqual(await downloads.jsonValue(), ['coldchain-4710-0.proof']);
    await page.getByText("One orderer's key is enough to make such a proof.").waitFor();
    await assertAccessible();
    await picture('proof');
    const bft = { ...headers, 'ordain-discloses-block': 'false', 'ordain-bft': 'true' };
    await page.route('**/proof', route => route.fulfill({ headers: bft, body: 'proof' }));
    await button.click();
    await page.getByText(/^ordain verify .* --require-bft$/).waitFor();
    assert.equal(await page.getByText("One orderer's key").count(), 0);
  }));

test('fast key presses and focus survive row loading', () =>
  withPage({}, async ({ page }) => {
    const answer = await hold(page, '**/api/blocks?*');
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
    await page.getByRole('button', { name: 'Copy hash' }).click();
    await page.getByRole('button', { name: 'Copied' }).waitFor();
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), data.summary(4710).hash);
  }));

test('names and values from the channel are escaped', () =>
  withPage({}, async ({ page, picture }) => {
    await page.goto('/blocks/4709/envelopes/0');
    await page.getByRole('table', { name: 'Writes' }).getByText(data.HOSTILE).first().waitFor();
    await picture('hostile');
    await page.goto('/blocks/4709');
    await page.getByText(data.HOSTILE).first().waitFor();
    assert.equal(await page.evaluate(() => 'broken' in globalThis), false);
    assert.equal(await page.locator('main img, main script').count(), 0);
  }));

test('transactions are shown as valid only when read from a peer', async () => {
  await withPage({}, async ({ page }) => {
    await page.goto('/blocks/4710');
    const envelope = page.getByRole('list', { name: 'Envelopes' }).getByRole('link').first();
    await envelope.locator('code').first().waitFor();
    assert.equal(await page.getByText(/valid|success/).count(), 0);
    await envelope.click();
    await page.getByText('ordered', { exact: true }).waitFor();
  });
  await withPage({ channel: { peer: true } }, async ({ page, picture, assertAccessible }) => {
    await page.goto('/blocks/4710');
    await page.getByText('✓ valid').first().waitFor();
    await picture('peer-block');
    await page.getByText('✗ invalid').click();
    await page.getByText('✗ invalid MVCC_READ_CONFLICT').waitFor();
    assert.equal(await page.getByText('Download proof').count(), 0);
    await assertAccessible();
    await page.getByRole('link', { name: 'Messages', exact: true }).click();
    await page.getByRole('list', { name: 'Messages' }).getByText('✓ valid').first().waitFor();
  });
});

test('an uploaded update shows the missing signatures', () =>
  withPage({}, async ({ page, picture }) => {
    await page.goto('/config');
    await page.getByLabel('Choose a config update file').setInputFiles({
      name: 'add bank.pb',
      mimeType: 'application/octet-stream',
      buffer: Buffer.from('update'),
    });
    const signatures = page.getByRole('list', { name: 'Signatures' });
    await signatures.getByText('✗ not signed: ShipperMSP.admin').waitFor();
    await page.getByText("ordain config sign './add bank.pb'").waitFor();
    await picture('update');
  }));

test('a stopped console is reported, and the page reconnects after a restart', () =>
  withPage({}, async ({ page }, mock) => {
    const status = page.getByRole('status');
    await status.getByText('live').waitFor();
    mock.close();
    await status.getByText('disconnected').waitFor();
    await page.getByRole('alert').getByText('The console is not responding.').waitFor();
    await page.getByRole('alert').getByText('Restart ordain console and open').waitFor();
    const next = await startMock({ port: Number(new URL(mock.url).port) });
    try {
      await status.getByText('live').waitFor();
      await page.getByRole('alert').waitFor({ state: 'detached' });
    } finally {
      next.close();
    }
  }));

test('a console without a node shows the cause until a node returns', () =>
  withPage({}, async ({ page }) => {
    const status = page.getByRole('status');
    const problem = { error: 'cannot fetch blocks from any node', next: 'check that a node is running' };
    await page.route('**/api/live*', async route =>
      route.fulfill({ json: { ...(await (await route.fetch()).json()), problem } }),
    );
    await status.getByText('disconnected').waitFor();
    await page.getByRole('alert').getByText(problem.next).waitFor();
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await status.getByText('live').waitFor();
    await page.getByRole('alert').waitFor({ state: 'detached' });
  }));

test('block list loads rows that come into view during a request', () =>
  withPage({}, async ({ page }) => {
    const release = await hold(page, '**/api/blocks?*');
    await page.reload();
    const blocks = page.getByRole('list', { name: 'Blocks' });
    await blocks.getByRole('link', { name: /^4,711/ }).waitFor();
    await blocks.evaluate(list => list.scrollTo(0, 34_000));
    await blocks.getByRole('link', { name: /^3,710/ }).waitFor();
    release();
    await blocks.getByRole('link', { name: /^3,710.*transaction/ }).waitFor();
  }));

test('block list waits for the height and retries after an error', () =>
  withPage({}, async ({ page }) => {
    await page.goto('/config');
    /** @type {(string | null)[]} */
    const requested = [];
    await page.route('**/api/blocks?*', route => {
      requested.push(new URL(route.request().url()).searchParams.get('before'));
      return requested.length === 1 ? route.fulfill({ status: 503 }) : route.continue();
    });
    await page.goto('/blocks');
    await page.getByRole('link', { name: /^4,710.*transaction/ }).waitFor();
    assert.deepEqual(requested, ['4712', '4712']);
  }));

test('payload keeps numbers and duplicate keys in all views', () =>
  withPage({}, async ({ page, assertAccessible }) => {
    await page.goto(`/blocks/${data.BLOCKS.message}/envelopes/0`);
    const lines = [
      '"to": "alice"',
      '"id": 9007199254740993',
      '"price": 1.10',
      '"note": "aU+200B, {b}"',
      '"to": "bob"',
      '"tags": []',
    ];
    assert.equal(await page.locator('pre').textContent(), `{\n  ${lines.join(',\n  ')}\n}`);
    await page.getByRole('button', { name: 'Raw' }).click();
    assert.equal(
      await page.locator('pre', { hasText: '{"to":' }).textContent(),
      data.SIGNED.replace('\u200b', 'U+200B'),
    );
    await page.getByRole('button', { name: 'Hex' }).click();
    await page.getByText('000000 7b 22 74 6f').waitFor();
    await assertAccessible();
  }));

test('large binary payload is shown page by page', () =>
  withPage({}, async ({ page }) => {
    await page.goto(`/blocks/${data.BLOCKS.large}/envelopes/0`);
    await page.getByRole('button', { name: 'Hex' }).click();
    await page.getByRole('button', { name: 'Next' }).click();
    await page.getByText('004000 61 ff').waitFor();
    await page.getByText('Bytes 16,384 to 32,767 of 40,000').waitFor();
    await page.getByRole('button', { name: 'Raw' }).click();
    assert.equal(await page.locator('pre:not(.hex)').textContent(), 'a\\xff'.repeat(8192));
  }));

test('read-write set shows private data and names omissions', () =>
  withPage({}, async ({ page }) => {
    await page.goto('/blocks/4710/envelopes/0');
    await page.getByText('Not shown: 800 writes.').waitFor();
    const table = (/** @type {string} */ name) => page.getByRole('table', { name, exact: true });
    await table('Writes').getByText('private collection agreedPrices').waitFor();
    await table('Range queries').getByText('crate-9').waitFor();
    await table('Key metadata writes').getByText('VALIDATION_PARAMETER').waitFor();
    assert.deepEqual(await page.getByTitle('Composite key').locator('code').allTextContents(), [
      'owner~lot',
      'mill',
      'lot7',
    ]);
  }));

test('agent transfer is decoded without claiming an outcome', () =>
  withPage({ channel: { peer: true } }, async ({ page, assertAccessible }) => {
    await page.goto(`/blocks/${data.BLOCKS.agent}`);
    const id = data.sha256(`transaction ${data.BLOCKS.agent} 1`).slice(0, 12);
    await page.getByRole('link', { name: new RegExp(`asset transfer amount 250.*${id}`) }).click();
    await page.getByRole('row', { name: 'amount 18446744073709551615' }).waitFor();
    await page.getByText("Only the agents' state shows whether this request took effect.").waitFor();
    assert.equal(await page.getByText(/valid|MVCC/).count(), 0);
    await assertAccessible();
  }));

test('search shows progress, can be cancelled and continues', () =>
  withPage({}, async ({ page }) => {
    const release = await hold(page, '**/api/search?*from=2000*');
    await page.goto('/search?text=pears&from=0&to=3499');
    await page.getByText('Searching: 2 results in 2,000 of 3,500 blocks.').waitFor();
    await page.getByRole('button', { name: 'Cancel' }).click();
    await page.getByText('Stopped: 2 results in 2,000 of 3,500 blocks.').waitFor();
    release();
    await page.getByRole('button', { name: 'Continue' }).click();
    await page.getByText('Finished: 4 results in 3,500 of 3,500 blocks.').waitFor();
    await page.getByRole('link', { name: /^3,000 \/ 0.*ripe pears/ }).click();
    await page.getByRole('link', { name: 'of block 3,000' }).waitFor();
  }));

test('config block shows its changes', () =>
  withPage({}, async ({ page }) => {
    await page.goto('/blocks/4705');
    await page.getByRole('list', { name: 'Changes' }).getByText('timeout 2s -> 250ms').waitFor();
    await page.getByRole('list', { name: 'Envelopes' }).getByText('signed by Admin@grower.example.com').waitFor();
  }));

test('more tabs than the browser has connections all show new blocks', () =>
  withPage({}, async ({ page }, mock) => {
    const tabs = [page];
    while (tabs.length < 8) {
      const tab = await page.context().newPage();
      await tab.goto('./blocks');
      tabs.push(tab);
    }
    mock.add();
    for (const tab of tabs) await tab.getByRole('contentinfo').getByText('4,713 blocks').waitFor();
  }));

test('cluster page shows version, disk, expiry and charts', () =>
  withPage({}, async ({ page }) => {
    await page.goto('/cluster');
    await page.getByRole('row', { name: /orderer1.*0\.2\.0 81 GB free of 250 GB.*expires in 12 days/ }).waitFor();
    await page.getByRole('img', { name: /^Envelopes per second, maximum \d/ }).waitFor();
    await page.getByRole('img', { name: 'Block size, maximum 4.64 MB' }).waitFor();
  }));

test('cluster page lists consequences below their cause', () =>
  withPage({}, async ({ page }) => {
    await page.goto('/cluster');
    await page.locator('.findings .error').getByText('2 of 3 consenters are reachable').waitFor();
    assert.equal(await page.locator('.findings li').count(), 2);
  }));

test('links and requests keep the path prefix and the chosen channel', () =>
  withPage({ channel: { prefix: '/ledger' } }, async ({ page }) => {
    await page.getByTitle('Switch channel').click();
    await page.getByRole('link', { name: 'invoices.eu' }).click();
    await page.waitForURL('**/ledger/channels/invoices.eu/');
    await page.getByTitle('Switch channel').getByText('invoices.eu').waitFor();
    await page.getByRole('link', { name: /^Block 4,710/ }).click();
    await page.waitForURL('**/ledger/channels/invoices.eu/blocks/4710');
    await page.reload();
    const download = await page.getByRole('link', { name: 'Download block' }).getAttribute('href');
    assert.equal(download, '/ledger/api/blocks/4710/bytes?channel=invoices.eu');
  }));

test('the icon URL stays the same after a navigation', () =>
  withPage({ channel: { prefix: '/ledger' } }, async ({ page }, mock) => {
    await page.getByRole('link', { name: /^4,710/ }).click();
    await page.waitForURL('**/ledger/blocks/4710');
    const icon = await page.locator('link[rel=icon]').getAttribute('href');
    assert.equal(new URL(icon ?? '', page.url()).href, `${mock.url}icon.svg`);
  }));

test('each detail of a config change has its own line', () =>
  withPage({}, async ({ page }) => {
    await page.goto('/blocks/4200');
    const change = page.getByRole('list', { name: 'Changes' }).getByRole('listitem').last();
    assert.deepEqual((await change.innerText()).split(/\n+/), data.changes[1]?.changes[1]?.split('\n'));
  }));

test('an arrow key with Shift does not open another block', () =>
  withPage({}, async ({ page }) => {
    await page.goto('/blocks/4700');
    await page.getByRole('link', { name: '4,701' }).waitFor();
    await page.keyboard.press('Shift+ArrowRight');
    await page.keyboard.press('ArrowLeft');
    await page.getByRole('heading', { name: 'Block 4,699' }).waitFor();
  }));

test('the oldest page of a pruned ledger explains its end', () =>
  withPage({}, async ({ page, picture }) => {
    const items = Array.from({ length: 30 }, (_, index) => ({ ...data.item(1001, index, false), block: 1001 }));
    const json = { items, next: null, previous: null, missing: 1000 };
    await page.route('**/api/messages', route => route.fulfill({ json }));
    await page.goto('/');
    await page.getByText('No node has block 1,000').waitFor();
    await picture('pruned');
  }));
