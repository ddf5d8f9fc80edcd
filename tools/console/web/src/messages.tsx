import { useEffect, useReducer, useRef, useState } from 'preact/hooks';
import { useLocation } from 'preact-iso';
import { type MessagePage, type Problem, request } from './api';
import { EnvelopeRow } from './envelope';
import { count, counted } from './format';
import type { Live } from './live';
import { Alert, Loading, Time } from './parts';
import { apiUrl, viewUrl } from './urls';

/** Minimum time between two requests, so that a busy channel stays readable. */
const REFRESH_MS = 1000;

/** Lists the newest envelopes, or those up to `?block=` and `&envelope=`. */
export function Messages({ live }: { live: Live }) {
  const { query, url } = useLocation();
  return <Page key={url} height={live.height} start={query.block ? position(query) : null} />;
}

const position = ({ block, envelope }: { block?: number | string; envelope?: number | string }) =>
  `block=${Number(block)}${envelope === undefined ? '' : `&envelope=${Number(envelope)}`}`;

function Page({ height, start }: { height: number; start: string | null }) {
  const [pausedAt, setPausedAt] = useState<number | null>(null);
  const newest = (pausedAt ?? height) - 1;
  const { page, problem } = usePage(start ?? (newest < 0 ? null : position({ block: newest })));
  const list = useRef<HTMLUListElement>(null);
  const pause = () => setPausedAt(before => before ?? (page?.items[0]?.block ?? newest) + 1);
  const resume = () => {
    list.current?.scrollTo(0, 0);
    setPausedAt(null);
  };
  const newer = height - 1 - newest;
  return (
    <section class="page list fill">
      <header class="title">
        <h1>Messages</h1>
        <nav aria-label="Message navigation">
          {start ? (
            <a href={viewUrl('/')}>Newest</a>
          ) : (
            <button type="button" onClick={pausedAt === null ? pause : resume}>
              {pausedAt === null ? 'Pause' : 'Resume'}
              {newer > 0 && ` (${counted(newer, 'newer block')})`}
            </button>
          )}
          {page?.next && <a href={viewUrl(`/?${position(page.next)}`)}>Older</a>}
        </nav>
      </header>
      <small class="clock">Newest first, in ledger order. Each time comes from the sender's clock.</small>
      {problem ? <Alert problem={problem} /> : !page && <Loading />}
      <ul
        ref={list}
        class="rows messages plain"
        aria-label="Messages"
        onScroll={event => event.currentTarget.scrollTop > 0 && pause()}
      >
        {page?.items.map(message => (
          <li key={`${message.block} ${message.index}`}>
            <a href={viewUrl(`/blocks/${message.block}`)}>
              <b>Block {count(message.block)}</b>
              <Time utc={message.time} />
            </a>
            <EnvelopeRow block={message.block} index={message.index} envelope={message} />
          </li>
        ))}
      </ul>
    </section>
  );
}

/** Keeps the previous page until the one at `start` has loaded, and retries after errors. */
function usePage(start: string | null) {
  const [loaded, setLoaded] = useState<{ start?: string; page?: MessagePage; problem?: Problem }>({});
  const [attempts, attemptEnded] = useReducer((before: number) => before + 1, 0);
  const isBusy = useRef(false);
  const attempt = async (start: string) => {
    isBusy.current = true;
    await request<MessagePage>(apiUrl(`/messages?${start}`)).then(
      page => setLoaded({ start, page }),
      problem => setLoaded(({ page }) => ({ page, problem })),
    );
    await new Promise(resolve => setTimeout(resolve, REFRESH_MS));
    isBusy.current = false;
    attemptEnded(0);
  };
  useEffect(() => {
    if (start && start !== loaded.start && !isBusy.current) attempt(start);
  }, [start, attempts]);
  return loaded;
}
