import { useMemo, useState } from 'preact/hooks';
import { FINAL, type Payload, useResponse } from './api';
import { count, size } from './format';
import { Download, Pending } from './parts';

/** The raw and hex views show this many bytes at a time. */
const PAGE_BYTES = 16 * 1024;
const INDENT_LEVELS_MAX = 24;
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;

type View = 'JSON' | 'Raw' | 'Hex';

const FIRST_VIEW = { json: 'JSON', text: 'Raw', hex: 'Hex', large: undefined } as const;

/** The payload of an envelope. `url` serves its bytes. */
export function PayloadViews({ payload, url, open }: { payload: Payload; url: string; open: boolean }) {
  const [view, setView] = useState<View | undefined>(FIRST_VIEW[payload.kind]);
  const json = useMemo(() => payload.kind === 'json' && <Listing>{indent(payload.text)}</Listing>, [payload]);
  const views: View[] = payload.kind === 'json' ? ['JSON', 'Raw', 'Hex'] : ['Raw', 'Hex'];
  return (
    <details class="payload" open={open}>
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
      {(view === 'Raw' || view === 'Hex') && <Bytes url={url} view={view} />}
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

function Bytes({ url, view }: { url: string; view: 'Raw' | 'Hex' }) {
  const { value: bytes, problem } = useResponse(url, { ...FINAL, read: readBytes });
  const [start, setStart] = useState(0);
  if (!bytes) return <Pending problem={problem} />;
  if (!bytes.length) return <p class="note">The payload is empty.</p>;
  const end = Math.min(start + PAGE_BYTES, bytes.length);
  return (
    <>
      <Listing hex={view === 'Hex'}>
        {view === 'Hex' ? (
          hexDump(bytes.subarray(start, end), start)
        ) : (
          <Raw bytes={bytes.subarray(start && characterStart(bytes, start), characterStart(bytes, end))} />
        )}
      </Listing>
      {bytes.length > PAGE_BYTES && (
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

/** Moves an offset forward over UTF-8 continuation bytes, so that pages do not split a character. */
function characterStart(bytes: Uint8Array, offset: number): number {
  const isContinuation = (at: number) => ((bytes[at] ?? 0) & 0xc0) === 0x80;
  return [0, 1, 2, 3].map(step => offset + step).find(at => !isContinuation(at)) ?? offset;
}

const hex = (value: number, digits = 2) => value.toString(16).padStart(digits, '0');

/** UTF-8 as text. Other data as ASCII, with the remaining bytes escaped. */
function Raw({ bytes }: { bytes: Uint8Array }) {
  try {
    return <>{new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes)}</>;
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
