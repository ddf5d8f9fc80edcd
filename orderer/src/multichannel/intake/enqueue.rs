//! Passes validated envelopes to their chains in order and updates the metrics.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use consensus::{Chain, EnqueueError, Submission, Tickets};
use identity::{SignError, SigningIdentity};
use protos::ChannelId;
use protos::status::INTAKE_PAUSED;
use protos::wire::common::{HeaderType, Status};

use super::{CheckedBatch, CheckedEnvelope, DeferredUpdate, Intake, Outcome, Refusal, TracedEnvelope};
use crate::config::Acknowledge;
use crate::metrics::channel::ResponseSeries;
use crate::metrics::{Counter, MessageType};
use crate::telemetry::EnvelopeTrace;

/// How long a client waits for free disk space or for the HSM before it is rejected.
const FULL_DISK_TIMEOUT: Duration = Duration::from_secs(2);

/// Envelopes of one channel that its chain has accepted.
pub struct Enqueued {
    pub channel: ChannelId,
    /// The message type in the envelope headers.
    pub kind: MessageType,
    pub count: usize,
    /// The transaction ID of each envelope, for the log.
    pub tx_ids: Vec<String>,
    /// Each ticket resolves when its envelope is durable or lost.
    pub tickets: Tickets,
    /// Counts envelopes that receive a SUCCESS response.
    pub processed: Counter,
    /// Set if the run consists of a single traced envelope.
    pub traced: Option<TracedEnvelope>,
}

/// The reason a chain did not accept envelopes. The message is returned to the client.
#[derive(Debug, thiserror::Error)]
enum NotEnqueued {
    #[error(transparent)]
    Chain(EnqueueError),
    #[error("{INTAKE_PAUSED}: this node's disk is full")]
    DiskFull,
    #[error("{INTAKE_PAUSED}: {0}")]
    Hsm(SignError),
}

impl NotEnqueued {
    /// Returns the metric label for this error.
    fn reason(&self) -> &'static str {
        match self {
            Self::Chain(EnqueueError::NotStarted) => "not_started",
            Self::Chain(EnqueueError::Halted) => "halted",
            Self::Chain(EnqueueError::Failed(_)) => "chain_failed",
            Self::Chain(EnqueueError::NoLeader { .. }) => "no_leader",
            Self::DiskFull => "disk_full",
            Self::Hsm(_) => "unavailable",
        }
    }
}

/// Consecutive accepted envelopes, a deferred update, or the rejection that follows them. A traced run has only
/// one envelope.
enum Run {
    Accepted(Accepted, Option<EnvelopeTrace>),
    Refused(Refusal, Option<EnvelopeTrace>),
    Deferred(DeferredUpdate, Option<EnvelopeTrace>),
}

struct Accepted {
    channel: ChannelId,
    chain: Arc<dyn Chain>,
    kind: MessageType,
    tx_ids: Vec<String>,
    submissions: Vec<Submission>,
}

impl Accepted {
    fn new(first: CheckedEnvelope, capacity: usize) -> Self {
        let mut submissions = Vec::with_capacity(capacity);
        submissions.push(first.submission);
        Self {
            channel: first.channel,
            chain: first.chain,
            kind: first.kind,
            tx_ids: vec![first.tx_id],
            submissions,
        }
    }
}

impl Intake {
    /// Passes a batch to its chains and reports the results in order, stopping at the first rejection. Waits while a
    /// chain is full. Returns false if the stream has ended: after a rejection, or once `report` returns false.
    pub async fn enqueue(
        &self,
        batch: CheckedBatch,
        level: Acknowledge,
        mut report: impl FnMut(Result<Enqueued, Refusal>) -> bool,
    ) -> bool {
        let (check_time, checked_at) = (batch.check_time, batch.checked_at);
        for run in runs(batch.outcomes, batch.traces) {
            let result = self.enqueue_run(run, level, check_time, checked_at).await;
            let is_refused = result.is_err();
            if !report(result) || is_refused {
                return false;
            }
        }
        true
    }

    /// Enqueues a batch of one envelope.
    pub(super) async fn enqueue_only(
        &self,
        batch: CheckedBatch,
        level: Acknowledge,
    ) -> Option<Result<Enqueued, Refusal>> {
        let run = runs(batch.outcomes, batch.traces).pop()?;
        Some(
            self.enqueue_run(run, level, batch.check_time, batch.checked_at)
                .await,
        )
    }

    async fn enqueue_run(
        &self,
        run: Run,
        level: Acknowledge,
        mut check_time: Duration,
        mut checked_at: Instant,
    ) -> Result<Enqueued, Refusal> {
        let (accepted, trace) = match run {
            Run::Accepted(accepted, trace) => (Ok(accepted), trace),
            Run::Refused(refusal, trace) => (Err(refusal), trace),
            Run::Deferred(update, mut trace) => {
                let started_at = Instant::now();
                // Boxed, so that the futures of other envelopes stay small.
                let verdict = Box::pin(self.check_deferred(update)).await;
                checked_at = Instant::now();
                check_time += checked_at - started_at;
                trace.iter_mut().for_each(EnvelopeTrace::checked);
                (verdict.map(|checked| Accepted::new(checked, 1)), trace)
            }
        };
        let Accepted {
            channel,
            chain,
            kind,
            tx_ids,
            mut submissions,
        } = match accepted {
            Ok(accepted) => accepted,
            Err(refusal) => {
                self.count_refused_check(&refusal, check_time);
                self.trace_refused(trace, &refusal);
                return Err(refusal);
            }
        };
        for submission in &mut submissions {
            submission.needs_save = level == Acknowledge::Accepted;
        }
        let count = submissions.len();
        let counted = self.count_checks(&channel, kind, count, check_time);
        let tickets = match self.offer(&*chain, submissions).await {
            Ok(tickets) => tickets,
            Err(error) => {
                self.count_not_enqueued(&channel, &*chain, count);
                let refusal = Refusal::unavailable(&channel, kind, &tx_ids[0], error.reason(), &error);
                self.trace_refused(trace, &refusal);
                return Err(refusal);
            }
        };
        counted.enqueue.observe_since(checked_at, to_count(count));
        let traced = trace.zip(self.node.telemetry.clone());
        let traced = traced.map(|(mut trace, telemetry)| {
            trace.enqueued();
            let channel = channel.clone();
            TracedEnvelope {
                telemetry,
                trace,
                channel,
            }
        });
        Ok(Enqueued {
            channel,
            kind,
            count,
            tx_ids,
            tickets,
            processed: counted.processed,
            traced,
        })
    }

