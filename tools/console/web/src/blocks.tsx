import { useCallback, useEffect, useLayoutEffect, useReducer, useRef, useState } from 'preact/hooks';
import { useLocation } from 'preact-iso';
import { type BlockPage, type BlockSummary, type ConfigView, Problem, request, useResponse } from './api';
import { count, counted, kinds, size } from './format';
import type { Live } from './live';
import { Alert, Time } from './parts';
import { NONE_SEEN, ROWS_MAX, Rows, useLoaded } from './rows';
import { apiUrl, viewUrl } from './urls';

const ROW_HEIGHT = 34;
const TYPES = ['transaction', 'message', 'config'];
const FILTERS = { organization: 'Organisation', type: 'Type', chaincode: 'Chaincode' };

/** Lists the newest blocks, the blocks before `?before=`, or the blocks that match a filter. */
export function Blocks({ live }: { live: Live }) {
  const { query, route } = useLocation();
  const [visit, visitAgain] = useReducer((visits: number) => visits + 1, 0);
  const filter = new URLSearchParams(chosenFilters(query)).toString();
  const showNewest = () => {
    route(viewUrl('/blocks'));
    visitAgain(0);
  };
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
        live.height > 0 && (
          <Chain
            key={`${query.before} ${visit}`}
            before={Number(query.before) >= 1 ? Math.floor(Number(query.before)) : null}
            live={live}
            onNewest={showNewest}
          />
        )
      )}
    </section>
  );
}

function Chain({ live, before, onNewest }: { live: Live; before: number | null; onNewest: () => void }) {
  // Keeps the rows in place once the user has scrolled.
  const [held, setHeld] = useState(before);
  const top = Math.min(held ?? live.height, live.height);
  const [seen, setSeen] = useState(NONE_SEEN);
  const { rows, keep, problem } = useLoaded(
    loadBlocks,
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
      {problem && <Alert problem={problem} />}
      {newer > 0 && (
        <button type="button" class="newer" onClick={onNewest}>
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
        onScroll={offset => before ?? setHeld(offset > 0 ? top : null)}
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

async function loadBlocks(newest: number): Promise<[number, BlockSummary][]> {
  try {
    const page = await request<BlockPage>(apiUrl(`/blocks?before=${newest + 1}&count=100`));
    return page.blocks.map(block => [block.number, block]);
  } catch (problem) {
    // The block was pruned.
    if (problem instanceof Problem && problem.status === 404) return [];
    throw problem;
  }
}

function FoundBlocks({ filter }: { filter: string }) {
  const [found, setFound] = useState<BlockPage>({ blocks: [], next: Number.MAX_SAFE_INTEGER, searched: 0 });
  const [problem, setProblem] = useState<Problem>();
  const [seen, setSeen] = useState(NONE_SEEN);
  const { blocks, next, searched } = found;
  const wantsMore = next !== null && seen.stopIndex >= blocks.length - 1;
  useEffect(() => {
    if (!wantsMore) return;
    const stop = new AbortController();
    request<BlockPage>(apiUrl(`/blocks?before=${next}&count=100&${filter}`), { signal: stop.signal }).then(
      page => setFound({ blocks: [...blocks, ...page.blocks], next: page.next, searched: searched + page.searched }),
      problem => stop.signal.aborted || setProblem(problem),
    );
    return () => stop.abort();
  }, [wantsMore, next]);
  return (
    <>
      <p class="note" role="status">
        {counted(blocks.length, 'block')} found in {count(searched)} {next === null ? 'indexed' : 'searched so far'}.
      </p>
      {problem && <Alert problem={problem} />}
      <Rows
        label="Blocks found"
        count={blocks.length}
        row={index => blocks[index] && <BlockRow number={blocks[index].number} block={blocks[index]} />}
        rowHeight={ROW_HEIGHT}
        onSeen={setSeen}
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
      <span class={block.isConfig ? 'config' : ''}>{kinds(block.types)}</span>
      <span>{size(block.bytes)}</span>
      <code>{block.hash.slice(0, 16)}</code>
    </a>
  );
}
