// Tests how the page shows text that others have written.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as data from './data.js';
import { withPage } from './setup.js';

/** @typedef {import('playwright-core').Page} Page */

const PAYMENT = 'דנה שילמה ל PayPal עבור יוסי';

const HARMLESS = [
  PAYMENT,
  'تاريخ الدفع 8\u200f/1\u200f/2027',
  new Intl.DateTimeFormat('ar').format(0),
  new Intl.NumberFormat('he', { style: 'currency', currency: 'ILS' }).format(-1234.5),
  'قیمت \u061c-۱۲ و C++\u200e',
  'می\u200cخواهم کتاب\u200cها و PDF\u200cها را',
  'क्\u200dष र्\u200cय ශ්\u200dරී അവന്\u200d র\u200d্যাব',
  'ภาษา\u200bไทย 葛\u{e0100}城 ᠭᠠ\u180bᠯ',
  '\u0600١٢',
  '👨\u200d👩\u200d👧 ❤\ufe0f 🏳\ufe0f\u200d🌈 🧑🏽\u200d💻 1\ufe0f\u20e3 ☺\ufe0e',
  '🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}',
  'paid \u2067דנה 5\u2069 and \u2068Bob\u2069, \u202bשלום!\u202c',
];

/** Each text, and how it is shown. */
const DECEPTIVE = [
  ['invoice\u202efdp.exe\u202c', 'invoiceU+202Efdp.exeU+202C'],
  ['שלום \u202bעולם', 'שלום U+202Bעולם'],
  ['שלום\u2069 \u2067עולם\u202c', 'שלוםU+2069 U+2067עולםU+202C'],
  ['\u2067\u2066alice\u2069 \u2066bob\u2069\u2069', 'U+2067\u2066alice\u2069 \u2066bob\u2069U+2069'],
  ['pay \u200f100 \u200f200', 'pay U+200F100 U+200F200'],
  ['pay\u200bpal a\u200db c\u200cd e\u00adf g\ufe0fh', 'payU+200Bpal aU+200Db cU+200Cd eU+00ADf gU+FE0Fh'],
  ['שלום pay\u200epal 1\u200f,000 1\u2066\u20690', 'שלום payU+200Epal 1U+200F,000 1U+2066U+20690'],
  ['1\ufe0f0 ۱\u200c۰ Ива\u200dн', '1U+FE0F0 ۱U+200C۰ ИваU+200Dн'],
  ['alice\u200e \u3164 \ufeffbob\u{e0041}', 'aliceU+200E U+3164 U+FEFFbobU+E0041'],
  ['😀\ufe0f\ufe01\u{e0101}', '😀\ufe0fU+FE01U+E0101'],
  [`12${'\u200f'.repeat(17)}34 ₪`, `12${'\u200f'.repeat(4)}${'U+200F'.repeat(13)}34 ₪`],
  ['\u200f100 200 1\u200f-\u200f9', 'U+200F100 200 1U+200F-U+200F9'],
  ['alice \u200fto \u200fbob \u0640', 'alice U+200Fto U+200Fbob \u0640'],
  ['Org1MSP\u2066\u2069 x', 'Org1MSPU+2066U+2069 x'],
  ['a\0b\bc\rd\u0085e\u2028f', 'aU+0000bU+0008cU+000DdU+0085eU+2028f'],
  ['\x1b[1;31mERROR\x1b[0m disk full', '\\e[1;31mERROR\\e[0m disk full'],
  [`${data.HOSTILE}\u202e`, `${data.HOSTILE}U+202E`],
];

/** Serves these texts as the previews of the first page. @param {Page} page @param {string[]} texts */
async function showMessages(page, texts, previewIsJson = false) {
  const item = (/** @type {number} */ index) => data.item(data.BLOCKS.message, index, false);
  const items = texts.map((preview, index) => ({ ...item(index), block: 1, preview, previewIsJson }));
  await page.route('**/api/messages', route => route.fulfill({ json: { items, next: null, previous: null } }));
  await page.goto('/');
  const previews = page.locator('.envelope-row > span > code');
  await previews.first().waitFor();
  return previews;
}

/** @param {Page} page @param {string} text @param {'text' | 'json'} kind */
async function showPayload(page, text, kind) {
  const json = { ...data.envelope(data.BLOCKS.message, 0, false), payload: { kind, text, message: null } };
  await page.route('**/api/blocks/1/envelopes/0', route => route.fulfill({ json }));
  await page.route('**/payload', route => route.fulfill({ body: text }));
  await page.goto('/blocks/1/envelopes/0');
  return page.locator('pre');
}

/**
 * Asserts that the words are displayed from left to right, and that the last one is not cut off.
 * @param {import('playwright-core').Locator} element
 * @param {string[]} words
 */
