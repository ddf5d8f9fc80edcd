import { useEffect, useState } from 'preact/hooks';
import { type BlockSummary, type IndexProgress, type Overview, type Problem, useResponse } from './api';
import { apiUrl } from './urls';

const REFRESH_SECONDS = 5;

export interface Live {
  overview?: Overview;
  newest?: BlockSummary;
  height: number;
  connected: boolean;
  problem?: Problem;
}

/** The state of the channel, kept up to date by the console's events. */
export function useLive(): Live {
  const { value: overview, problem } = useResponse<Overview>(apiUrl('/overview'), { refreshSeconds: REFRESH_SECONDS });
  const [newest, setNewest] = useState<BlockSummary>();
  const [index, setIndex] = useState<IndexProgress>();
  const [connected, setConnected] = useState(false);
  useEffect(() => {
    const events = new EventSource(apiUrl('/events'));
    events.onopen = () => setConnected(true);
    events.onerror = () => setConnected(false);
    events.addEventListener('block', event => setNewest(JSON.parse(event.data)));
    events.addEventListener('index', event => setIndex(JSON.parse(event.data)));
    // The chain was replaced, so everything on the page is out of date.
    events.addEventListener('reset', () => location.reload());
    return () => events.close();
  }, []);
  return {
    overview: overview && { ...overview, index: index ?? overview.index },
    newest,
    height: newest ? newest.number + 1 : (overview?.height ?? 0),
    connected,
    problem,
  };
}
