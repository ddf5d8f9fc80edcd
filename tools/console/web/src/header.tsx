import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useLocation } from 'preact-iso';
import { type Problem, request, useResponse } from './api';
import { Alert } from './parts';
import { apiUrl, CHANNEL_LIST, channelUrl, ICON, viewUrl } from './urls';

const VIEWS = { '/': 'Messages', '/blocks': 'Blocks', '/search': 'Search', '/config': 'Config', '/cluster': 'Cluster' };

export function Header({ channel, oldest }: { channel: string | undefined; oldest: number }) {
  const path = useLocation().path.slice(viewUrl('').length) || '/';
  const view = path.startsWith('/blocks') ? '/blocks' : path;
  useEffect(() => {
    document.title = [path.slice(1).replaceAll('/', ' '), channel, 'Ordain console'].filter(Boolean).join(' · ');
  }, [path, channel]);
  return (
    <header class="bar">
      <ChannelSwitcher current={channel} />
      <nav aria-label="Views">
        {Object.entries(VIEWS).map(([address, name]) => (
          <a key={address} href={viewUrl(address)} aria-current={view === address ? 'page' : undefined}>
            {name}
          </a>
        ))}
      </nav>
      <Find oldest={oldest} />
    </header>
  );
}

/** Switching loads the page again, so no state of one channel is shown for another. */
function ChannelSwitcher({ current }: { current: string | undefined }) {
  const [isOpen, setOpen] = useState(false);
  const { value: list } = useResponse<{ channels: string[] }>(isOpen ? CHANNEL_LIST : null);
  const menu = useRef<HTMLDetailsElement>(null);
  useLayoutEffect(() => {
    const dismiss = (event: Event) => {
      const isOutside = !menu.current?.contains(event.target as Node);
      if (event instanceof KeyboardEvent ? event.key === 'Escape' : isOutside) menu.current?.removeAttribute('open');
    };
    const listening = new AbortController();
    for (const type of ['keydown', 'pointerdown']) addEventListener(type, dismiss, { signal: listening.signal });
    return () => listening.abort();
  }, []);
  const openByName = (event: SubmitEvent) => {
    event.preventDefault();
    const name = String(new FormData(event.target as HTMLFormElement).get('channel')).trim();
    if (name) location.assign(channelUrl(name));
  };
  return (
    <details ref={menu} class="switcher" onToggle={event => setOpen(event.currentTarget.open)}>
      <summary title="Switch channel">
        <img src={ICON} alt="Channel" />
        <span>{current ?? 'Channels'}</span>
      </summary>
      <div>
        <ul class="plain" aria-label="Channels">
          {list?.channels.map(name => (
            <li key={name}>
              {/* The router ignores links with a target. */}
              <a href={channelUrl(name)} target="_top" aria-current={name === current ? 'true' : undefined}>
                {name}
              </a>
            </li>
          ))}
        </ul>
        <form onSubmit={openByName}>
          <input name="channel" aria-label="Open a channel by name" placeholder="Open by name" autocapitalize="off" />
        </form>
      </div>
    </details>
  );
}

function Find({ oldest }: { oldest: number }) {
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
  // Text such as "cafe" or an order number looks like an ID.
  const isNotFound = problem?.status === 404;
  const find = async (event: SubmitEvent) => {
    event.preventDefault();
    // Block numbers are displayed with commas, so pasted ones may contain them.
    const typed = input.current?.value.trim() ?? '';
    const text = typed.replace(/[\s,]/g, '');
    if (!text) return;
    const searchMessages = () => {
      setProblem(undefined);
      route(viewUrl(`/search?${new URLSearchParams({ text: typed, from: String(oldest) })}`));
    };
    if (isNotFound) return searchMessages();
    try {
      const { block, envelope } = await request<{ block: number; envelope: number | null }>(
        apiUrl(`/find?${new URLSearchParams({ text })}`),
      );
      setProblem(undefined);
      input.current?.blur();
      route(viewUrl(`/blocks/${block}${envelope === null ? '' : `/envelopes/${envelope}`}`));
    } catch (problem) {
      // Status 400: the text is neither a number nor an ID.
      if ((problem as Problem).status === 400) searchMessages();
      else setProblem(problem as Problem);
    }
  };
  return (
    <search>
      <form onSubmit={find}>
        <input
          ref={input}
          type="search"
          dir="auto"
          aria-label="Find a block or transaction"
          placeholder="Block number, hash, transaction ID or text"
          onInput={() => setProblem(undefined)}
          onBlur={() => setProblem(undefined)}
        />
      </form>
      {problem && (
        <Alert problem={problem}>{isNotFound && <p>Press Enter again to search the messages for this text.</p>}</Alert>
      )}
    </search>
  );
}
