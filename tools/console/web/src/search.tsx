import { useEffect, useReducer, useState } from 'preact/hooks';
import { useLocation } from 'preact-iso';
import { type Problem, request, type SearchResults } from './api';
import { EnvelopeRow } from './envelope';
import { count, counted } from './format';
import type { Live } from './live';
import { Alert } from './parts';
import { apiUrl, viewUrl } from './urls';

/** The search pauses after this many new results. */
const RESULTS_PER_RUN = 200;

export function SearchPage({ live }: { live: Live }) {
  const { query, route, url } = useLocation();
  const [submissions, submitted] = useReducer((before: number) => before + 1, 0);
  const oldest = live.overview?.index.from ?? 0;
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    const block = (name: string) => String(form.get(name)).replace(/[\s,]/g, '');
    const fields = { text: String(form.get('text')), from: block('from') || String(oldest), to: block('to') };
    route(viewUrl(`/search?${new URLSearchParams(Object.entries(fields).filter(([, value]) => value))}`));
    submitted(0);
  };
  const range = { inputMode: 'numeric', pattern: '[0-9, ]*', title: 'A block number' } as const;
  return (
    <section class="page">
      <header class="title">
        <h1>Search payloads</h1>
        <span class="quiet">Ignores case and JSON escapes. Use the prefix 0x to search for bytes.</span>
      </header>
      <form key={url} class="search-form" onSubmit={submit}>
        <label>
          Text
          <input name="text" required defaultValue={query.text} />
        </label>
        <label>
          From block
          <input name="from" placeholder={count(oldest)} defaultValue={query.from} {...range} />
        </label>
        <label>
          To block
          <input name="to" placeholder="newest" defaultValue={query.to} {...range} />
        </label>
        <button type="submit">Search</button>
      </form>
      {query.text && (
        <Results
          key={`${url} ${submissions}`}
          text={query.text}
          from={Number(query.from) || 0}
          to={query.to ? Number(query.to) : live.height - 1}
        />
      )}
    </section>
  );
}

function Results({ text, from, to }: { text: string; from: number; to: number }) {
  const [results, setResults] = useState<SearchResults>({ hits: [], next: { from, envelope: 0 }, to, missing: 0 });
  // The search runs while it has fewer results than this. 0 cancels it.
  const [limit, setLimit] = useState(RESULTS_PER_RUN);
  const [problem, setProblem] = useState<Problem>();
  const { hits, next, missing } = results;
  const isRunning = next !== null && hits.length < limit && !problem;
  useEffect(() => {
    if (!isRunning) return;
    const stop = new AbortController();
    const range = `from=${next.from}&envelope=${next.envelope}&to=${results.to}`;
    request<SearchResults>(apiUrl(`/search?${new URLSearchParams({ text })}&${range}`), { signal: stop.signal }).then(
      page => setResults({ ...page, hits: [...hits, ...page.hits], missing: missing + page.missing }),
      problem => stop.signal.aborted || setProblem(problem),
    );
    return () => stop.abort();
  }, [isRunning, next]);
  const resume = () => {
    setProblem(undefined);
    setLimit(hits.length + RESULTS_PER_RUN);
  };
  const total = Math.max(0, results.to + 1 - from);
  const searched = next ? next.from - from : total;
  return (
    <>
      <div class="toolbar">
        <progress aria-label="Search progress" value={searched} max={total} />
        <span role="status">
          {next === null ? 'Finished' : isRunning ? 'Searching' : 'Stopped'}: {counted(hits.length, 'result')} in{' '}
          {count(searched)} of {counted(total, 'block')}.
          {missing > 0 && <span class="warn"> Skipped {counted(missing, 'unavailable block')}.</span>}
        </span>
        {next && (
          <button type="button" onClick={isRunning ? () => setLimit(0) : resume}>
            {isRunning ? 'Cancel' : 'Continue'}
          </button>
        )}
      </div>
      {problem && <Alert problem={problem} />}
      {hits.length > 0 && (
        <ul class="rows results plain" aria-label="Results">
          {hits.map(hit => (
            <li key={`${hit.block} ${hit.index}`}>
              <EnvelopeRow block={hit.block} index={hit.index} envelope={hit} excerpt={hit.excerpt} />
            </li>
          ))}
        </ul>
      )}
    </>
  );
}
