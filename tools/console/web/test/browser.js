import assert from 'node:assert/strict';
import { accessSync, mkdirSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import axe from 'axe-core';
import { chromium } from 'playwright-core';

const PICTURES = process.env.PICTURES ?? new URL('../../../../target/console', import.meta.url).pathname;

/** Keeps Chromium from contacting its vendor's services, which a closed network cannot reach. */
const ARGS = ['--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'];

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

export async function startBrowser() {
  mkdirSync(PICTURES, { recursive: true });
  return chromium.launch({ executablePath: onPath('chromium'), args: ARGS });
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
  page.on('pageerror', error => errors.push(String(error)));
  page.on('console', message => {
    // The page itself displays API errors.
    const isRefusal = /\/api\/|token=old/.test(message.location().url);
    if (message.type() === 'error' && !isRefusal) errors.push(`${message.text()} (${message.location().url})`);
  });
  return {
    page,
    /** @param {string} name */
    picture: name => page.screenshot({ path: join(PICTURES, `${name}.png`) }),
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
