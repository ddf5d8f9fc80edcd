import { render } from 'preact';
import { LocationProvider, Route, Router } from 'preact-iso';
import { Channel, type Live, Problem } from './api';
import { BlockPage } from './block';
import { Blocks } from './blocks';
import { ClusterPage } from './cluster';
import { ConfigPage } from './config';
import { EnvelopePage } from './envelope';
import { counted } from './format';
import { Header } from './header';
import { useLive } from './live';
import { Messages } from './messages';
import { Alert } from './parts';
import { SearchPage } from './search';
import { ICON, numberIn, viewUrl } from './urls';
import { keepFocus, restoreFocus } from './visit';
import './text';
import './style.css';

/** The index is always some blocks behind the newest one. */
const INDEX_LAG_USUAL = 100;

const LIVENESS_CLASS = { live: 'good', connected: 'quiet', stalled: 'warn', disconnected: 'bad' };

function App() {
  const live = useLive();
  return (
    <LocationProvider>
      <Channel.Provider value={live}>
        <Header channel={live.overview?.channel} oldest={live.overview?.index.from ?? 0} />
        <main>
          {live.problem && <Alert problem={live.problem} />}
          {(live.overview || live.problem) && live.problem?.status !== 401 && (
            <Router>
              <Route path={viewUrl('/')} component={Messages} />
              <Route path={viewUrl('/blocks')} component={Blocks} />
              <Route path={viewUrl('/blocks/:number')} component={Entry} />
              <Route path={viewUrl('/blocks/:number/envelopes/:index')} component={Entry} />
              <Route path={viewUrl('/search')} component={SearchPage} />
              <Route path={viewUrl('/config')} component={ConfigPage} />
              <Route path={viewUrl('/cluster')} component={ClusterPage} />
              <Route default component={NotFound} />
            </Router>
          )}
        </main>
        <Status live={live} />
      </Channel.Provider>
    </LocationProvider>
  );
}

/** A block, or one of its envelopes. */
function Entry(path: { number: string; index?: string }) {
  const [number, index] = [numberIn(path.number), numberIn(path.index)];
  if (number === undefined || (path.index && index === undefined)) return <NotFound />;
  return index === undefined ? <BlockPage number={number} /> : <EnvelopePage number={number} index={index} />;
}

/** The source of the page's data. */
function Status({ live: { overview, height, liveness } }: { live: Live }) {
  if (!overview) return null;
  const { index, source, nodes, program, identity } = overview;
  const indexed = index.to - index.from;
  const isBehind = index.height - index.to > INDEX_LAG_USUAL;
  return (
    <footer class="bar">
      <span class={LIVENESS_CLASS[liveness]} role="status">
        ● {liveness}
      </span>
      <span>{counted(height, 'block')}</span>
      {liveness === 'stalled' && <span class="warn">This node is not ordering, so newer blocks may exist.</span>}
      <span class="source">
        from {source} {nodes.join(', ')}
        {program && `, ${program}`}
      </span>
      <span class="source">as {identity}</span>
      {liveness !== 'disconnected' && (isBehind || index.problem) && (
        <span title="Lookups by hash, transaction ID or filter cover only indexed blocks.">
          <progress aria-label="Index" value={indexed} max={index.height} /> {counted(indexed, 'block')} indexed.{' '}
          {index.problem}
        </span>
      )}
    </footer>
  );
}

const NotFound = () => <Alert problem={new Problem('Page not found.', 'Choose a view from the navigation bar.')} />;

// The browser would resolve the relative URL of index.html again after each navigation.
document.querySelector('link[rel=icon]')?.setAttribute('href', ICON);

keepFocus();
restoreFocus();
render(<App />, document.body);
