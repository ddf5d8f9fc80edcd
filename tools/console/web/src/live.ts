import { useEffect, useMemo, useRef } from 'preact/hooks';
import { type BlockSummary, type LiveState, type Overview, Problem, useResponse } from './api';
import { apiUrl } from './urls';

const OVERVIEW_SECONDS = 5;
const LIVE_SECONDS = 0.5;

export interface Live {
  overview?: Overview;
  newest?: BlockSummary;
  height: number;
  /** Whether the page reaches the console, and the console reaches a node. */
  connected: boolean;
  problem?: Problem;
}

/** The state of the channel. It is polled, because browsers allow only six open streams for all tabs together. */
export function useLive(): Live {
  const { value: overview, problem } = useResponse<Overview>(apiUrl('/overview'), { refreshSeconds: OVERVIEW_SECONDS });
  const { value: live, problem: failure } = useResponse<LiveState>(apiUrl('/live'), { refreshSeconds: LIVE_SECONDS });
  const newest = useMemo(() => live?.newest ?? undefined, [live?.newest?.hash]);
  useReloadOnIncrease(live?.resets);
  return {
    overview: overview && { ...overview, index: live?.index ?? overview.index },
    newest,
    height: newest ? newest.number + 1 : (overview?.height ?? 0),
    connected: live !== undefined && !failure && !live.problem,
    problem: problem ?? (live?.problem ? new Problem(live.problem.error, live.problem.next) : undefined),
  };
}

/** After the chain was replaced, everything on the page is out of date. */
function useReloadOnIncrease(resets: number | undefined) {
  const known = useRef(resets);
  useEffect(() => {
    if (resets !== undefined && known.current !== undefined && resets > known.current) location.reload();
    known.current = resets;
  }, [resets]);
}