    /// Repeats all checks when it is the update's turn, because the config may have changed by then.
    async fn check_deferred(&self, update: DeferredUpdate) -> Result<CheckedEnvelope, Refusal> {
        let DeferredUpdate {
            request,
            channel,
            sender,
        } = update;
        let (checker, bytes) = (Arc::clone(&self.checker), request.len());
        let check = move || {
            checker
                .check(vec![request], SystemTime::now())
                .pop()
                .expect("each envelope has a verdict")
        };
        let verdict = self.node.config_turns.run(&channel, sender, bytes, check).await;
        verdict.unwrap_or_else(|error| {
            let kind = MessageType::from_header_type(HeaderType::ConfigUpdate as i32);
            Err(Refusal::unavailable(&channel, kind, "", "unavailable", &error))
        })
    }

    /// Waits while the chain is full. Waits for a bounded time while the disk is full or the HSM is failing.
    async fn offer(&self, chain: &dyn Chain, submissions: Vec<Submission>) -> Result<Tickets, NotEnqueued> {
        let space = &self.node.space;
        let accepted = async {
            space.available().await;
            chain.enqueue_all(submissions).await
        };
        tokio::select! {
            biased;
            accepted = accepted => accepted.map_err(NotEnqueued::Chain),
            () = space.full_for(FULL_DISK_TIMEOUT) => Err(NotEnqueued::DiskFull),
            fault = hsm_fault(&self.node.identity) => Err(NotEnqueued::Hsm(fault)),
        }
    }

    fn trace_refused(&self, trace: Option<EnvelopeTrace>, refusal: &Refusal) {
        if let Some((telemetry, trace)) = self.node.telemetry.as_ref().zip(trace) {
            telemetry.refused(&trace, &refusal.channel, &refusal.info);
        }
    }

    /// Records metrics for envelopes that passed validation, with one lookup per run.
    fn count_checks(
        &self,
        channel: &ChannelId,
        kind: MessageType,
        count: usize,
        time: Duration,
    ) -> ResponseSeries {
        let (seconds, count) = (time.as_secs_f64(), to_count(count));
        let metrics = &self.node.metrics;
        let counted = match metrics.channel(channel.as_str()) {
            Some(channel) => {
                channel.validated().observe_many(seconds, count);
                channel.accepted(kind).clone()
            }
            // The channel was just removed.
            None => metrics.response_series(channel.as_str(), kind, Status::Success),
        };
        counted.validate.observe_many(seconds, count);
        counted
    }

    fn count_refused_check(&self, refusal: &Refusal, time: Duration) {
        let metrics = &self.node.metrics;
        let counted = metrics.response_series(&refusal.channel, refusal.kind, refusal.status);
        counted.validate.observe_time(time);
        if let Some(channel) = metrics.channel(&refusal.channel) {
            channel.validated().observe_time(time);
        }
    }

    fn count_not_enqueued(&self, channel: &ChannelId, chain: &dyn Chain, count: usize) {
        let has_cluster = chain.status().cluster.is_some();
        let counted = self.node.metrics.channel(channel.as_str());
        if let Some(channel) = counted.filter(|_| has_cluster) {
            channel.raft().proposal_failures.add(to_count(count));
        }
    }
}

/// Completes when an HSM failure is detected. Used for already admitted envelopes that are waiting on a full chain.
async fn hsm_fault(identity: &SigningIdentity) -> SignError {
    while identity.has_external_key() {
        tokio::time::sleep(FULL_DISK_TIMEOUT).await;
        if let Some(fault) = identity.fault() {
            return fault;
        }
    }
    std::future::pending().await
}

fn to_count(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

/// Groups adjacent envelopes of the same chain and type. A traced envelope gets its own run, and a rejection is the
/// last run.
fn runs(outcomes: Vec<Outcome>, traces: Vec<(usize, EnvelopeTrace)>) -> Vec<Run> {
    let mut runs = Vec::with_capacity(1);
    let count = outcomes.len();
    let mut traces = traces.into_iter().peekable();
    for (index, outcome) in outcomes.into_iter().enumerate() {
        let trace = traces.next_if(|(of, _)| *of == index).map(|(_, trace)| trace);
        match (outcome, runs.last_mut()) {
            (Outcome::Decided(Ok(next)), Some(Run::Accepted(last, None)))
                if Arc::ptr_eq(&last.chain, &next.chain) && last.kind == next.kind && trace.is_none() =>
            {
                last.tx_ids.push(next.tx_id);
                last.submissions.push(next.submission);
            }
            (Outcome::Decided(Ok(next)), _) => runs.push(Run::Accepted(Accepted::new(next, count), trace)),
            (Outcome::Deferred(update), _) => runs.push(Run::Deferred(update, trace)),
            (Outcome::Decided(Err(refusal)), _) => {
                runs.push(Run::Refused(refusal, trace));
                break;
            }
        }
    }
    runs
}
