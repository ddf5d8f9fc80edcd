import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useLocation } from 'preact-iso';
import { type Found, request, useResponse } from './api';
import { SHORT_ID_DIGITS } from './envelope';
import { CHANNEL_LIST, channelUrl, foundUrl, ICON, isDate, lookupUrl, searchUrl, viewUrl } from './urls';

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

/** Returns the URL of the block or envelope that `typed` clearly names. The Search page explains all other results. */
async function destination(typed: string): Promise<string | undefined> {
  const found = await request<Found>(lookupUrl(typed)).catch(() => undefined);
  if (!found) return undefined;
  // Short text, such as "cafe" or an invoice number, can be the start of an ID by chance.
  if (typed.length >= SHORT_ID_DIGITS && !isDate(typed)) return foundUrl(found);
  const isNumber = found.envelope === null && typed.replace(/[\s,#]/g, '') === String(found.block);
  return isNumber || isDate(typed) ? `${foundUrl(found)}?${new URLSearchParams({ typed })}` : undefined;
}

function Find({ oldest }: { oldest: number }) {
  const { route } = useLocation();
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
    const typed = input.current?.value.trim();
    if (!typed) return;
    const url = await destination(typed);
    if (url) input.current?.blur();
    route(url ?? searchUrl(typed, oldest));
  };
  return (
    <search>
      <form onSubmit={find}>
        <input
          ref={input}
          type="search"
          dir="auto"
          aria-label="Find a block or transaction"
          placeholder="Block number, date, hash, transaction ID or text"
        />
      </form>
    </search>
  );
}
