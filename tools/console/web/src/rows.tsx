import type { ComponentChildren } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { List, type RowComponentProps, useListCallbackRef } from 'react-window';
import { FINAL, useResponse } from './api';
import { visit } from './visit';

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

/** Restores the scroll position of a list on a return to its history entry. Returns the list's scroll handler. */
export function useScrollPosition(list: () => Element | null | undefined, isFilled: boolean) {
  const values = visit();
  useLayoutEffect(() => {
    if (isFilled) list()?.scrollTo(0, Number(values.scrollTop ?? 0));
  }, [values, isFilled]);
  return ({ currentTarget }: Event) => {
    const { scrollTop } = currentTarget as Element;
    if (isFilled) values.scrollTop = scrollTop;
    return scrollTop;
  };
}

/** A virtualised list that renders only the visible rows. The arrow and page keys move the focus between rows. */
export function Rows({ label, count, rowHeight, row, rowKey, onSeen, onScroll }: RowsProps) {
  const [handle, setHandle] = useListCallbackRef(null);
  const list = handle?.element;
  const scrolled = useScrollPosition(() => list, count > 0 && Boolean(list));
  const move = (event: KeyboardEvent) => {
    const page = Math.floor((list?.clientHeight ?? 0) / rowHeight);
    const step = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, End: count, Home: -count }[event.key];
    if (!step || !list || !count) return;
    event.preventDefault();
    const focused = (event.target as HTMLElement).closest('[aria-posinset]')?.getAttribute('aria-posinset');
    const position = Math.max(1, Math.min(count, Number(focused ?? Math.ceil(list.scrollTop / rowHeight)) + step));
    handle.scrollToRow({ index: position - 1 });
    const link = () => list.querySelector<HTMLElement>(`[aria-posinset="${position}"] a`);
    // Focus immediately if the row exists, because the next key may arrive before the next frame.
    if (link()) link()?.focus();
    else requestAnimationFrame(() => link()?.focus());
  };
  return (
    <List
      aria-label={label}
      className="rows"
      style={{ flexGrow: 0, maxHeight: 'var(--list-height-max, 100%)' }}
      listRef={setHandle}
      rowCount={count}
      rowHeight={rowHeight}
      rowComponent={Row}
      rowProps={{ row }}
      rowKey={rowKey}
      overscanCount={10}
      onRowsRendered={onSeen}
      onKeyDown={move}
      onScroll={(event: Event) => {
        const offset = scrolled(event);
        onScroll?.(offset);
      }}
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
 * Rows by number. Loads those from `first` to `last`, starting at `first`. The response of `url` has the requested row and
 * any number of following ones; a row that it omits, or that no node has, becomes null.
 */
export function useLoaded<P, T>(
  url: (first: number) => string,
  read: (page: P) => [number, T][],
  first: number,
  last: number,
) {
  const rows = useRef(new Map<number, T | null>()).current;
  // Stays the same until it is loaded, so that a moving range does not cancel every request.
  const [wanted, setWanted] = useState<number>();
  const { value, problem } = useResponse<P>(wanted === undefined ? null : url(wanted), FINAL);
  const keep = (number: number, row: T | null) => {
    rows.set(number, row);
    const [oldest] = rows.keys();
    if (rows.size > ROWS_KEPT_MAX && oldest !== undefined) rows.delete(oldest);
  };
  const isPruned = problem?.status === 404;
  if (wanted !== undefined && (value || isPruned)) {
    keep(wanted, null);
    for (const [number, row] of value ? read(value) : []) keep(number, row);
  }
  useEffect(() => {
    if (wanted === undefined || rows.has(wanted)) setWanted(firstMissing(rows, { first, last }));
  });
  return { rows, keep, problem: isPruned ? undefined : problem };
}

function firstMissing(rows: Map<number, unknown>, { first, last }: { first: number; last: number }) {
  const step = first <= last ? 1 : -1;
  for (let number = first; number !== last + step; number += step) {
    if (!rows.has(number)) return number;
  }
  return undefined;
}
