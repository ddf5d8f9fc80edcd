// Tests the search box, and the way from a search result to its match.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as data from './data.js';
import { withPage } from './setup.js';

/** @param {import('playwright-core').Page} page @param {string} text */
async function find(page, text) {
  await page.getByRole('searchbox').fill(text);
  await page.keyboard.press('Enter');
}

test('short text that starts an ID shows both the transaction and the payloads', () =>
  withPage({}, async ({ page, picture }) => {
    const text = data.sha256('transaction 4708 0').slice(0, 5);
    await find(page, text);
    await page.getByText(`ripe ${text}`).first().waitFor();
    const link = page.getByRole('link', { name: 'envelope 0 of block 4,708' });
    await link.waitFor();
    await picture('search-id');
    await link.click();
    await page.getByRole('heading', { name: 'Envelope 0' }).waitFor();
  }));

test('a block that was opened by number offers a payload search', () =>
  withPage({}, async ({ page, picture }) => {
    await find(page, '4711');
    await page.getByRole('heading', { name: 'Block 4,711' }).waitFor();
    await picture('search-number');
    await page.getByRole('link', { name: 'Search the payloads for “4711” instead' }).click();
    await page.getByText('ripe 4711').first().waitFor();
  }));

test('an ID that is pasted before its block exists is found with that block', () =>
  withPage({}, async ({ page }, mock) => {
    await find(page, data.sha256('transaction 4712 0'));
    await page.getByText('It was not found.').waitFor();
    mock.add();
    await page.getByRole('link', { name: 'envelope 0 of block 4,712' }).waitFor();
  }));

test('an invalid range shows only its error', () =>
  withPage({}, async ({ page }) => {
    const json = { error: 'the range from block 9 to block 2 is empty' };
    await page.route('**/api/search?*', route => route.fulfill({ status: 400, json }));
    await page.goto('/search?text=pears&from=9&to=2');
    await page.getByRole('alert').getByText(json.error).waitFor();
    assert.equal(await page.getByText(/Stopped|Cancel/).count(), 0);
  }));

test('a result opens a large payload at its match', () =>
  withPage({}, async ({ page, picture }) => {
    const body = `${'apples '.repeat(86_000)}pears and more`;
    await page.route('**/payload', route => route.fulfill({ body }));
    await page.route('**/match?text=pears', route => route.fulfill({ json: { offset: body.indexOf('pears') } }));
    await page.goto(`/search?text=pears&from=${data.BLOCKS.large}`);
    await page.getByText('ripe pears').click();
    assert.equal(await page.locator('pre').textContent(), `${'apples '.repeat(5)}pears and more`);
    await picture('search-match');
    await page.getByRole('button', { name: 'Previous' }).click();
    await page.getByText(/^(apples ){99}/).waitFor();
  }));