async function assertFromLeft(element, words) {
  const { lefts, right } = await element.evaluate((element, words) => {
    const left = (/** @type {string} */ word) => {
      const nodes = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
      while (nodes.nextNode() && !nodes.currentNode.nodeValue?.includes(word));
      const range = new Range();
      range.setStart(nodes.currentNode, nodes.currentNode.nodeValue?.indexOf(word) ?? -1);
      range.setEnd(nodes.currentNode, range.startOffset + word.length);
      return range.getBoundingClientRect().left;
    };
    return { lefts: words.map(left), right: Math.min(element.getBoundingClientRect().right, innerWidth) };
  }, words);
  assert.deepEqual(
    [...lefts, right],
    [...lefts, right].toSorted((one, other) => one - other),
    words.join(' | '),
  );
}

test('only characters that could deceive are marked', () =>
  withPage({ window: { viewport: { width: 1280, height: 1600 } } }, async ({ page, picture }) => {
    const texts = [...HARMLESS, ...DECEPTIVE.map(([text]) => String(text))];
    const shown = [...HARMLESS, ...DECEPTIVE.map(([, shown]) => shown)];
    assert.deepEqual(await (await showMessages(page, texts)).allTextContents(), shown);
    await picture('text-rows');
    assert.equal(await (await showPayload(page, texts.join('\r\n'), 'text')).textContent(), shown.join('\r\n'));
    await picture('text-payload');
    assert.equal(await page.locator('main img, main script').count(), 0);
  }));

for (const width of [1280, 360]) {
  test(`a Hebrew sentence starts at the right at ${width} px`, () =>
    withPage({ window: { viewport: { width, height: 800 } } }, async ({ page, picture }) => {
      const words = ['יוסי', 'PayPal', 'דנה'];
      const json = JSON.stringify({ note: `${PAYMENT} היום בבוקר`, names: ['אבי', 'גיל'] });
      const rows = await showMessages(page, [
        `${PAYMENT} ${'מאוד '.repeat(30)}`,
        json,
        '\u2068דנה\u2069, 100, \u2068גיל\u2069',
        ...HARMLESS,
      ]);
      await assertFromLeft(rows.nth(0), words);
      await assertFromLeft(rows.nth(1), ['note', 'PayPal', 'דנה']);
      await assertFromLeft(rows.nth(2), ['דנה', '100', 'גיל']);
      await picture(`text-rows-${width}`);
      await assertFromLeft(await showPayload(page, `Received:\n${PAYMENT}`, 'text'), words);
      const listing = await showPayload(page, json, 'json');
      await assertFromLeft(listing, ['note', 'PayPal', 'דנה']);
      await picture(`text-json-${width}`);
      if (width === 360) return;
      await page.getByRole('button', { name: 'Raw' }).click();
      await assertFromLeft(listing.filter({ hasText: '{"note"' }), ['note', ...words, 'אבי', 'גיל']);
    }));
}

test('every view marks names and keeps their spelling', () =>
  withPage({}, async ({ page }) => {
    await page.route('**/api/**', async route => {
      const text = await (await route.fetch()).text();
      const body = text.replace(/MSP|example|crate|coldchain|pears|Asset/g, 'a\u200bz می\u200cشود');
      await route.fulfill({ body });
    });
    for (const [path, content] of Object.entries({
      '/': 'Block 4,711',
      '/blocks/4705': 'Config changes',
      '/blocks/4710/envelopes/0': 'Endorsed by',
      '/search?text=pears&from=4000': 'Finished',
      '/config': 'timeout 2s',
      '/cluster': 'Block size',
    })) {
      await page.goto(path);
      await page.getByText(content).first().waitFor();
      const text = String(await page.locator('body').textContent());
      assert.match(text, /aU\+200Bz می\u200cشود/, path);
      assert.doesNotMatch(text, /\u200b|U\+200C/, path);
    }
  }));

/**
 * Returns the characters in the visible part of an element, in the order of the text and from left to right.
 * @param {import('playwright-core').Locator} element
 */
const visibleText = element =>
  element.evaluate(element => {
    const frame = element.getBoundingClientRect();
    const shown = [];
    for (const nodes = document.createTreeWalker(element, NodeFilter.SHOW_TEXT); nodes.nextNode();) {
      for (const { 0: char, index } of String(nodes.currentNode.nodeValue).matchAll(/\S/g)) {
        const range = new Range();
        range.setStart(nodes.currentNode, index);
        range.setEnd(nodes.currentNode, index + 1);
        const { left, right, top, bottom } = range.getBoundingClientRect();
        const isInside = left > frame.left - 1 && right < frame.right + 1 && (top + bottom) / 2 < frame.bottom;
        if (isInside) shown.push({ char, left });
      }
    }
    const text = (/** @type {{ char: string }[]} */ chars) => chars.map(({ char }) => char).join('');
    return { logical: text(shown), fromLeft: text(shown.toSorted((one, other) => one.left - other.left)) };
  });

