// A mock of the console's API that serves data.js, for tests and development: `npm run mock`, then `npx vite`.
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import * as data from './data.js';

/** @type {Record<string, string>} */
const CONTENT_TYPES = { html: 'text/html', js: 'text/javascript', css: 'text/css', svg: 'image/svg+xml' };

/** Blocks that one search request covers. */
const SEARCH_STEP = 1000;

const OUTAGE = { error: 'cannot fetch blocks from any node', next: 'check that a node is running' };

/** A channel with `height` blocks, read from a peer or an orderer, and served below `prefix`. `add` orders a block, and `isDown` stops all nodes. */
export async function startMock({ height = 4712, peer = false, port = 0, indexed = 3000, prefix = '' } = {}) {
  /** @type {import('../src/api').BlockSummary | null} */
  let newest = null;
  /** @type {{ isDown: boolean, quorum: import('../src/api').LiveState['quorum'] }} */
  const nodes = { isDown: false, quorum: 'present' };
  const index = () => ({ from: height - indexed, to: height, height, problem: null });

  /** @type {import('../src/api').Overview} */
  const overview = {
    channel: 'coldchain',
    source: peer ? 'peer' : 'orderer',
    nodes: [peer ? 'peer0.grower.example.com:7051' : 'orderer1.example.com:7050'],
    program: peer ? 'Fabric' : 'Ordain 0.1.0',
    height,
    identity: 'GrowerMSP',
    index: index(),
    stale: false,
  };

  /** @param {URLSearchParams} query */
  const blocks = query => {
    const before = Math.min(Number(query.get('before') ?? height), height);
    const count = Math.min(Number(query.get('count') ?? 50), before);
    const numbers = Array.from({ length: count }, (_, index) => before - 1 - index);
    const asked = ['organization', 'type', 'chaincode'].some(name => query.has(name));
    const found = numbers.map(data.summary).filter(block => !asked || block.types[query.get('type') ?? 'transaction']);
    return { blocks: found, next: before - count || null, searched: count };
  };

  /** Lists the first envelope of each block. @param {number} newest @returns {import('../src/api').MessagePage} */
  const messages = newest => ({
    items: Array.from({ length: 50 }, (_, age) => ({ ...data.item(newest - age, 0, peer), block: newest - age })),
    next: { block: newest - 50, envelope: 0 },
    missing: null,
    previous: newest + 1 < height ? { block: Math.min(newest + 50, height - 1) } : null,
  });

  /** @param {string} text */
  const find = text => {
    if (Number(text) < height) return { block: Number(text), envelope: null };
    for (let block = height - 1; block >= height - 50; block--) {
      if (data.summary(block).hash === text) return { block, envelope: null };
      if (data.sha256(`transaction ${block} 0`).startsWith(text)) return { block, envelope: 0 };
    }
    return undefined;
  };

  /** Matches the first envelope of each step. @param {URLSearchParams} query @returns {import('../src/api').SearchResults} */
  const search = query => {
    const [from, to] = [Number(query.get('from')), Math.min(Number(query.get('to') ?? height), height - 1)];
    const hit = { ...data.item(from, 0, peer), block: from, excerpt: `…ripe ${query.get('text')}` };
    return {
      hits: [hit],
      next: from + SEARCH_STEP > to ? null : { from: from + SEARCH_STEP, envelope: 0 },
      to,
      missing: 0,
    };
  };

  /** @param {string[]} path @param {URLSearchParams} query */
  const answer = ([view, number, part, item, detail], query) => {
    const block = Number(number);
    if (view === 'overview')
      return { ...overview, channel: query.get('channel') ?? overview.channel, height, index: index() };
    if (view === 'live')
      return { newest, index: index(), resets: 0, quorum: nodes.quorum, problem: nodes.isDown ? OUTAGE : null };
    if (view === 'channels') return { channels: ['coldchain', 'invoices.eu'] };
    if (view === 'messages') return messages(Number(query.get('block') ?? height - 1));
    if (view === 'search') return search(query);
    if (view === 'activity') return { blocks: blocks(new URLSearchParams('count=200')).blocks.reverse() };
    if (view === 'find') return find(query.get('text') ?? '');
    if (view === 'cluster') return data.cluster;
    if (view === 'config' && number === 'explain') return data.explanation;
    if (view === 'config') return number ? { changes: data.changes, next: null } : data.config;
    if (view !== 'blocks') return undefined;
    if (!number) return blocks(query);
    if (!(block < height)) return undefined;
    if (detail === 'match') return { offset: 0 };
    if (item) return data.envelope(block, Number(item), peer);
    if (part) return { items: data.items(block, Number(query.get('from')), peer), more: true };
    return data.block(block, peer);
  };

  const server = createServer(async (request, response) => {
    if (!request.url?.startsWith(`${prefix}/`)) return void response.writeHead(404).end();
    const { pathname, searchParams } = new URL(request.url.slice(prefix.length), 'http://mock');
    response.setHeader('Content-Security-Policy', "default-src 'self'");
    if (nodes.isDown && /^\/api\/(?!live)/.test(pathname)) {
      response.writeHead(503).end(JSON.stringify(OUTAGE));
    } else if (/\/(bytes|payload)$/.test(pathname)) {
      response.setHeader('Content-Disposition', 'attachment');
      response.end(data.payload(Number(pathname.split('/')[3])));
    } else if (pathname === '/api/find' && !/^[\da-f]+$/.test(searchParams.get('text') ?? '')) {
      response.writeHead(400).end(JSON.stringify({ error: 'neither a block number nor an id' }));
    } else if (pathname.startsWith('/api/')) {
      const found = answer(pathname.split('/').slice(2), searchParams);
      response.writeHead(found ? 200 : 404, { 'Content-Type': 'application/json' });
      response.end(
        JSON.stringify(found ?? { error: 'It was not found.', next: 'The newest 3,000 blocks are indexed.' }),
      );
    } else {
      const file = /^\/\w+\.\w+$/.test(pathname) ? pathname.slice(1) : 'index.html';
      const type = CONTENT_TYPES[file.split('.').pop() ?? ''];
      response.setHeader('Content-Type', type ?? '');
      const content = await readFile(new URL(`../dist/${file}`, import.meta.url), 'utf8');
      // Relative, as the console writes it when no proxy names a prefix.
      const root = `./${'../'.repeat(pathname.split('/').length - 2)}`;
      response.end(file === 'index.html' ? content.replaceAll('="./', `="${root}`) : content);
    }
  });
  await new Promise(resolve => server.listen(port, '127.0.0.1', () => resolve(undefined)));

  return {
    url: `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}${prefix}/`,
    nodes,
    add() {
      height += 1;
      newest = data.summary(height - 1);
    },
    close() {
      server.closeAllConnections();
      server.close();
    },
  };
}

if (process.argv[1] === import.meta.filename) {
  const mock = await startMock({ port: 8099 });
  setInterval(mock.add, 2000);
  console.log(mock.url);
}
