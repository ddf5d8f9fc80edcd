import { useCallback, useContext, useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useLocation } from 'preact-iso';
import { type BlockPage, type BlockSummary, Channel, type ConfigView, FINAL, useResponse } from './api';
import { count, counted, kinds, size } from './format';
import { Pending, Time, Words } from './parts';
import { NONE_SEEN, ROWS_MAX, Rows, useLoaded } from './rows';
import { apiUrl, numberIn, viewUrl } from './urls';
import { useKept } from './visit';

const ROW_HEIGHT = 34;
/** New blocks are added to the results of a filter only up to this number; then the list starts again. */
const FOUND_MAX = 10_000;
const TYPES = ['transaction', 'message', 'config'];
const FILTERS = { organization: 'Organisation', type: 'Type', chaincode: 'Chaincode' };

/** Lists the newest blocks, the blocks before `?before=`, or the blocks that match a filter. */
export function Blocks() {
  const { height } = useContext(Channel);
  const { query } = useLocation();
  const filter = new URLSearchParams(chosenFilters(query)).toString();
  return (
    <section class="page list fill">
      <h1 class="unseen">Blocks</h1>
      <Filters query={query} />
      <div class="columns block-row" aria-hidden="true">
        <span>Block</span>
        <span>Last sender's clock</span>
        <span>Envelopes</span>
        <span>Size</span>
        <span>Hash</span>
      </div>
      {filter ? (
        <FoundBlocks key={filter} filter={filter} />
      ) : (
        height > 0 && <Chain before={numberIn(query.before) || undefined} />
      )}
    </section>
  );
}

function Chain({ before }: { before: number | undefined }) {
  const live = useContext(Channel);
  const { route } = useLocation();
  // Keeps the rows in place once the user has scrolled.
  const [held = before, setHeld] = useKept<number>('top');
  const showNewest = () => {
    route(viewUrl('/blocks'));
    setHeld(undefined);
  };
  const top = Math.min(held ?? live.height, live.height);
  const [seen, setSeen] = useState(NONE_SEEN);
  const { rows, keep, problem } = useLoaded(
    newest => apiUrl(`/blocks?before=${newest + 1}&count=100`),
    (page: BlockPage) => page.blocks.map(block => [block.number, block]),
    Math.max(0, top - 1 - seen.startIndex),
    Math.max(0, top - 1 - seen.stopIndex),
  );
  if (live.newest?.number === top - 1) keep(top - 1, live.newest);
  const more = top > ROWS_MAX;
  const newer = live.height - top;

  const numberAt = useCallback((index: number) => top - 1 - index, [top]);
  const row = (index: number) => {
    if (index === ROWS_MAX) return <a href={viewUrl(`/blocks?before=${top - ROWS_MAX}`)}>Older blocks</a>;
    const number = numberAt(index);
    const block = rows.get(number);
    return <BlockRow number={number} block={block} arrived={block === live.newest} />;
  };
  return (
    <>
      {problem && <Pending problem={problem} />}
      {newer > 0 && (
        <button type="button" class="newer" onClick={showNewest}>
          ↑ {counted(newer, 'newer block')}
        </button>
      )}
      <Rows
        label="Blocks"
        count={more ? ROWS_MAX + 1 : top}
        row={row}
        rowKey={numberAt}
        rowHeight={ROW_HEIGHT}
        onSeen={setSeen}
        onScroll={offset => before ?? setHeld(offset > 0 ? top : undefined)}
      />
    </>
  );
}

function Filters({ query }: { query: Record<string, string> }) {
  const { route } = useLocation();
  // Suggests the channel's organisations once the user starts to filter.
  const [used, setUsed] = useState(false);
  const { value: config } = useResponse<ConfigView>(used ? apiUrl('/config') : null);
  const choose = (name: string, value: string) => {
    const chosen = Object.entries({ ...chosenFilters(query), [name]: value.trim() }).filter(([, value]) => value);
    route(viewUrl(`/blocks?${new URLSearchParams(chosen)}`));
  };
  return (
    <search class="filters" onFocusIn={() => setUsed(true)}>
      {Object.entries(FILTERS).map(([name, label]) => (
        <FilterInput key={name} name={name} label={label} value={query[name] ?? ''} onChange={choose} />
      ))}
      <datalist id="organization">
        {config?.organizations.map(({ mspId }) => (
          <option key={mspId} value={mspId} />
        ))}
      </datalist>
      <datalist id="type">
        {TYPES.map(type => (
          <option key={type} value={type} />
        ))}
      </datalist>
    </search>
  );
}