test('text that is not JSON has the order that the browser gives it', () =>
  withPage({}, async ({ page, picture }) => {
    const texts = [
      'הזמנה "4711": שולמה במלואה על ידי דנה.',
      'تم رفض الطلب "A17": الرصيد غير كاف.',
      'התשלום נכשל עם השגיאה {"code":51} ויש לנסות שוב מחר.',
      '["דנה", "משה"] שילמו היום',
    ];
    const expected = [];
    for (const text of texts) {
      await page.evaluate(textContent => {
        document.body.replaceChildren(Object.assign(document.createElement('pre'), { dir: 'auto', textContent }));
      }, text);
      expected.push(await visibleText(page.locator('pre')));
      assert.deepEqual(await visibleText(await showPayload(page, text, 'text')), expected.at(-1));
    }
    const rows = await showMessages(page, texts);
    assert.deepEqual(await Promise.all((await rows.all()).map(visibleText)), expected);
    await picture('text-sentences');
  }));

test('all JSON keeps the order of its items', () =>
  withPage({}, async ({ page, picture }) => {
    const names = ['דנה', 'משה', '100'];
    const texts = [
      ...[true, null, -1, '\\', {}].map(first => JSON.stringify([first, 'דנה', 'משה', 100])),
      JSON.stringify({ nested: JSON.stringify(['דנה', 'משה', 100]) }),
    ];
    for (const row of await (await showMessages(page, texts)).all()) await assertFromLeft(row, names);
    await picture('text-json-rows');
    await assertFromLeft(await showMessages(page, ['[true,"דנה","משה",100,…'], true), names);
    const listing = await showPayload(page, JSON.stringify([true, 'דנה', 'משה', 100, 'x '.repeat(9000)]), 'json');
    await page.getByRole('button', { name: 'Raw' }).click();
    await assertFromLeft(listing.filter({ hasText: '[true,' }), names);
  }));

test('a row ends after a whole word at every width', () =>
  withPage({}, async ({ page, picture }) => {
    const rows = [
      ['{"note": "', '1500 ', ...Array(20).fill(['שקלים ', 'הועברו ']).flat(), '"}'],
      ['Note: ', ...Array(20).fill(['לא ', 'לשלם ']).flat()],
      Array(20).fill(['לשלם ', '1500 ']).flat(),
      Array(20).fill(['pay ', '1,500.25 ']).flat(),
      ['{', ...Array(20).fill(['"amount":', '1500000,']).flat(), '"end":0}'],
    ];
    const lines = await showMessages(
      page,
      rows.map(words => words.join('')),
    );
    for (const width of [320, 390, 555, 900, 1280]) {
      await page.setViewportSize({ width, height: 800 });
      await picture(`text-cut-${width}`);
      for (const [index, words] of rows.entries()) {
        const starts = words.map((_, count) => words.slice(0, count).join('').replaceAll(' ', ''));
        const { logical } = await visibleText(lines.nth(index));
        assert.ok(starts.indexOf(logical) > 1, `${logical} at ${width} px`);
      }
    }
    // The browser's own ellipsis would cover characters that still have a position.
    const hasEllipsis = (/** @type {Element[]} */ all) =>
      all
        .map(one => getComputedStyle(one))
        .some(style => style.textOverflow !== 'clip' || style.webkitLineClamp !== 'none');
    assert.equal(await page.locator('.rows *').evaluateAll(hasEllipsis), false);
  }));

test('a payload of invisible characters shows all of them in few elements', () =>
  withPage({}, async ({ page }) => {
    for (const value of ['\u200b'.repeat(60_000), 'a\u200b'.repeat(60_000), Array(30_000).fill('\u200b')]) {
      const listing = await showPayload(page, JSON.stringify({ value }), 'json');
      assert.equal((await listing.textContent())?.split('U+200B').length, Array.isArray(value) ? 30_001 : 60_001);
      assert.ok((await listing.evaluate(pre => pre.querySelectorAll('*').length)) < 1000);
    }
  }));

test('JSON with many right-to-left strings is divided into small blocks', () =>
  withPage({}, async ({ page }) => {
    const names = Array(10_000).fill('דנה');
    const listing = await showPayload(page, JSON.stringify(names), 'json');
    assert.equal(await listing.textContent(), JSON.stringify(names, null, 2));
    const sizes = await listing.evaluate(pre => Array.from(pre.children, block => block.childElementCount));
    assert.ok(Math.max(...sizes) < 1000);
  }));

test('a long string of mixed directions is shown page by page', () =>
  withPage({}, async ({ page }) => {
    await showPayload(page, JSON.stringify(['א a '.repeat(50_000)]), 'json');
    await page.getByText('Bytes 0 to 16,383').waitFor();
  }));
