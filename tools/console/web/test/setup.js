// Starts one browser for the tests of a file, and a mock console for each test.
import { after, before } from 'node:test';
import { openWindow, startBrowser } from './browser.js';
import { startMock } from './mock.js';

/** @type {import('playwright-core').Browser} */
let browser;
before(async () => {
  browser = await startBrowser();
});
after(() => browser.close());

/**
 * Runs `use` with a browser window on a mock console.
 * @param {{ channel?: Parameters<typeof startMock>[0], window?: import('playwright-core').BrowserContextOptions }} options
 * @param {(window: Awaited<ReturnType<typeof openWindow>>, mock: Awaited<ReturnType<typeof startMock>>) => Promise<void>} use
 */
export async function withPage({ channel, window: options }, use) {
  const mock = await startMock(channel);
  try {
    const window = await openWindow(browser, { baseURL: mock.url, ...options });
    await window.page.goto('./blocks');
    await window.page.getByRole('status').getByText('live').waitFor();
    await use(window, mock);
    await window.done();
  } finally {
    mock.close();
  }
}
