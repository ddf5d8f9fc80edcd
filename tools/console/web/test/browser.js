import assert from 'node:assert/strict';
import { accessSync, mkdirSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import axe from 'axe-core';
import { chromium } from 'playwright-core';
// Later releases send `emulation.setMediaFeaturesOverride`, which Firefox ESR 153 does not have.
import { firefox } from 'playwright-for-firefox-esr';

/** The browser's command: `chromium` or `firefox-esr`. */
const BROWSER = process.env.CONSOLE_BROWSER ?? 'chromium';

const RESULTS = process.env.PICTURES ?? new URL('../../../../target/console', import.meta.url).pathname;
const PICTURES = join(RESULTS, BROWSER);

/** Keeps Chromium from contacting its vendor's services, which a closed network cannot reach. */
const ARGS = ['--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'];

/** The hash of an empty style that Playwright inserts for a screenshot in Firefox, and that the page's policy blocks. */
const SCREENSHOT_STYLE = 'sha256-YjaKGiklmzC6wjXA513HAMmzus8VE61XCOT+SmwNZWA=';

/** @param {string} program */
function onPath(program) {
  const candidates = (process.env.PATH ?? '').split(delimiter).map(folder => join(folder, program));
  const found = candidates.find(path => {
    try {
      accessSync(path);
      return true;
    } catch {
      return false;
    }
  });
  return found ?? assert.fail(`${program} is not on PATH`);
}

/** @returns {Promise<import('playwright-core').Browser>} */
export async function startBrowser() {
  mkdirSync(PICTURES, { recursive: true });
  const executablePath = onPath(BROWSER);
  if (BROWSER === 'chromium') return chromium.launch({ executablePath, args: ARGS });
  // This channel drives an unpatched Firefox through WebDriver BiDi.
  return /** @type {any} */ (firefox.launch({ executablePath, channel: 'moz-firefox' }));
}

/**
 * Opens the console. `done` fails if the browser reported an error, such as a Content-Security-Policy violation.
 * @param {import('playwright-core').Browser} browser
 * @param {import('playwright-core').BrowserContextOptions} [options]
 */
export async function openWindow(browser, options) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, locale: 'en-GB', ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(20_000);
  /** @type {string[]} */
  const errors = [];
  page.on('pageerror', error => String(error).includes(SCREENSHOT_STYLE) || errors.push(String(error)));
  page.on('console', message => {
    // The page itself displays API errors.
    const isRefusal = /\/api\/|token=old/.test(message.location().url);
    if (message.type() === 'error' && !isRefusal) errors.push(`${message.text()} (${message.location().url})`);
  });
  return {
    page,
    /** Hiding the caret needs an inline style, which the page's policy forbids. @param {string} name */
    picture: name => page.screenshot({ path: join(PICTURES, `${name}.png`), caret: 'initial' }),
    async assertAccessible() {
      await page.evaluate(axe.source);
      const { violations } = await page.evaluate(() => /** @type {any} */ (globalThis).axe.run());
      const told = violations.map((/** @type {import('axe-core').Result} */ { help, nodes }) => ({
        help,
        where: nodes.slice(0, 3).map(node => node.html),
      }));
      assert.deepEqual(told, []);
    },
    async done() {
      await page.unrouteAll({ behavior: 'ignoreErrors' });
      await context.close();
      assert.deepEqual(errors, []);
    },
  };
}
