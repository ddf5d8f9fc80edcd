import { render } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { LocationProvider, Route, Router, useLocation } from 'preact-iso';
import { ask, Problem } from './api';
import { BlockPage } from './block';
import { Blocks } from './blocks';
import { ClusterPage } from './cluster';
import { ConfigPage } from './config';
import { EnvelopePage } from './envelope';
import { count } from './format';
import { type Live, useLive } from './live';
import { Trouble } from './parts';
import './style.css';

/** The index is always some blocks behind the newest one. */
const INDEX_LAG_USUAL = 100;

/** Links below `/api` are downloads. */
const VIEW_ADDRESS = /^\/(?!api\/)/;

const VIEWS = { '/': 'Blocks', '/config': 'Config', '/cluster': 'Cluster' };

function App() {
  const live = useLive();
  return (
    <LocationProvider scope={VIEW_ADDRESS}>
      <Header channel={live.overview?.channel} />
      <main>
        {live.problem && <Trouble problem={live.problem} />}
        <Router>
          <Route path="/" component={Blocks} live={live} />
          <Route path="/blocks/:number" component={BlockPage} live={live} />
          <Route path="/blocks/:number/envelopes/:index" component={EnvelopePage} />
          <Route path="/config" component={ConfigPage} />
          <Route path="/cluster" component={ClusterPage} />
          <Route default component={NotFound} />
        </Router>
      </main>
      <Status live={live} />
    </LocationProvider>
  );
}

function Header({ channel }: { channel: string | undefined }) {
  const { path } = useLocation();
  const view = path.startsWith('/blocks') ? '/' : path;
  useEffect(() => {
    document.title = [path.slice(1).replaceAll('/', ' '), channel, 'Ordain console'].filter(Boolean).join(' · ');
  }, [path, channel]);
  return (
    <header class="bar">
      <a class="channel" href="/">
        <img src="/icon.svg" alt="Ordain console" />
        {channel}
      </a>
      <nav aria-label="Views">
        {Object.entries(VIEWS).map(([address, name]) => (
          <a key={address} href={address} aria-current={view === address ? 'page' : undefined}>
            {name}
          </a>
        ))}
      </nav>
      <Find />
    </header>
  );
}

function Find() {
  const { route } = useLocation();
  const [problem, setProblem] = useState<Problem>();
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    const focus = (event: KeyboardEvent) => {
      if (event.key !== '/' || event.target instanceof HTMLInputElement) return;
      event.preventDefault();
      input.current?.select();
    };
    addEventListener('keydown', focus);
    return () => removeEventListener('keydown', focus);
  }, []);
  const find = async (event: SubmitEvent) => {
    event.preventDefault();
    // Block numbers are shown, and so copied, with commas.
    const text = input.current?.value.replace(/[\s,]/g, '');
    if (!text) return;
    try {
      const { block, envelope } = await ask<{ block: number; envelope: number | null }>(
        `/api/find?${new URLSearchParams({ text })}`,
      );
      setProblem(undefined);
      input.current?.blur();
      route(`/blocks/${block}${envelope === null ? '' : `/envelopes/${envelope}`}`);
    } catch (problem) {
      setProblem(problem as Problem);
    }
  };
  return (
    <search>
      <form onSubmit={find}>
        <input
          ref={input}
          type="search"
          aria-label="Find a block or transaction"
          placeholder="Find a block, hash or transaction id"
          onInput={() => setProblem(undefined)}
          onBlur={() => setProblem(undefined)}
        />
      </form>
      {problem && <Trouble problem={problem} />}
    </search>
  );
}

/** Where the page has its facts from. */
function Status({ live: { overview, height, connected } }: { live: Live }) {
  if (!overview) return null;
  const { index, source, nodes, program, identity, stale } = overview;
  const indexed = index.to - index.from;
  const isBehind = index.height - indexed > INDEX_LAG_USUAL;
  return (
    <footer class="bar">
      <span class={connected ? 'good' : 'bad'} role="status">
        ● {connected ? 'live' : 'no connection'}
      </span>
      <span>{count(height)} blocks</span>
      {stale && <span class="warn">This node does not order at the moment: newer blocks may exist.</span>}
      <span class="source">
        from {source} {nodes.join(', ')}
        {program && `, ${program}`}
      </span>
      <span class="source">as {identity}</span>
      {(isBehind || index.problem) && (
        <span title="Others are not found by hash, transaction id or filter yet.">
          <progress aria-label="Index" value={indexed} max={index.height} /> {count(indexed)} blocks are indexed.{' '}
          {index.problem}
        </span>
      )}
    </footer>
  );
}

const NotFound = () => (
  <Trouble problem={new Problem('There is no such page.', 'Blocks, Config and Cluster are above.')} />
);

render(<App />, document.body);
