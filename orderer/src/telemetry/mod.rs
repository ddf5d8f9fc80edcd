//! Traces of sampled envelopes for an OpenTelemetry collector (`General.Tracing.*`).
//!
//! ```text
//! intake: sampled? ─> EnvelopeTrace ─ checked ─ enqueued ─ in block n ──> Telemetry::finish ─┐
//! writer: block n from .. to ──────────────────────────> blocks ─────────────────────────────┼─> spans ─> exporter
//! deliver: block n from .. to ─────────────────────────> blocks ─────────────────────────────┘   OTLP over HTTP
//! ```
//!
//! The root span `broadcast` lasts from receipt of the envelope until it is durable. Its children are `validate`,
//! `order` (until the chain accepts it), `consensus` (until its block is passed to the writer), `write`, and `deliver`
//! (the first delivery of the block to a client). All spans carry the channel, and block-related spans also carry the
//! block number.
//!
//! | module | contents |
//! |---|---|
//! | `envelope_trace` | [`EnvelopeTrace`]: the timestamps of one envelope |
//! | `parent` | [`TraceParent`]: the client's trace, which an envelope's spans join |
//! | `blocks` | when recent blocks were written and delivered |
//! | [`span`] | spans and their OTLP encoding |
//! | `export` | the task that sends spans |
//!
//! Tracing is off by default, which costs one comparison per envelope. A sampled envelope is enqueued individually.
//! Nothing waits for the collector: queues are bounded, and spans that it does not accept in time are dropped and
//! logged.
//!
//! The OTLP JSON encoding is implemented here, because the SDK would add about thirty packages to every build for five
//! kinds of spans.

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

/// Maximum number of traces queued for the exporter.
const QUEUE_MAX: usize = 4096;
/// Trace timeout for an envelope whose client does not wait for the block.
const TRACE_TIMEOUT: Duration = Duration::from_mins(2);

/// Collects and exports traces. Clones share the same state.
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

/// Why a traced envelope was not included in a block.
#[derive(Debug, thiserror::Error)]
pub enum EnvelopeLost {
    #[error(transparent)]
    Ticket(#[from] consensus::TicketError),
    #[error("the chain has stopped")]
    ChainGone,
    #[error("timed out after {TRACE_TIMEOUT:?} waiting for the ordering result")]
    Timeout,
}

impl Telemetry {
    /// Starts the exporter, whose traces carry the name `node`. Must be called within a `tokio` runtime.
    pub fn start(settings: &Tracing, node: String) -> Self {
        let (queue, queued) = mpsc::channel(QUEUE_MAX);
        let lost = Arc::<export::LostSpans>::default();
        Task::permanent("trace export").spawn(export::run(
            settings.endpoint.clone(),
            node,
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

    /// Records that a block, passed to the writer at `since`, is now durable.
    pub fn written(&self, channel: &ChannelId, number: BlockNumber, since: SystemTime) {
        let period = Period::since(since);
        self.0.blocks.lock().written(channel, number, period);
    }

    /// Records a delivery of a block that started at `since`. Only the first delivery is traced.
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

    /// Ends a trace with the number of the envelope's block, or with the reason why the envelope was lost.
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

    /// Ends the trace of an envelope that was not included in a block.
    pub fn refused(&self, trace: &EnvelopeTrace, channel: &str, reason: &str) {
        self.export(trace.failed(channel, reason, SystemTime::now()));
    }

    /// Ends a trace in a separate task once `outcome` is known.
    pub fn finish_later(
        &self,
        trace: EnvelopeTrace,
        channel: ChannelId,
        outcome: impl Future<Output = Result<BlockNumber, EnvelopeLost>> + Send + 'static,
    ) {
        let telemetry = self.clone();
        tokio::spawn(async move {
            let ended = tokio::time::timeout(TRACE_TIMEOUT, outcome).await;
            let outcome = ended.unwrap_or(Err(EnvelopeLost::Timeout));
            telemetry.finish(&trace, &channel, outcome);
        });
    }

    fn export(&self, spans: Vec<Span>) {
        let count = spans.len();
        if self.0.queue.try_send(spans).is_err() {
            self.0.lost.add(count, "the export queue is full");
        }
    }
}

/// Scales `ratio` to the range of `u64`.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "the ratio is between 0 and 1, and the precision loss is negligible for sampling"
)]
fn threshold(ratio: f64) -> u64 {
    // The cast saturates, so a ratio of 1 samples everything.
    (ratio.clamp(0.0, 1.0) * u64::MAX as f64) as u64
}

#[cfg(test)]
pub(crate) mod tests;
