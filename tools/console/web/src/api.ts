import { createContext } from 'preact';
import { useContext, useEffect } from 'preact/hooks';
import { useKept } from './visit';

export interface Overview {
  channel: string;
  source: 'orderer' | 'peer';
  nodes: string[];
  program: string | null;
  height: number;
  identity: string;
  index: IndexProgress;
  stale: boolean;
}

/** Blocks from `from` up to, but excluding, `to` can be found by hash, transaction ID and filters. */
export interface IndexProgress {
  from: number;
  to: number;
  height: number;
  /** Why indexing has stalled. */
  problem: string | null;
}

export interface BlockSummary {
  number: number;
  time: string | null;
  bytes: number;
  envelopes: number;
  hash: string;
  previousHash: string;
  dataHash: string;
  types: Record<string, number>;
  isConfig: boolean;
}

export interface BlockPage {
  blocks: BlockSummary[];
  next: number | null;
  searched: number;
}

export interface Check {
  ok: boolean;
  text: string;
}

export interface Block extends BlockSummary {
  /** The time that the block's signatures prove. */
  orderedAt: string | null;
  link: Check;
  data: Check;
  signed: Check;
  configChange: ConfigChange | null;
  signatures: { mspId: string | null; subject: string | null; consenter: number | null }[];
  items: EnvelopeSummary[];
  more: boolean;
}

export interface LiveState {
  newest: BlockSummary | null;
  index: IndexProgress;
  /** How often the chain has been replaced since the console started. */
  resets: number;
  /** Whether enough consenters are ordering. */
  quorum: 'present' | 'lost' | 'unknown';
  /** Set while no node serves the channel. */
  problem: { error: string; next: string } | null;
}

export interface Signer {
  mspId: string;
  subject: string | null;
}

export interface EnvelopeSummary {
  index: number;
  bytes: number;
  txId: string | null;
  type: string;
  mspId: string | null;
  creator: string | null;
  /** For a config, the valid signers of its update. */
  updateSigners: Signer[];
  time: string | null;
  chaincode: string | null;
  function: string | null;
  /** Module and action of an agent's transaction. */
  action: string | null;
  preview: string;
  /** Whether the preview is the start of valid JSON. */
  previewIsJson: boolean;
  verdict: Verdict;
}

/** An orderer's block does not record which transactions are valid, so their status is `ordered`. */
export type Verdict = { kind: 'valid' } | { kind: 'invalid'; code: string } | { kind: 'ordered' };

export interface Envelope extends EnvelopeSummary {
  block: number;
  signature: Check | null;
  /** The id in the header, if it differs from the computed one. */
  headerTxId: string | null;
  transaction: FabricTransaction | null;
  agent: AgentMessage | null;
  payload: Payload;
}

/** The `value` of JSON is not declared: `JSON.parse` has altered it. `message` is the protobuf type of decoded JSON. */
export type Payload =
  | { kind: 'json'; text: string; message: string | null }
  | { kind: 'text' | 'hex'; text: string }
  | { kind: 'large'; bytes: number };

export interface AgentMessage {
  module: string;
  action: string;
  channelTag: string | null;
  fields: { name: string; value: string }[];
  notShown: string[];
}

export interface SearchResults {
  hits: (EnvelopeSummary & { block: number; excerpt: string })[];
  next: { from: number; envelope: number } | null;
  to: number;
  /** Number of blocks that no node has. */
  missing: number;
}

/** The block or envelope that has a number or an ID. */
export interface Found {
  block: number;
  envelope: number | null;
}

export interface Activity {
  blocks: Pick<BlockSummary, 'number' | 'time' | 'bytes' | 'envelopes'>[];
}

/** In a private data collection, keys and values are hashes. */
export interface ScopedKey {
  namespace: string;
  collection: string | null;
  key: string;
  keyKind: Text['kind'];
  keyBytes: number;
}

export interface Read extends ScopedKey {
  version: string | null;
}

export interface Write extends ScopedKey {
  deleted: boolean;
  purged: boolean;
  value: Text;
}

export interface FabricTransaction {
  chaincode: string;
  version: string | null;
  function: string;
  arguments: Text[];
  endorsers: { mspId: string | null; subject: string | null }[];
  reads: Read[];
  writes: Write[];
  rangeQueries: { namespace: string; start: Text; end: Text; exhausted: boolean }[];
  rangeReads: Read[];
  metadataWrites: (ScopedKey & { name: string | null; value: Text })[];
  collections: { namespace: string; collection: string; hash: Text }[];
  privateReads: Read[];
  privateWrites: Write[];
  response: { status: number; message: string; payload: Text };
  event: { name: string; payload: Text } | null;
  /** The parts that are left out, such as `800 writes`. */
  notShown: string[];
}

/** The beginning of a value that has `bytes` bytes. */
export interface Text {
  kind: 'text' | 'hex';
  text: string;
  bytes: number;
}

export interface ConfigView {
  sequence: number;
  block: number;
  consensus: string;
  organizations: {
    mspId: string;
    group: 'orderer' | 'application';
    certificatesEnd: string | null;
    endpoints: string[];
  }[];
  policies: { path: string; sentence: string }[];
  tasks: { task: string; policy: string; sentence: string }[];
  consenters: {
    address: string;
    mspId: string | null;
    tlsEnds: string | null;
    identityEnds: string | null;
    daysLeft: number | null;
  }[];
  batch: { label: string; value: string }[];
  capabilities: string[];
}

