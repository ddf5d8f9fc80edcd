//! Reports the results of a load run.

use std::fmt;
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

use crate::LoadSpec;
use crate::follow::FollowReport;
use crate::send::{Loss, Outcome};
use crate::tally::Tally;
use sdk::broadcast::Acknowledge;
use sdk::envelope::EnvelopeSigner;

/// The results of a load run. Serialized as one JSON object.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LoadReport {
    /// Whether each acknowledged envelope was delivered exactly once, without errors, and the run was not
    /// interrupted.
    pub ok: bool,
    /// Whether the run was ended early.
    pub interrupted: bool,
    /// The channels.
    pub channels: Vec<String>,
    /// Meaning of SUCCESS: `accepted`, `committed`, or `default` for the node's setting.
    pub acknowledge: &'static str,
    /// Key types of the signers, such as `Ed25519`.
    pub key: String,
    /// Requested envelopes per second, or `None` for an unlimited rate.
    pub rate: Option<u32>,
    /// Envelopes to send.
    pub envelopes: usize,
    /// Size in bytes of each envelope's data.
    pub payload_bytes: usize,
    /// Number of broadcast streams, or the number of connections if `one_by_one` is set.
    pub streams: usize,
    /// Whether each envelope had its own stream.
    pub one_by_one: bool,
    /// Maximum number of in-flight envelopes per stream.
    pub in_flight_max: usize,
    /// Number of envelopes sent.
    pub sent: u64,
    /// Envelopes acknowledged with SUCCESS.
    pub acknowledged: u64,
    /// Envelopes sent and never acknowledged, because their orderer was lost or refused them. Each may be in a block,
    /// at most once.
    pub unanswered: u64,
    /// Envelopes resent after the first copy was known to be lost.
    pub resent: u64,
    /// Distinct envelopes found in blocks.
    pub delivered: u64,
    /// Acknowledged envelopes that were not found in any block.
    pub missing: u64,
    /// Whether each chain was read up to the newest block at the time of the last response. If not, missing envelopes
    /// may be in later blocks.
    pub read_to_tip: bool,
    /// Envelopes found more than once.
    pub duplicated: u64,
    /// Number of block entries submitted by other clients.
    pub foreign: u64,
    /// Blocks seen.
    pub blocks: u64,
    /// Seconds spent on signing, before the clock started.
    pub signing_seconds: f64,
    /// Seconds from the first send to the last delivery.
    pub seconds: f64,
    /// Delivered envelopes per second.
    pub throughput: f64,
    /// CPU time of the node from the first envelope to the end; `None` if its process is unknown.
    pub node_cpu_seconds: Option<f64>,
    /// CPU time of the node per delivered envelope, in microseconds.
    pub node_cpu_us_each: Option<f64>,
    /// Time from sending an envelope to receiving its block. If a rate is set, the time is measured from the envelope's
    /// scheduled send time.
    pub delivery: Latency,
    /// Time from sending an envelope to its acknowledgement, measured from the same starting point as `delivery`.
    pub acknowledgement: Latency,
    /// The reasons that streams failed over to another orderer.
    pub losses: Vec<String>,
    /// Errors.
    pub failures: Vec<String>,
}

/// Latencies in milliseconds.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Latency {
    /// Median.
    pub p50_ms: f64,
    /// 90th percentile.
    pub p90_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
    /// Maximum.
    pub max_ms: f64,
}

/// Number of significant digits recorded for latencies.
const DIGITS: u8 = 3;

