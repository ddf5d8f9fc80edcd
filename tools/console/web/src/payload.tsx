import { useMemo, useState } from 'preact/hooks';
import { FINAL, type Payload, useResponse } from './api';
import { count, size } from './format';
import { Download, Pending } from './parts';
import { DIRECTED, isJson, JsonPart } from './text';

/** The raw and hex views show this many bytes at a time. */
const PAGE_BYTES = 16 * 1024;
/** A match at a lower offset is visible in the first view of its payload. */
const MATCH_VISIBLE_BYTES = 256;
const MATCH_CONTEXT_BYTES = 32;
/** How far a page may move its edge to keep a word or a number whole. */
const WORD_BYTES_MAX = 40;
const INDENT_LEVELS_MAX = 24;
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;

type View = 'JSON' | 'Raw' | 'Hex';

function firstView(payload: Payload): View | undefined {
  if (payload.kind !== 'json') return ({ text: 'Raw', hex: 'Hex', large: undefined } as const)[payload.kind];
  // Browsers need quadratic time for a string that mixes directions, so a long one is shown page by page.
  const isSlow = (token: string) => token.length > PAGE_BYTES && DIRECTED.test(token);
  return payload.text.match(JSON_TOKEN)?.some(isSlow) ? 'Raw' : 'JSON';
}

interface PayloadProps {
  payload: Payload;
  /** Serves the payload's bytes. */
  url: string;
  open: boolean;
  /** Offset of the match that the user has searched for. */
  match: number | undefined;
}

export function PayloadViews({ payload, url, open, match }: PayloadProps) {
  const isVisible = match === undefined || (match < MATCH_VISIBLE_BYTES && payload.kind !== 'large');
  const [view, setView] = useState<View | undefined>(() =>
    isVisible || payload.kind === 'hex' ? firstView(payload) : 'Raw',
  );
  const json = useMemo(() => payload.kind === 'json' && <Listing>{indent(payload.text)}</Listing>, [payload]);
  const views: View[] = payload.kind === 'json' ? ['JSON', 'Raw', 'Hex'] : ['Raw', 'Hex'];
  return (
    <details class="payload" open={open || !isVisible}>
      <summary>Payload</summary>
      <div class="toolbar">
        {views.map(name => (
          <button key={name} type="button" aria-pressed={name === view} onClick={() => setView(name)}>
            {name}
          </button>
        ))}
        <Download url={url}>Download payload</Download>
      </div>
      {payload.kind === 'large' && !view && <p class="note">{size(payload.bytes)}. Choose a view to load it.</p>}
      {payload.kind === 'json' && view === 'JSON' && (
        <>
          {json}
          <small>
            {payload.message
              ? `Decoded from ${payload.message}, without unknown fields. Raw and Hex show the signed bytes.`
              : 'Only whitespace differs from the signed payload.'}
          </small>
        </>
      )}
      {(view === 'Raw' || view === 'Hex') && <Bytes url={url} view={view} match={isVisible ? undefined : match} />}
    </details>
  );
}

const Listing = ({ children, hex }: { children: preact.ComponentChildren; hex?: boolean }) => (
  // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to scroll it
  <pre class={hex ? 'hex' : undefined} tabIndex={0}>
    {children}
  </pre>
);

/** Changes only the white space between tokens. Parsing would round numbers and drop duplicate keys. */
function indent(json: string): string {
  let depth = 0;
  const lineBreak = () => `\n${'  '.repeat(Math.min(depth, INDENT_LEVELS_MAX))}`;
  const pieces = (json.match(JSON_TOKEN) ?? []).map(token => {
    if (token === '{' || token === '[') {
      depth += 1;
      return token + lineBreak();
    }
    if (token === '}' || token === ']') {
      depth -= 1;
      return lineBreak() + token;
    }
    if (token === ',') return token + lineBreak();
    return token === ':' ? ': ' : token;
  });
  return pieces.join('');
}

const readBytes = async (response: Response) => new Uint8Array(await response.arrayBuffer());

function Bytes({ url, view, match }: { url: string; view: 'Raw' | 'Hex'; match: number | undefined }) {
  const { value: bytes, problem } = useResponse(url, { ...FINAL, read: readBytes });
  const first = Math.max(0, (match ?? 0) - MATCH_CONTEXT_BYTES);
  const [start, setStart] = useState(first);
  const isJsonPart = useMemo(() => isJson(new TextDecoder().decode(bytes)), [bytes]);
  if (!bytes) return <Pending problem={problem} />;
  if (!bytes.length) return <p class="note">The payload is empty.</p>;
  const end = Math.min(start + PAGE_BYTES, bytes.length);
  return (
    <>
      {match !== undefined && start === first && (
        <p class="note">The view starts just before the match at byte {count(match)}.</p>
      )}
      <Listing hex={view === 'Hex'}>
        {view === 'Hex' ? (
          hexDump(bytes.subarray(start, end), start)
        ) : (
          <Raw bytes={bytes.subarray(pageEdge(bytes, start), pageEdge(bytes, end))} isJsonPart={isJsonPart} />
        )}
      </Listing>
      {(start > 0 || end < bytes.length) && (
        <div class="toolbar">
          <button type="button" aria-disabled={start === 0} onClick={() => setStart(Math.max(0, start - PAGE_BYTES))}>
            Previous
          </button>
          <button
            type="button"
            aria-disabled={end === bytes.length}
            onClick={() => end < bytes.length && setStart(end)}
          >
            Next
          </button>
          <small>
            Bytes {count(start)} to {count(end - 1)} of {count(bytes.length)}
          </small>
        </div>
      )}
    </>
  );
}

/** Moves an offset back to the start of a word, or else of a character, so that pages split neither. */
function pageEdge(bytes: Uint8Array, offset: number): number {
  const candidates = Array.from({ length: WORD_BYTES_MAX }, (_, back) => offset - back);
  const startsWord = (at: number) =>
    at % bytes.length === 0 || /[\t\n "]/.test(String.fromCharCode(bytes[at - 1] ?? 0));
  const startsCharacter = (at: number) => ((bytes[at] ?? 0) & 0xc0) !== 0x80;
  return candidates.find(startsWord) ?? candidates.find(startsCharacter) ?? offset;
}

const hex = (value: number, digits = 2) => value.toString(16).padStart(digits, '0');

/** UTF-8 as text. Other data as ASCII, with the remaining bytes escaped. */
function Raw({ bytes, isJsonPart }: { bytes: Uint8Array; isJsonPart: boolean }) {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    if (isJsonPart) return <JsonPart text={text} />;
    return <>{text}</>;
  } catch {
    const runs = String.fromCharCode(...bytes).split(/([^ -~\n]+)/);
    const escaped = (run: string) => Array.from(run, byte => `\\x${hex(byte.charCodeAt(0))}`).join('');
    return <>{runs.map((run, index) => (index % 2 ? <mark key={index}>{escaped(run)}</mark> : run))}</>;
  }
}

function hexDump(bytes: Uint8Array, offset: number): string {
  const width = matchMedia('(width < 50rem)').matches ? 8 : 16;
  const lines = [];
  for (let at = 0; at < bytes.length; at += width) {
    const line = Array.from(bytes.subarray(at, at + width));
    const digits = line.map(byte => hex(byte)).join(' ');
    const ascii = String.fromCharCode(...line).replace(/[^ -~]/g, '.');
    lines.push(`${hex(offset + at, 6)}  ${digits.padEnd(3 * width)} ${ascii}`);
  }
  return lines.join('\n');
}
