import { useContext, useEffect, useReducer } from 'preact/hooks';
import { useLocation } from 'preact-iso';
import { Channel, FINAL, type Found, type SearchResults, useResponse } from './api';
import { EnvelopeRow } from './envelope';
import { count, counted } from './format';
import { Pending, withCode } from './parts';
import { apiUrl, foundUrl, isDate, lookupUrl, numberIn, viewUrl } from './urls';
import { useKept } from './visit';

/** The search pauses after this many new results. */
const RESULTS_PER_RUN = 200;

export function SearchPage() {
  const live = useContext(Channel);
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
          <input name="text" dir="auto" required defaultValue={query.text} />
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
      {query.text && <Lookup text={query.text} />}
      {query.text && (
        <Results
          key={`${url} ${submissions}`}
          text={query.text}
          from={numberIn(query.from) ?? 0}
          to={numberIn(query.to)}
        />
      )}
    </section>
  );
}

/** The block or transaction that has `text` as its number or ID. It may appear with a later block. */
function Lookup({ text }: { text: string }) {
  const { value: found, problem } = useResponse<Found>(lookupUrl(text), { ...FINAL, keep: true });
  const isOffline = useContext(Channel).problem !== undefined;
  if (found) {
    const envelope = found.envelope === null ? '' : `envelope ${found.envelope} of `;
    return (
      <p class="note">
        {isDate(text) ? 'This date begins with' : 'This text is also the number, or the start of the ID, of'}{' '}
        <a href={foundUrl(found)}>{`${envelope}block ${count(found.block)}`}</a>.
      </p>
    );
  }
  // Status 400: the text is neither a number nor an ID.
  if (!problem || problem.status === 400 || isOffline) return null;
  return (
    <p class="note quiet">
      As a {isDate(text) ? 'date' : 'number or ID'}: {withCode([problem.message, problem.next].join('; '))}
    </p>
  );
}

/** Searches up to block `to`, which may not exist yet. Without it, the search continues with each new block. */
function Results({ text, from, to }: { text: string; from: number; to: number | undefined }) {
  const newest = Math.min(useContext(Channel).height - 1, to ?? Infinity);
  const [results = { hits: [], next: { from, envelope: 0 }, to: newest, missing: 0 }, setResults] =
    useKept<SearchResults>('results');
  // The search runs while it has fewer results than this. 0 cancels it.
  const [limit = RESULTS_PER_RUN, setLimit] = useKept<number>('limit');
  const { hits, missing } = results;
  const start = results.next ?? (results.to < newest ? { from: results.to + 1, envelope: 0 } : null);
  const isRunning = hits.length < limit;
  // New blocks are searched without a change of the status.
  const next = isRunning ? results.next : start;
  const range = start && `from=${start.from}&envelope=${start.envelope}${to === undefined ? '' : `&to=${to}`}`;
  const url = isRunning && range ? apiUrl(`/search?${new URLSearchParams({ text })}&${range}`) : null;
  const { value: page, problem } = useResponse<SearchResults>(url, FINAL);
  useEffect(() => {
    if (page) setResults({ ...page, hits: [...hits, ...page.hits], missing: missing + page.missing });
  }, [page]);
  const resume = () => setLimit(hits.length + RESULTS_PER_RUN);
  const total = Math.max(0, (next ? newest : results.to) + 1 - from);
  const searched = next ? next.from - from : total;
  if (problem?.status === 400) return <Pending problem={problem} />;
  const activity = problem ? 'Retrying' : 'Searching';
  return (
    <>
      <div class="toolbar">
        <progress aria-label="Search progress" value={searched} max={total} />
        <span role="status">
          {next === null ? 'Finished' : isRunning ? activity : 'Stopped'}: {counted(hits.length, 'result')} in{' '}
          {count(searched)} of {counted(total, 'block')}.
          {missing > 0 && <span class="warn"> Skipped {counted(missing, 'unavailable block')}.</span>}
        </span>
        {next && (
          <button type="button" onClick={isRunning ? () => setLimit(0) : resume}>
            {isRunning ? 'Cancel' : 'Continue'}
          </button>
        )}
      </div>
      {problem && <Pending problem={problem} />}
      {hits.length > 0 && (
        <ul class="rows results plain" aria-label="Results">
          {hits.map(hit => (
            <li key={`${hit.block} ${hit.index}`}>
              <EnvelopeRow block={hit.block} index={hit.index} envelope={hit} match={{ text, excerpt: hit.excerpt }} />
            </li>
          ))}
        </ul>
      )}
    </>
  );
}
