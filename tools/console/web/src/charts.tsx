import { type Activity, useResponse } from './api';
import { count, rate, size, time } from './format';
import { Pending } from './parts';
import { apiUrl } from './urls';

const REFRESH_SECONDS = 5;
const RATE_BARS = 60;
/** Minimum number of slots, so that a few bars do not become too wide. */
const SLOTS_MIN = 40;

interface Bar {
  /** Position on the horizontal axis. */
  label: string;
  value: number;
}

export function Charts() {
  const { value, problem } = useResponse<Activity>(apiUrl('/activity'), { refreshSeconds: REFRESH_SECONDS });
  if (!value) return <Pending problem={problem} />;
  const sizes = value.blocks.map(block => ({ label: `block ${count(block.number)}`, value: block.bytes }));
  return (
    <div class="charts">
      <Chart title="Envelopes per second" note="by the senders' clocks" bars={rates(value.blocks)} format={rate} />
      <Chart title="Block size" note={`last ${count(sizes.length)} indexed`} bars={sizes} format={size} />
    </div>
  );
}

/** Envelopes per second in equal intervals of whole seconds. */
function rates(blocks: Activity['blocks']): Bar[] {
  // The genesis block may have been created long before the channel was started.
  const dated = blocks.flatMap(({ number, time, envelopes }) =>
    time && number > 0 ? [{ second: Math.floor(Date.parse(time) / 1000), envelopes }] : [],
  );
  if (!dated.length) return [];
  const seconds = dated.map(block => block.second);
  const first = Math.min(...seconds);
  const span = Math.max(...seconds) - first + 1;
  const interval = Math.ceil(span / RATE_BARS);
  return Array.from({ length: Math.ceil(span / interval) }, (_, bar) => {
    const within = dated.filter(block => Math.floor((block.second - first) / interval) === bar);
    return {
      label: time(new Date((first + bar * interval) * 1000).toISOString()),
      value: within.reduce((sum, block) => sum + block.envelopes, 0) / interval,
    };
  });
}

interface ChartProps {
  title: string;
  note: string;
  bars: Bar[];
  format: (value: number) => string;
}

function Chart({ title, note, bars, format }: ChartProps) {
  const highest = Math.max(0, ...bars.map(bar => bar.value));
  const slots = Math.max(bars.length, SLOTS_MIN);
  const step = slots / bars.length;
  return (
    <figure>
      <figcaption>
        <b>{title}</b> <small>{note}</small>
      </figcaption>
      {highest > 0 ? (
        <>
          <small>{format(highest)}</small>
          <svg
            role="img"
            aria-label={`${title}, maximum ${format(highest)}`}
            viewBox={`0 0 ${slots} 1`}
            preserveAspectRatio="none"
          >
            {bars.map(({ label, value }, index) => (
              <rect
                key={label}
                x={(index + 0.5) * step - 0.4}
                y={1 - value / highest}
                width={0.8}
                height={value / highest}
              >
                <title>{`${label}: ${format(value)}`}</title>
              </rect>
            ))}
          </svg>
          <small class="axis">
            <span>{bars[0]?.label}</span>
            <span>{bars.length > 1 && bars.at(-1)?.label}</span>
          </small>
        </>
      ) : (
        <p class="quiet">No data yet.</p>
      )}
    </figure>
  );
}