interface FilterInputProps {
  name: string;
  label: string;
  value: string;
  onChange: (name: string, value: string) => void;
}

function FilterInput({ name, label, value, onChange }: FilterInputProps) {
  const input = useRef<HTMLInputElement>(null);
  // With the `value` attribute, each new block would reset the user's input.
  useLayoutEffect(() => {
    if (input.current) input.current.value = value;
  }, [value]);
  return (
    <label>
      {label}
      {/* As in React, `onChange` would fire on every keystroke. */}
      <input
        ref={input}
        list={name}
        placeholder="any"
        onChangeCapture={event => onChange(name, event.currentTarget.value)}
      />
    </label>
  );
}

const chosenFilters = (query: Record<string, string>) =>
  Object.fromEntries(Object.keys(FILTERS).flatMap(name => (query[name] ? [[name, query[name]]] : [])));

/** The results of a filter, and the response from which the newest ones come. */
type Found = BlockPage & { newest: BlockPage };

/** Puts the newest results before the older ones. Drops the older ones unless the two ranges overlap. */
function withNewest(found: Found | undefined, newest: BlockPage): Found {
  const from = newest.next ?? 0;
  const overlap = found?.newest.next ? found.newest.next + found.newest.searched - from : -1;
  if (!found || !from || overlap < 0 || found.blocks.length > FOUND_MAX) return { ...newest, newest };
  const blocks = [...newest.blocks, ...found.blocks.filter(({ number }) => number < from)];
  return { blocks, next: found.next, searched: found.searched + newest.searched - overlap, newest };
}

function FoundBlocks({ filter }: { filter: string }) {
  const [found, setFound] = useKept<Found>('found');
  const [isScrolled, setScrolled] = useKept<boolean>('scrolled');
  const [seen, setSeen] = useState(NONE_SEEN);
  const { blocks = [], next, searched = 0 } = found ?? {};
  const url = (range: string) => apiUrl(`/blocks?${range}count=100&${filter}`);
  const newest = useResponse<BlockPage>(found && isScrolled ? null : url(''), { keep: true });
  const older = useResponse<BlockPage>(
    next && seen.stopIndex >= blocks.length - 1 ? url(`before=${next}&`) : null,
    FINAL,
  );
  useEffect(() => {
    const page = older.value;
    if (newest.value && newest.value !== found?.newest) setFound(withNewest(found, newest.value));
    else if (found && page)
      setFound({ ...found, blocks: [...blocks, ...page.blocks], next: page.next, searched: searched + page.searched });
  });
  const problem = newest.problem ?? older.problem;
  return (
    <>
      <p class="note" role="status">
        {counted(blocks.length, 'block')} found in {count(searched)} {next === null ? 'indexed' : 'searched so far'}.
      </p>
      {problem && <Pending problem={problem} />}
      <Rows
        label="Blocks found"
        count={blocks.length}
        row={index => blocks[index] && <BlockRow number={blocks[index].number} block={blocks[index]} />}
        rowHeight={ROW_HEIGHT}
        onSeen={setSeen}
        onScroll={offset => setScrolled(offset > 0)}
      />
    </>
  );
}

interface BlockRowProps {
  number: number;
  /** Undefined while loading, null if the node does not have the block. */
  block: BlockSummary | null | undefined;
  arrived?: boolean;
}

/** One component for all three states, so that the link keeps the focus when its block has loaded. */
function BlockRow({ number, block, arrived }: BlockRowProps) {
  if (!block) {
    return (
      <a class="block-row quiet" href={viewUrl(`/blocks/${number}`)}>
        <b>{count(number)}</b>
        <span>{block === undefined ? '…' : 'unavailable'}</span>
      </a>
    );
  }
  return (
    <a class={arrived ? 'block-row arrived' : 'block-row'} href={viewUrl(`/blocks/${number}`)}>
      <b>{count(number)}</b>
      <Time utc={block.time} />
      <Words class={block.isConfig ? 'config' : ''}>{kinds(block.types)}</Words>
      <span>{size(block.bytes)}</span>
      <code>{block.hash.slice(0, 16)}</code>
    </a>
  );
}
