import { useEffect, useMemo, useRef } from 'preact/hooks';
import { type Live, type Liveness, type LiveState, type Overview, Problem, useResponse } from './api';
import { apiUrl } from './urls';

const OVERVIEW_SECONDS = 5;
const LIVE_SECONDS = 0.5;

/** The state of the channel. It is polled, because browsers allow only six open streams for all tabs together. */
export function useLive(): Live {
  const { value: overview, problem } = useResponse<Overview>(apiUrl('/overview'), { refreshSeconds: OVERVIEW_SECONDS });
  const { value: live, problem: failure } = useResponse<LiveState>(apiUrl('/live'), { refreshSeconds: LIVE_SECONDS });
  const newest = useMemo(() => live?.newest ?? undefined, [live?.newest?.hash]);
  const isSignedOut = failure?.status === 401;
  // A restarted console may show another chain.
  useReloadOnIncrease(isSignedOut ? -1 : live?.resets);
  const index = live?.index ?? overview?.index;
  const height = newest ? newest.number + 1 : (overview?.height ?? 0);
  const liveness = livenessOf(failure ? undefined : live, overview);
  const state = {
    overview: overview && index && { ...overview, index },
    newest,
    height,
    liveness,
    problem: failure ?? (live?.problem ? new Problem(live.problem.error, live.problem.next) : problem),
    revision: [height, index?.to, liveness].join(),
  };
  // A link to the current URL starts a new history entry without rendering anything.
  return useMemo(() => state, [JSON.stringify(state), state.problem?.message, history.state]);
}

function livenessOf(live: LiveState | undefined, overview: Overview | undefined): Liveness {
  if (!live || live.problem) return 'disconnected';
  if (live.quorum === 'lost' || overview?.stale) return 'stalled';
  return live.quorum === 'unknown' ? 'connected' : 'live';
}

/** After the chain was replaced, everything on the page is out of date. */
function useReloadOnIncrease(resets: number | undefined) {
  const known = useRef(resets);
  useEffect(() => {
    if (resets !== undefined && known.current !== undefined && resets > known.current) location.reload();
    known.current = resets;
  }, [resets]);
}