export interface ConfigChange {
  block: number;
  time: string | null;
  signers: Signer[];
  changes: string[];
}

export interface Explanation {
  changes: string[];
  signed: string[];
  missing: string[];
  sentence: string;
  command: string | null;
}

export interface MessagePage {
  items: (EnvelopeSummary & { block: number })[];
  next: MessageStart | null;
  previous: MessageStart | null;
  /** The block at which the list ends because no node has it. */
  missing: number | null;
}

export interface MessageStart {
  block: number;
  envelope?: number;
}

export interface NodeView {
  address: string;
  answers: boolean;
  height: number | null;
  role: string | null;
  lag: number | null;
  text: string | null;
  version: string | null;
  disks: { purpose: string; freeBytes: number; totalBytes: number }[];
  certificates: { purpose: string; notAfter: string; daysLeft: number }[];
}

export interface ClusterView {
  nodes: NodeView[];
  leader: string | null;
  rate: { perSecond: number; blocks: number } | null;
  findings: { severity: 'error' | 'warning'; text: string; next: string | null; cause: string | null }[];
  missingListeners: string[];
}

/** An error with a suggested next step. */
export class Problem extends Error {
  constructor(
    text: string,
    readonly next: string | null = null,
    readonly status?: number,
  ) {
    super(text);
  }
}

type Reader<T> = (response: Response) => Promise<T>;

export async function request<T>(
  url: string,
  options?: RequestInit,
  read: Reader<T> = body => body.json(),
): Promise<T> {
  const lost = (): never => {
    throw new Problem('The console is not responding.', 'Restart `ordain console` and open the link that it prints.');
  };
  const response = await fetch(url, options).catch(lost);
  if (response.ok) return read(response).catch(lost);
  const refusal = await response.json().catch(() => null);
  throw new Problem(
    refusal?.error ?? `The request failed with status ${response.status}.`,
    refusal?.next,
    response.status,
  );
}

export interface Loaded<T> {
  value?: T;
  problem?: Problem;
}

/**
 * - `live`: the channel is ordering, and the page shows its newest block.
 * - `connected`: a node serves blocks, but the console cannot see whether the channel is ordering.
 * - `stalled`: a node serves blocks, but is not ordering.
 * - `disconnected`: the page does not reach the console, or the console reaches no node.
 */
export type Liveness = 'live' | 'connected' | 'stalled' | 'disconnected';

export interface Live {
  overview?: Overview;
  newest?: BlockSummary;
  height: number;
  liveness: Liveness;
  problem?: Problem;
  /** Changes whenever a response may have become outdated. */
  revision: string;
}

export const Channel = createContext<Live>({ height: 0, liveness: 'disconnected', revision: '' });

/** Minimum time between two requests for the same data, so that a busy channel stays readable. */
const RELOAD_SECONDS = 1;
/** Longer than the console waits for a node. */
const POLL_TIMEOUT_MS = 30_000;

interface ResponseOptions<T> {
  /** Polls at this interval, for data that also changes without a new block. */
  refreshSeconds?: number;
  /** Whether this value needs no reload. */
  isFinal?: (value: T) => boolean;
  /** Keeps the value for a return to this history entry. */
  keep?: boolean;
  read?: Reader<T>;
  /** Makes this a POST request. */
  body?: ArrayBuffer;
}

export const FINAL = { isFinal: () => true };

/**
 * Loads `path`, unless it is null, and keeps the result true: it reloads when the channel has changed, and retries after
 * an outage. All views load their data through this hook.
 */
export function useResponse<T>(
  path: string | null,
  { refreshSeconds, isFinal, keep, read, body }: ResponseOptions<T> = {},
): Loaded<T> {
  const { revision } = useContext(Channel);
  const [last, setLast] = useKept<Loaded<T> & { path: string; revision: string; at: number }>(keep ? path : null);
  const known = last?.path === path ? last : undefined;
  const hasFailed = known?.problem && (known.problem.status ?? 500) >= 500;
  const isOutdated = known?.revision !== revision && (known?.value === undefined || !isFinal?.(known.value));
  const isDue = Boolean(refreshSeconds || hasFailed || isOutdated);
  useEffect(() => {
    if (!path || !isDue) return;
    const stop = new AbortController();
    const load = async () => {
      const signal = refreshSeconds
        ? AbortSignal.any([stop.signal, AbortSignal.timeout(POLL_TIMEOUT_MS)])
        : stop.signal;
      const loaded = await request<T>(path, { signal, method: body ? 'POST' : 'GET', body }, read).then(
        value => ({ value }),
        problem => ({ value: known?.value, problem }),
      );
      if (!stop.signal.aborted) setLast({ ...loaded, path, revision, at: performance.now() });
    };
    const seconds = Math.min(refreshSeconds ?? RELOAD_SECONDS, known?.problem ? RELOAD_SECONDS : Infinity);
    const timer = setTimeout(load, known ? known.at + 1000 * seconds - performance.now() : 0);
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [path, known, isDue, keep && history.state]);
  return known ?? {};
}
