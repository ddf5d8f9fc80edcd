import type { ComponentChildren } from 'preact';
import { useContext, useState } from 'preact/hooks';
import { Channel, type Check, type EnvelopeSummary, type Loaded, type Problem, type Text } from './api';
import { counted, size, time } from './format';

/** Certificates that expire within this many days are highlighted. */
const EXPIRY_WARNING_DAYS = 30;

/** Messages quote commands in backticks. */
export const withCode = (text: string) =>
  text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? <code key={index}>{part}</code> : part));

/** Shows the words that fit on one line. */
export const Words = ({ class: kind = '', children }: { class?: string; children: ComponentChildren }) => (
  <span class={`line ${kind}`}>
    <span>{children}</span>
  </span>
);

export function Alert({ problem }: { problem: Problem }) {
  return (
    <div class="alert" role="alert">
      <strong>{withCode(problem.message)}</strong>
      {problem.next && <p>{withCode(problem.next)}</p>}
    </div>
  );
}

/** Shows why a response is missing or outdated, unless the page already reports a problem of the whole channel. */
export function Pending({ value, problem }: Loaded<unknown>) {
  if (useContext(Channel).problem) return null;
  if (problem) return <Alert problem={problem} />;
  return value === undefined ? <p class="quiet late">Loading …</p> : null;
}

/** A link to a neighbouring page. It remains at the end of the pages, so that it keeps the focus. */
export const Step = ({ url, children }: { url: string | false | null | undefined; children: ComponentChildren }) => (
  <a href={url || undefined} role={url ? undefined : 'link'} aria-disabled={!url} tabIndex={0}>
    {children}
  </a>
);

export const Time = ({ utc }: { utc: string | null }) =>
  utc ? (
    <time dateTime={utc} title={`${utc}, shown in your time zone`}>
      {time(utc)}
    </time>
  ) : (
    <span class="quiet">no timestamp</span>
  );

export const Mark = ({ ok }: { ok: boolean }) => (
  <span class={ok ? 'mark good' : 'mark bad'} role="img" aria-label={ok ? 'passed' : 'failed'}>
    {ok ? '✓' : '✗'}
  </span>
);

export const Checked = ({ check }: { check: Check }) => (
  <span class="checked">
    <Mark ok={check.ok} />
    <span>{check.text}</span>
  </span>
);

export function Outcome({ envelope: { verdict, action } }: { envelope: EnvelopeSummary }) {
  // Peers mark every agent transaction as invalid, regardless of its outcome.
  if (verdict.kind === 'ordered' || action) {
    return <span title="The envelope is in a block. Orderers do not validate its contents.">ordered</span>;
  }
  if (verdict.kind === 'valid') return <span class="good">✓ valid</span>;
  return (
    <span class="bad" title={verdict.code}>
      ✗ invalid
    </span>
  );
}

/** A list of name-value pairs. */
export const Facts = ({ children }: { children: ComponentChildren }) => <dl class="facts">{children}</dl>;

export const Fact = ({ name, children }: { name: string; children: ComponentChildren }) => (
  <div>
    <dt>{name}</dt>
    <dd>{children}</dd>
  </div>
);

/** Text in full, with a button that copies it. */
export function Copied({ name, text }: { name: string; text: string }) {
  const [done, setDone] = useState(false);
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    setDone(true);
    setTimeout(() => setDone(false), 1500);
  };
  return (
    <span class="copied">
      <code>{text}</code>
      <button type="button" aria-label={done ? undefined : `Copy ${name}`} onClick={copy}>
        {done ? 'Copied' : 'Copy'}
      </button>
    </span>
  );
}

/** The router ignores links with a target. */
export const Download = ({ url, children }: { url: string; children: ComponentChildren }) => (
  <a href={url} target="_top" download>
    {children}
  </a>
);

export function Expiry({ days }: { days: number | null }) {
  if (days === null) return <>–</>;
  if (days < 0) return <span class="bad">expired</span>;
  return <span class={days < EXPIRY_WARNING_DAYS ? 'warn' : ''}>expires in {counted(days, 'day')}</span>;
}

export function Value({ value }: { value: Text }) {
  const shown = value.kind === 'hex' ? value.text.length / 2 : new TextEncoder().encode(value.text).length;
  if (!value.bytes) return <span class="quiet">empty</span>;
  return (
    <>
      <code class="value">
        {value.kind === 'hex' && <span class="quiet">0x</span>}
        {value.text}
      </code>
      {shown < value.bytes && <span class="quiet"> … truncated from {size(value.bytes)}</span>}
    </>
  );
}

interface TableProps {
  label: string;
  columns: string[];
  rows: ComponentChildren[][];
  /** Shown instead of an empty table. */
  none: string;
}

export function Table({ label, columns, rows, none }: TableProps) {
  if (!rows.length) return <p class="quiet">{none}</p>;
  return (
    <table aria-label={label}>
      <thead>
        <tr>
          {columns.map(column => (
            <th key={column}>{column}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((cells, row) => (
          <tr key={row}>
            {cells.map((cell, column) => (
              <td key={column} data-label={columns[column]}>
                {cell}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
