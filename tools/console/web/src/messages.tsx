import { useContext, useRef } from 'preact/hooks';
import { useLocation } from 'preact-iso';
import { Channel, type MessagePage, type MessageStart, useResponse } from './api';
import { EnvelopeRow } from './envelope';
import { count, counted } from './format';
import { Pending, Step, Time } from './parts';
import { useScrollPosition } from './rows';
import { apiUrl, numberIn, viewUrl } from './urls';
import { useKept } from './visit';

const position = ({ block, envelope }: MessageStart) =>
  `?block=${block}${envelope === undefined ? '' : `&envelope=${envelope}`}`;

/** Lists the newest envelopes, or those up to `?block=` and `&envelope=`. */
export function Messages() {
  const { height } = useContext(Channel);
  const { query } = useLocation();
  const block = numberIn(query.block);
  const start = block === undefined ? '' : position({ block, envelope: numberIn(query.envelope) });
  const [isPaused, setPaused] = useKept<boolean>('paused');
  const { value: page, problem } = useResponse<MessagePage>(apiUrl(`/messages${start}`), {
    isFinal: page => Boolean(start ? page.previous : isPaused),
    keep: true,
  });
  const list = useRef<HTMLUListElement>(null);
  const scrolled = useScrollPosition(() => list.current, page !== undefined);
  const toggle = () => {
    if (isPaused) list.current?.scrollTo(0, 0);
    setPaused(!isPaused);
  };
  const newer = isPaused ? height - 1 - (page?.items[0]?.block ?? height) : 0;
  return (
    <section class="page list fill">
      <header class="title">
        <h1>Messages</h1>
        <nav aria-label="Message navigation">
          {start ? (
            <>
              <a href={viewUrl('/')}>Newest</a>
              <Step url={page?.previous && viewUrl(`/${position(page.previous)}`)}>Newer</Step>
            </>
          ) : (
            <button type="button" onClick={toggle}>
              {isPaused ? 'Resume' : 'Pause'}
              {newer > 0 && ` (${counted(newer, 'newer block')})`}
            </button>
          )}
          <Step key="older" url={page?.next && viewUrl(`/${position(page.next)}`)}>
            Older
          </Step>
        </nav>
      </header>
      <small class="clock">Newest first, in ledger order. Each time comes from the sender's clock.</small>
      <Pending value={page} problem={problem} />
      <ul
        ref={list}
        class="rows messages plain"
        aria-label="Messages"
        onScroll={event => scrolled(event) > 0 && setPaused(true)}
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
      {typeof page?.missing === 'number' && (
        <p class="note warn">
          No node has block {count(page.missing)}, so the list ends here. Pruned blocks need an archive or a backup.
        </p>
      )}
    </section>
  );
}
