//! Builds the statsd lines for the changes since the last write.
//!
//! Names have dots where Prometheus has `_`, and end with the label values. Times are in seconds although their type is
//! `ms`, as in Fabric, because dashboards depend on this. Servers compute means and percentiles from individual lines,
//! so each histogram observation becomes a line with the mean of its bucket. More than [`TIMES_MAX`] observations are
//! sampled, and sent with a sampling rate.

use std::collections::HashMap;

use crate::family::Value;
use crate::instrument::{Snapshot, to_f64};
use crate::registry::FamilySnapshot;

/// Approximate maximum number of lines per histogram and write.
const TIMES_MAX: u64 = 500;

/// The values that were sent, by name.
#[derive(Clone, Debug, Default)]
pub(super) struct SentValues(HashMap<String, Value>);

impl SentValues {
    /// Returns the lines for all changes, and the values to keep once they are sent.
    pub(super) fn since(&self, families: &[FamilySnapshot], prefix: &str) -> (Vec<String>, Self) {
        let mut lines = Vec::new();
        let mut now = HashMap::new();
        for family in families {
            for (labels, value) in &family.samples {
                let name = name(prefix, family.description.path, labels);
                push_lines(&mut lines, &name, value, self.0.get(&name));
                now.insert(name, value.clone());
            }
        }
        (lines, Self(now))
    }
}

fn name(prefix: &str, path: &str, labels: &[String]) -> String {
    let mut name = format!("{prefix}{path}");
    for label in labels {
        name.push('.');
        let forbidden = |c: char| c.is_whitespace() || matches!(c, '.' | ':' | '|');
        name.extend(label.chars().map(|c| if forbidden(c) { '_' } else { c }));
    }
    name
}

fn push_lines(lines: &mut Vec<String>, name: &str, value: &Value, before: Option<&Value>) {
    match (value, before) {
        (Value::Counter(total), before) => {
            let before = match before {
                // A smaller total means that the counter was recreated.
                Some(Value::Counter(before)) if before <= total => *before,
                _ => 0.0,
            };
            if *total > before {
                lines.push(format!("{name}:{:.6}|c\n", total - before));
            }
        }
        (Value::Gauge(value), _) => {
            if *value < 0.0 {
                // statsd would interpret a signed value as a delta.
                lines.push(format!("{name}:0.000000|g\n"));
            }
            lines.push(format!("{name}:{value:.6}|g\n"));
        }
        (Value::Histogram(snapshot), before) => {
            let before = match before {
                Some(Value::Histogram(before)) if before.count() <= snapshot.count() => Some(before),
                _ => None,
            };
            push_histogram(lines, name, snapshot, before);
        }
    }
}

fn push_histogram(lines: &mut Vec<String>, name: &str, snapshot: &Snapshot, before: Option<&Snapshot>) {
    let total_observed = snapshot.count() - before.map_or(0, Snapshot::count);
    for (position, (count, sum)) in snapshot.buckets.iter().enumerate() {
        let before = before.and_then(|before| before.buckets.get(position));
        let (count_before, sum_before) = before.copied().unwrap_or_default();
        let observed = count.saturating_sub(count_before);
        if observed == 0 {
            continue;
        }
        let mean = (sum - sum_before) / to_f64(observed);
        let sent = observed.min((observed.saturating_mul(TIMES_MAX) / total_observed.max(1)).max(1));
        let rate = if sent < observed {
            format!("|@{}", to_f64(sent) / to_f64(observed))
        } else {
            String::new()
        };
        let line = format!("{name}:{mean:.6}|ms{rate}\n");
        lines.extend((0..sent).map(|_| line.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::Registry;

    #[test]
    fn counters_send_deltas_and_gauges_send_values() {
        let mut registry = Registry::default();
        let counters = registry.counters("b.count", "", &["host", "channel"]);
        let gauge = registry.gauge("a.level", "");
        counters.with(&["h.x:1 |", "ch"]).add(2);
        gauge.set(-1.5);
        let (lines, written) = SentValues::default().since(&registry.collect(), "pre.");
        assert_eq!(
            lines.concat(),
            "pre.a.level:0.000000|g\npre.a.level:-1.500000|g\npre.b.count.h_x_1__.ch:2.000000|c\n"
        );
        gauge.set(0.0);
        let (lines, written) = written.since(&registry.collect(), "pre.");
        assert_eq!(lines, ["pre.a.level:0.000000|g\n"]);
        counters.with(&["h.x:1 |", "ch"]).add(1);
        let (lines, _) = written.since(&registry.collect(), "pre.");
        assert_eq!(lines[1], "pre.b.count.h_x_1__.ch:1.000000|c\n");
        registry.forget("channel", "ch");
        let (_, written) = written.since(&registry.collect(), "pre.");
        counters.with(&["h.x:1 |", "ch"]).add(1);
        let (lines, _) = written.since(&registry.collect(), "pre.");
        assert_eq!(lines[1], "pre.b.count.h_x_1__.ch:1.000000|c\n");
    }

    /// Returns the count and mean that a statsd server computes from a timer's lines.
    fn received(lines: &[String]) -> (f64, f64) {
        let (mut count, mut sum) = (0.0, 0.0);
        for line in lines {
            let (_, value) = line.trim_end().split_once(':').unwrap();
            let (value, rate) = value.split_once("|ms").unwrap();
            count += 1.0 / rate.strip_prefix("|@").map_or(1.0, |rate| rate.parse().unwrap());
            sum += value.parse::<f64>().unwrap();
        }
        (count, sum / to_f64(lines.len() as u64))
    }

    #[test]
    fn histogram_sends_bucket_mean_per_observation() {
        let mut registry = Registry::default();
        let times = registry.histogram("t", "", &[1.0, 2.0]);
        times.observe(0.5);
        times.observe_many(1.5, 3);
        times.observe(2.0);
        let (lines, written) = SentValues::default().since(&registry.collect(), "");
        let mean = "t:1.625000|ms\n";
        assert_eq!(lines, ["t:0.500000|ms\n", mean, mean, mean, mean]);
        times.observe(9.0);
        let (lines, _) = written.since(&registry.collect(), "");
        assert_eq!(lines, ["t:9.000000|ms\n"]);
    }

    #[test]
    fn sampling_preserves_count_and_approximate_mean() {
        let mut registry = Registry::default();
        let times = registry.histogram("t", "", &[0.01, 0.1, 1.0]);
        times.observe_many(0.002, 90_000);
        times.observe_many(0.05, 10_000);
        let (lines, written) = SentValues::default().since(&registry.collect(), "");
        assert_eq!(lines.len(), 500);
        let (count, mean) = received(&lines);
        assert!((count - 100_000.0).abs() < 0.1, "{count}");
        assert!((mean - 0.0068).abs() < 0.0001, "{mean}");
        // One slow block among many fast ones must not be overweighted.
        times.observe_many(0.002, 499);
        times.observe(2.0);
        let (lines, _) = written.since(&registry.collect(), "");
        let (count, mean) = received(&lines);
        assert!(
            (count - 500.0).abs() < 0.1 && (mean - 0.006).abs() < 0.0001,
            "{count}, {mean}"
        );
    }
}
