//! Envelope intake, which validates envelopes and passes them to their channel's chain.
//!
//! ```text
//! broadcast ── Intake::check ──> pool ── Manager::check_all: signatures of many streams together ─┐
//!     │                                                                                           v
//!     └─────── Intake::enqueue, in stream order ─────────────────────> Chain <── enqueue ── Intake::submit: both for
//! admin ────── Manager::update, one config update ───────────────────────^                  one envelope, on one thread
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `pool` | [`Intake`]: the threads that check the envelopes of all streams |
//! | `check` | the Manager's checks of several batches at once |
//! | `submission` | builds the submission for a valid envelope |
//! | `ordered_config` | config updates that have already been ordered |
//! | `enqueue` | enqueues and counts valid envelopes |
//! | `traced` | traced envelopes |
//! | `config_update` | config updates over REST |
//!
//! The checks themselves are in `processor`. The pool defers config updates and creation requests, which `enqueue`
//! validates in their [turn](super::config_turns).

mod check;
mod config_update;
mod enqueue;
mod ordered_config;
mod pool;
mod submission;
mod traced;

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use consensus::{Chain, Submission};
use logging::Excerpt;
use protos::ChannelId;
use protos::wire::common::Status;

use super::config_turns::Sender;
use crate::metrics::MessageType;

pub use enqueue::Enqueued;
pub use pool::{CheckError, CheckedBatch, Intake, PendingCheck};
pub use traced::TracedEnvelope;

/// The results for a batch, in order, up to and including the first rejection.
pub type Verdicts = Vec<Result<CheckedEnvelope, Refusal>>;

/// Checks envelopes for the channels of a node.
pub trait Checker: Send + Sync {
    /// Validates the batches of several streams together, and reports each batch's results with its index as soon as
    /// they are known. CPU-intensive.
    fn check_all(&self, batches: &[Vec<Bytes>], now: SystemTime, report: &mut dyn FnMut(usize, Verdicts));

    /// Like [`check_all`](Self::check_all), but defers the checks that can take long.
    fn check_quickly(
        &self,
        batches: &[Vec<Bytes>],
        now: SystemTime,
        report: &mut dyn FnMut(usize, Vec<Outcome>),
    ) {
        self.check_all(batches, now, &mut |index, verdicts| {
            report(index, verdicts.into_iter().map(Outcome::Decided).collect());
        });
    }

    fn check(&self, batch: Vec<Bytes>, now: SystemTime) -> Verdicts {
        let mut verdicts = Vec::new();
        self.check_all(&[batch], now, &mut |_, checked| verdicts = checked);
        verdicts
    }
}

/// The result of the quick checks for one envelope.
pub enum Outcome {
    Decided(Result<CheckedEnvelope, Refusal>),
    Deferred(DeferredUpdate),
}

/// A config update or creation request that must still pass [`Checker::check`].
pub struct DeferredUpdate {
    /// The request as it was received.
    request: Bytes,
    /// The channel that would order it.
    channel: ChannelId,
    sender: Sender,
}

/// An envelope that passed all checks.
#[derive(Clone)]
pub struct CheckedEnvelope {
    /// The channel named in the envelope header.
    pub channel: ChannelId,
    pub chain: Arc<dyn Chain>,
    /// The message type in the envelope header.
    pub kind: MessageType,
    /// The transaction ID in the envelope header, for the log.
    pub tx_id: String,
    /// The submission for the chain to order.
    pub submission: Submission,
}

/// A rejected envelope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub status: Status,
    pub info: String,
    /// The channel named in the header; empty if the header cannot be decoded.
    pub channel: String,
    /// The message type in the envelope header, if the header can be decoded.
    pub kind: MessageType,
    /// The transaction ID in the envelope header; empty if it is unknown.
    pub tx_id: String,
    /// The metric label.
    pub reason: &'static str,
}

impl Refusal {
    /// Creates the rejection for a valid envelope that was not enqueued or was lost.
    pub fn unavailable(
        channel: &ChannelId,
        kind: MessageType,
        tx_id: &str,
        reason: &'static str,
        error: &dyn std::fmt::Display,
    ) -> Self {
        Self {
            status: Status::ServiceUnavailable,
            info: Excerpt::message(error).into(),
            channel: channel.to_string(),
            kind,
            tx_id: tx_id.to_owned(),
            reason,
        }
    }
}
