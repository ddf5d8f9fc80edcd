// State that belongs to an entry of the browser's history, so that going back returns to the same place.
import { useReducer, useRef } from 'preact/hooks';

/** Older entries lose their state, which bounds the memory. */
const VISITS_MAX = 20;

type Values = Record<string, unknown>;

const visits = new Map<number, Values>();

/** Returns the state of the current history entry. */
export function visit(): Values {
  if (!history.state) history.replaceState(Math.random(), '');
  const values = visits.get(history.state) ?? {};
  visits.delete(history.state);
  visits.set(history.state, values);
  for (const id of [...visits.keys()].slice(0, -VISITS_MAX)) visits.delete(id);
  return values;
}

/** Like `useState`, but each history entry has its own value. Without a name, the value belongs to the component. */
export function useKept<T>(name: string | null): [T | undefined, (value: T | undefined) => void] {
  const own = useRef<Values>({}).current;
  const [, redraw] = useReducer((before: number) => before + 1, 0);
  const values = name === null ? own : visit();
  const set = (value: T | undefined) => {
    if (values[name ?? ''] === value) return;
    values[name ?? ''] = value;
    redraw(0);
  };
  return [values[name ?? ''] as T | undefined, set];
}

/** When the focused element is removed, moves the focus to its nearest remaining ancestor instead of losing it. */
export function keepFocus() {
  let path: HTMLElement[] = [];
  addEventListener('focusin', event => {
    path = event.composedPath() as HTMLElement[];
  });
  new MutationObserver(() => {
    const nearest = path.find(element => element.isConnected);
    if (!nearest || nearest === path[0] || document.activeElement !== document.body) return;
    if (!nearest.hasAttribute('tabindex')) nearest.tabIndex = -1;
    nearest.focus({ preventScroll: true });
  }).observe(document.body, { childList: true, subtree: true });
}

/** On a return to a list, focuses the row that was opened, as soon as that row exists. */
export function restoreFocus() {
  let wanted: unknown;
  const restore = () => {
    const row = wanted && document.querySelector<HTMLElement>(`.rows a[href="${CSS.escape(String(wanted))}"]`);
    if (!(row instanceof HTMLElement)) return;
    wanted = undefined;
    row.focus({ preventScroll: true });
  };
  const remember = ({ target }: Event) => {
    visit().row = (target as Element).closest('.rows a')?.getAttribute('href');
  };
  // The router starts the next history entry when the click has bubbled.
  addEventListener('click', remember, { capture: true });
  for (const type of ['popstate', 'keydown', 'pointerdown']) {
    addEventListener(type, () => {
      wanted = type === 'popstate' && visit().row;
    });
  }
  new MutationObserver(restore).observe(document.body, { childList: true, subtree: true });
}
