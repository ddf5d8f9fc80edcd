import type { ComponentChildren } from 'preact';
import { useEffect, useReducer, useRef, useState } from 'preact/hooks';
import { List, type RowComponentProps, useListRef } from 'react-window';
import type { Problem } from './api';

const RETRY_MS = 2000;

/** Browsers limit the height of an element to about 17 million pixels. */
export const ROWS_MAX = 500_000;

type Draw = (index: number) => ComponentChildren;

/** Indexes of the visible rows. */
export interface Seen {
  startIndex: number;
  stopIndex: number;
}

/** More rows than any window can show. */
const ROWS_KEPT_MAX = 10_000;

export const NONE_SEEN: Seen = { startIndex: 0, stopIndex: 0 };

interface RowsProps {
  label: string;
  count: number;
  rowHeight: number;
  /** Renders a row, whose link receives the focus. */
  row: Draw;
  /** Returns a stable key for a row. Keep the function identity stable while its results are unchanged. */
  rowKey?: (index: number) => number;
  /** Must have a stable identity, because it is called again whenever it changes. */
  onSeen: (seen: Seen) => void;
  onScroll?: (offset: number) => void;
}

/** A virtualised list that renders only the visible rows. The arrow keys move between rows. */
export function Rows({ label, count, rowHeight, row, rowKey, onSeen, onScroll }: RowsProps) {
  const list = useListRef(null);
  const move = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const from = (event.target as HTMLElement).closest('[aria-posinset]');
    if (!step || !from) return;
    event.preventDefault();
    const position = Number(from.getAttribute('aria-posinset')) + step;
    if (position < 1 || position > count) return;
    list.current?.scrollToRow({ index: position - 1 });
    const link = () => list.current?.element?.querySelector<HTMLElement>(`[aria-posinset="${position}"] a`);
    // Focus immediately if the row exists, because the next key may arrive before the next frame.
    if (link()) link()?.focus();
    else requestAnimationFrame(() => link()?.focus());
  };
  return (
    <List
      aria-label={label}
      className="rows"
      style={{ flexGrow: 0 }}
      listRef={list}
      rowCount={count}
      rowHeight={rowHeight}
      rowComponent={Row}
      rowProps={{ row }}
      rowKey={rowKey}
      overscanCount={10}
      onRowsRendered={onSeen}
      onKeyDown={move}
      onScroll={() => onScroll?.(list.current?.element?.scrollTop ?? 0)}
    />
  );
}

function Row({ index, style, ariaAttributes, row }: RowComponentProps<{ row: Draw }>) {
  return (
    <div {...ariaAttributes} style={style}>
      {row(index)}
    </div>
  );
}

/**
 * Rows by number. Loads those from `first` to `last`, starting at `first`, and retries after errors. `load` returns the requested
 * row and any number of following ones; a row that it omits becomes null.
 */
export function useLoaded<T>(load: (first: number) => Promise<[number, T][]>, first: number, last: number) {
  const rows = useRef(new Map<number, T | null>()).current;
  const loading = useRef(false);
  const [problem, setProblem] = useState<Problem>();
  const [attempts, attemptEnded] = useReducer((before: number) => before + 1, 0);

  const keep = (number: number, row: T | null) => {
    rows.set(number, row);
    const [oldest] = rows.keys();
    if (rows.size > ROWS_KEPT_MAX && oldest !== undefined) rows.delete(oldest);
  };
  const attempt = async (missing: number) => {
    loading.current = true;
    try {
      const loaded = await load(missing);
      keep(missing, null);
      for (const [number, row] of loaded) keep(number, row);
      setProblem(undefined);
    } catch (problem) {
      setProblem(problem as Problem);
      await new Promise(resolve => setTimeout(resolve, RETRY_MS));
    }
    loading.current = false;
    attemptEnded(0);
  };
  // Runs again after each attempt, since the range may have changed during it.
  useEffect(() => {
    const missing = firstMissing(rows, { first, last });
    if (missing !== undefined && !loading.current) attempt(missing);
  }, [first, last, attempts]);
  return { rows, keep, problem };
}

function firstMissing(rows: Map<number, unknown>, { first, last }: { first: number; last: number }) {
  const step = first <= last ? 1 : -1;
  for (let number = first; number !== last + step; number += step) {
    if (!rows.has(number)) return number;
  }
  return undefined;
}
