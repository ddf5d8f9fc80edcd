//! Traces of sampled envelopes for an OpenTelemetry collector (`General.Tracing.*`).
//!
//! ```text
//! intake: sampled? ─> EnvelopeTrace ─ checked ─ enqueued ─ in block n ──> Telemetry::finish ─┐
//! writer: block n from .. to ──────────────────────────> blocks ─────────────────────────────┼─> spans ─> exporter
//! deliver: block n from .. to ─────────────────────────> blocks ─────────────────────────────┘   OTLP over HTTP
//! ```
//!
//! The root span `broadcast` lasts from the receipt of the envelope until it is durable. Below it are `validate`, `order`
//! (to the chain's intake), `consensus` (until its block is handed over to be written), `write`, and `deliver`, the first
//! time that a client was sent the block. All carry the channel, and those of a block its number.
//!
//! | module | holds |
//! |---|---|
//! | `envelope_trace` | [`EnvelopeTrace`]: the times of one envelope so far |
//! | `parent` | [`TraceParent`]: the client's trace, which an envelope's spans join |
//! | `blocks` | when recent blocks were written and delivered |
//! | [`span`] | spans, and their form in OTLP |
//! | `export` | the task that sends them |
//!
//! Off by default; an envelope then costs one comparison. A sampled one is enqueued by itself. Nothing waits for the
//! collector: queues are bounded, and what it does not take in time is dropped and logged.
//!
//! The JSON form of OTLP is written here: the SDK would bring some thirty packages into every build for five kinds of
//! spans.

mod blocks;
mod envelope_trace;
mod export;
mod parent;
pub mod span;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use protos::{BlockNumber, ChannelId};
use supervisor::Task;
use tokio::sync::mpsc;

use crate::config::Tracing;
use blocks::Blocks;
use span::{Period, Span};

pub use envelope_trace::EnvelopeTrace;
pub use parent::TraceParent;

/// Traces that wait for the exporter.
const QUEUE_MAX: usize = 4096;
/// Longest trace of an envelope whose client does not wait for the block.
const TRACE_TIME_MAX: Duration = Duration::from_mins(2);

/// Collects traces and exports them. Clones share everything.
#[derive(Clone, Debug)]
pub struct Telemetry(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// An envelope is sampled if a random number is below this.
    threshold: u64,
    blocks: Mutex<Blocks>,
    queue: mpsc::Sender<Vec<Span>>,
    lost: Arc<export::LostSpans>,
}

/// Why a traced envelope is in no block.
#[derive(Debug, thiserror::Error)]
pub enum EnvelopeLost {
    #[error(transparent)]
    Ticket(#[from] consensus::TicketError),
    #[error("the chain is gone")]
    ChainGone,
    #[error("no outcome within {TRACE_TIME_MAX:?}")]
    Timeout,
}

impl Telemetry {
    /// Starts the exporter. Must be called within a `tokio` runtime.
    pub fn start(settings: &Tracing) -> Self {
        let (queue, queued) = mpsc::channel(QUEUE_MAX);
        let lost = Arc::<export::LostSpans>::default();
        Task::permanent("trace export").spawn(export::run(
            settings.endpoint.clone(),
            queued,
            Arc::clone(&lost),
        ));
        Self(Arc::new(Shared {
            threshold: threshold(settings.sample_ratio),
            blocks: Mutex::default(),
            queue,
            lost,
        }))
    }

    /// Begins the trace of an envelope that was just received, if the client or this node samples it.
    pub fn sample(&self, parent: Option<TraceParent>) -> Option<EnvelopeTrace> {
        let is_sampled = parent.is_some_and(|parent| parent.is_sampled)
            || self.0.threshold == u64::MAX
            || rand::random::<u64>() < self.0.threshold;
        is_sampled.then(|| EnvelopeTrace::begin(SystemTime::now(), parent))
    }

    /// Notes that a block is durable, which was handed over to be written at `since`.
    pub fn written(&self, channel: &ChannelId, number: BlockNumber, since: SystemTime) {
        let period = Period::since(since);
        self.0.blocks.lock().written(channel, number, period);
    }

    /// Notes that a block was sent to a client, from `since` on. Only the first time counts.
    pub fn delivered(&self, channel: &str, number: BlockNumber, since: SystemTime) {
        let period = Period::since(since);
        let waiting = self.0.blocks.lock().delivered(channel, number, period);
        if !waiting.is_empty() {
            self.export(waiting);
        }
    }

    /// Whether a delivery of this block may belong to a trace. Saves reading the clock for other blocks.
    pub fn awaits_delivery(&self, channel: &str, number: BlockNumber) -> bool {
        self.0.blocks.lock().is_undelivered(channel, number)
    }

    /// Ends a trace: the envelope is in this block, or lost.
    pub fn finish(
        &self,
        trace: &EnvelopeTrace,
        channel: &ChannelId,
        outcome: Result<BlockNumber, EnvelopeLost>,
    ) {
        match outcome {
            Ok(number) => {
                let now = SystemTime::now();
                let spans = self.0.blocks.lock().finish(trace, channel, number, now);
                self.export(spans);
            }
            Err(error) => self.refused(trace, channel.as_str(), &error.to_string()),
        }
    }

    /// Ends the trace of an envelope that is in no block.
    pub fn refused(&self, trace: &EnvelopeTrace, channel: &str, reason: &str) {
        self.export(trace.failed(channel, reason, SystemTime::now()));
    }

    /// Ends a trace once `outcome` is known, on a task of its own.
    pub fn finish_later(
        &self,
        trace: EnvelopeTrace,
        channel: ChannelId,
        outcome: impl Future<Output = Result<BlockNumber, EnvelopeLost>> + Send + 'static,
    ) {
        let telemetry = self.clone();
        tokio::spawn(async move {
            let ended = tokio::time::timeout(TRACE_TIME_MAX, outcome).await;
            let outcome = ended.unwrap_or(Err(EnvelopeLost::Timeout));
            telemetry.finish(&trace, &channel, outcome);
        });
    }

    fn export(&self, spans: Vec<Span>) {
        let count = spans.len();
        if self.0.queue.try_send(spans).is_err() {
            self.0
                .lost
                .add(count, "there are more than the collector accepts");
        }
    }
}

/// The share of all numbers that is `ratio`.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "a ratio between 0 and 1 of a range; what is lost is far below a sample's chance"
)]
fn threshold(ratio: f64) -> u64 {
    // The cast saturates: 1 is all of them.
    (ratio.clamp(0.0, 1.0) * u64::MAX as f64) as u64
}

#[cfg(test)]
pub(crate) mod tests;
