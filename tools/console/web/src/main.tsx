import { render } from 'preact';
import { LocationProvider, Route, Router } from 'preact-iso';
import { Problem } from './api';
import { BlockPage } from './block';
import { Blocks } from './blocks';
import { ClusterPage } from './cluster';
import { ConfigPage } from './config';
import { EnvelopePage } from './envelope';
import { count, counted } from './format';
import { Header } from './header';
import { type Live, useLive } from './live';
import { Messages } from './messages';
import { Alert } from './parts';
import { SearchPage } from './search';
import { ICON, viewUrl } from './urls';
import './style.css';

/** The index is always some blocks behind the newest one. */
const INDEX_LAG_USUAL = 100;

function App() {
  const live = useLive();
  return (
    <LocationProvider>
      <Header channel={live.overview?.channel} oldest={live.overview?.index.from ?? 0} />
      <main>
        {live.problem && <Alert problem={live.problem} />}
        {(live.overview || live.problem) && (
          <Router>
            <Route path={viewUrl('/')} component={Messages} live={live} />
            <Route path={viewUrl('/blocks')} component={Blocks} live={live} />
            <Route path={viewUrl('/blocks/:number')} component={BlockPage} live={live} />
            <Route path={viewUrl('/blocks/:number/envelopes/:index')} component={EnvelopePage} />
            <Route path={viewUrl('/search')} component={SearchPage} live={live} />
            <Route path={viewUrl('/config')} component={ConfigPage} />
            <Route path={viewUrl('/cluster')} component={ClusterPage} />
            <Route default component={NotFound} />
          </Router>
        )}
      </main>
      <Status live={live} />
    </LocationProvider>
  );
}

/** The source of the page's data. */
function Status({ live: { overview, height, connected } }: { live: Live }) {
  if (!overview) return null;
  const { index, source, nodes, program, identity, stale } = overview;
  const indexed = index.to - index.from;
  const isBehind = index.height - index.to > INDEX_LAG_USUAL;
  return (
    <footer class="bar">
      <span class={connected ? 'good' : 'bad'} role="status">
        ● {connected ? 'live' : 'disconnected'}
      </span>
      <span>{counted(height, 'block')}</span>
      {stale && <span class="warn">This node is not ordering, so newer blocks may exist.</span>}
      <span class="source">
        from {source} {nodes.join(', ')}
        {program && `, ${program}`}
      </span>
      <span class="source">as {identity}</span>
      {connected && (isBehind || index.problem) && (
        <span title="Lookups by hash, transaction ID or filter cover only indexed blocks.">
          <progress aria-label="Index" value={indexed} max={index.height} /> {count(indexed)} blocks indexed.{' '}
          {index.problem}
        </span>
      )}
    </footer>
  );
}

const NotFound = () => <Alert problem={new Problem('Page not found.', 'Choose a view from the navigation bar.')} />;

// The browser would resolve the relative URL of index.html again after each navigation.
document.querySelector('link[rel=icon]')?.setAttribute('href', ICON);

render(<App />, document.body);