impl Latency {
    pub(crate) fn from_times(times: impl Iterator<Item = Duration>) -> Self {
        // Three digits are always valid.
        let Ok(mut histogram) = Histogram::<u64>::new(DIGITS) else {
            return Self::default();
        };
        for time in times {
            // The histogram grows as needed, and its range exceeds any duration here.
            let _ = histogram.record(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
        }
        let at = |quantile| milliseconds(histogram.value_at_quantile(quantile));
        Self {
            p50_ms: at(0.5),
            p90_ms: at(0.9),
            p99_ms: at(0.99),
            max_ms: milliseconds(histogram.max()),
        }
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "a latency stays far below 2^52 microseconds"
)]
fn milliseconds(micros: u64) -> f64 {
    micros as f64 / 1000.0
}

/// Results other than the tally.
pub(crate) struct Run {
    pub(crate) node_cpu: Option<Duration>,
    pub(crate) signing_time: Duration,
    pub(crate) outcome: Outcome,
    pub(crate) resent: u64,
    pub(crate) followed: FollowReport,
}

pub(crate) fn build_report(spec: &LoadSpec, tally: &Tally, run: Run) -> LoadReport {
    let Run {
        node_cpu,
        signing_time,
        outcome: Outcome { mut failures, losses },
        resent,
        followed,
    } = run;
    failures.extend(followed.failures);
    let outcomes: Vec<_> = tally.outcomes().collect();
    let count = |test: &dyn Fn(&super::tally::EnvelopeOutcome) -> bool| {
        outcomes
            .iter()
            .filter(|outcome| test(outcome))
            .count()
            .try_into()
            .unwrap_or(u64::MAX)
    };
    let missing = count(&|outcome| outcome.acknowledged.is_some() && outcome.deliveries == 0);
    let duplicated = count(&|outcome| outcome.deliveries > 1);
    let delivered: u64 = count(&|outcome| outcome.deliveries > 0);
    let last_delivered = tally.last_delivery();
    let interrupted = tally.progress().is_stopped();
    LoadReport {
        ok: missing == 0 && duplicated == 0 && failures.is_empty() && !interrupted,
        interrupted,
        channels: spec
            .channels()
            .iter()
            .map(|signer| signer.channel().to_string())
            .collect(),
        acknowledge: spec.acknowledge.map_or("default", Acknowledge::as_str),
        key: keys(spec),
        rate: spec.rate,
        envelopes: spec.envelopes,
        payload_bytes: spec.payload_bytes,
        streams: spec.streams,
        one_by_one: spec.one_by_one,
        in_flight_max: spec.in_flight_max,
        sent: count(&|_| true),
        acknowledged: count(&|outcome| outcome.acknowledged.is_some()),
        unanswered: count(&|outcome| outcome.acknowledged.is_none()),
        resent,
        delivered,
        missing,
        read_to_tip: followed.whole,
        duplicated,
        foreign: followed.seen.foreign,
        blocks: followed.seen.blocks,
        signing_seconds: signing_time.as_secs_f64(),
        seconds: last_delivered.as_secs_f64(),
        throughput: per_second(delivered, last_delivered),
        node_cpu_seconds: node_cpu.map(|time| time.as_secs_f64()),
        node_cpu_us_each: node_cpu
            .filter(|_| delivered > 0)
            .map(|time| micros_each(time, delivered)),
        delivery: Latency::from_times(outcomes.iter().filter_map(|outcome| outcome.delivered)),
        acknowledgement: Latency::from_times(outcomes.iter().filter_map(|outcome| outcome.acknowledged)),
        losses: losses.iter().map(|loss| describe_loss(spec, loss)).collect(),
        failures,
    }
}

fn describe_loss(spec: &LoadSpec, loss: &Loss) -> String {
    let address = spec
        .targets
        .get(loss.target)
        .map(|target| target.address.to_string());
    format!("{}: {}", address.unwrap_or_default(), loss.reason)
}

/// Returns the distinct key types of the signers.
fn keys(spec: &LoadSpec) -> String {
    let mut names: Vec<_> = spec.signers.iter().map(EnvelopeSigner::key_name).collect();
    names.sort_unstable();
    names.dedup();
    names.join(" and ")
}

#[expect(clippy::cast_precision_loss, reason = "counts stay far below 2^52")]
pub(crate) fn per_second(count: u64, time: Duration) -> f64 {
    if time.is_zero() {
        return 0.0;
    }
    count as f64 / time.as_secs_f64()
}

#[expect(clippy::cast_precision_loss, reason = "counts stay far below 2^52")]
fn micros_each(time: Duration, count: u64) -> f64 {
    time.as_secs_f64() * 1e6 / count as f64
}

impl LoadReport {
    fn headline(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = self.rate.map(|rate| format!(" at {rate}/s"));
        writeln!(
            f,
            "sent            {} of {} envelopes of {} bytes to {}{}{}",
            self.sent,
            self.envelopes,
            self.payload_bytes,
            self.channels.join(", "),
            rate.unwrap_or_default(),
            if self.interrupted {
                ", then interrupted"
            } else {
                ""
            },
        )?;
        let streams = if self.one_by_one {
            format!("one stream per envelope, {} connections", self.streams)
        } else {
            format!("{} streams", self.streams)
        };
        writeln!(
            f,
            "with            {} keys, {streams}, {} in flight each, acknowledge {}",
            self.key, self.in_flight_max, self.acknowledge
        )
    }
}

impl fmt::Display for LoadReport {
    /// Formats the report as human-readable text.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.headline(f)?;
        writeln!(
            f,
            "throughput      {:.0} envelopes/s ({} delivered in {:.2} s, {} blocks)",
            self.throughput, self.delivered, self.seconds, self.blocks
        )?;
        if let Some((all, each)) = self.node_cpu_seconds.zip(self.node_cpu_us_each) {
            writeln!(
                f,
                "node            {each:.1} us of CPU time per envelope ({all:.2} s)"
            )?;
        }
        let since = self.rate.map_or("", |_| " from the scheduled send time");
        for (name, latency) in [
            ("delivered", self.delivery),
            ("acknowledged", self.acknowledgement),
        ] {
            writeln!(
                f,
                "{name:<15} p50 {:.1} ms, p90 {:.1} ms, p99 {:.1} ms, max {:.1} ms{since}",
                latency.p50_ms, latency.p90_ms, latency.p99_ms, latency.max_ms
            )?;
        }
        write!(
            f,
            "delivery        {} acknowledged, {} missing, {} duplicated",
            self.acknowledged, self.missing, self.duplicated
        )?;
        for loss in &self.losses {
            write!(f, "\nlost            {loss}")?;
        }
        for failure in &self.failures {
            write!(f, "\nfailure         {failure}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_are_reported_in_milliseconds() {
        let times = (1..=100).map(Duration::from_millis);
        let latency = Latency::from_times(times);
        for (got, expected) in [
            (latency.p50_ms, 50.0),
            (latency.p90_ms, 90.0),
            (latency.p99_ms, 99.0),
            (latency.max_ms, 100.0),
        ] {
            assert!((got - expected).abs() < 0.2, "{got} should be {expected}");
        }
    }
}
