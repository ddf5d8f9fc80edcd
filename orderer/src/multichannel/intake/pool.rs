//! The threads that check the envelopes of all streams.
//!
//! Streams are isolated: a bad signature rejects only its envelope, and a panic closes only its stream.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::slice;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use futures::FutureExt as _;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};

use super::{Checker, Enqueued, Outcome, Refusal};
use crate::config::Acknowledge;
use crate::multichannel::node_context::NodeContext;
use crate::processor::verify_pool::{VerifyPool, Work, panic_text};
use crate::telemetry::{EnvelopeTrace, TraceParent};

/// Maximum number of queued batches per thread. More would only add latency.
const BATCHES_PER_THREAD_MAX: usize = 16;

/// Checks envelopes and hands them to their chains.
pub struct Intake {
    pub(super) node: Arc<NodeContext>,
    pub(super) checker: Arc<dyn Checker>,
    pool: VerifyPool<QueuedBatch>,
    slots: Arc<Semaphore>,
}

/// Why a batch was not checked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckError {
    /// A check panicked. Contains the panic message.
    #[error("internal error while validating the envelope: {0}")]
    Panicked(String),
    /// The checker returned no result, which is a bug.
    #[error("internal error: validation returned no result for the envelope")]
    NoVerdict,
    /// The pool's threads have exited.
    #[error("the validation threads have stopped")]
    Stopped,
}

/// A batch with the results of its checks.
pub struct CheckedBatch {
    pub(super) outcomes: Vec<Outcome>,
    pub(super) check_time: Duration,
    pub(super) checked_at: Instant,
    /// Traces of sampled envelopes, with their index in the batch.
    pub(super) traces: Vec<(usize, EnvelopeTrace)>,
}

/// The result for a batch in the pool. Dropping it does not stop the checks.
pub struct PendingCheck<T>(oneshot::Receiver<Result<T, CheckError>>);

impl<T> PendingCheck<T> {
    fn new() -> (oneshot::Sender<Result<T, CheckError>>, Self) {
        let (sender, receiver) = oneshot::channel();
        (sender, Self(receiver))
    }

    pub async fn result(self) -> Result<T, CheckError> {
        self.0.await.unwrap_or(Err(CheckError::Stopped))
    }
}

struct QueuedBatch {
    envelopes: Vec<Bytes>,
    request: CheckRequest,
}

impl Work for QueuedBatch {
    fn envelopes(&self) -> usize {
        self.envelopes.len()
    }
}

struct CheckRequest {
    traces: Vec<(usize, EnvelopeTrace)>,
    /// Called on the thread that has checked the batch.
    on_done: Box<dyn FnOnce(Result<CheckedBatch, CheckError>) + Send>,
}

impl CheckRequest {
    fn complete(self, outcomes: Vec<Outcome>, started_at: Instant) {
        let Self { mut traces, on_done } = self;
        let checked_at = Instant::now();
        for (_, trace) in &mut traces {
            trace.checked();
        }
        on_done(Ok(CheckedBatch {
            outcomes,
            check_time: checked_at - started_at,
            checked_at,
            traces,
        }));
    }
}

impl Intake {
    /// Starts `threads` threads (at least one) that run `checker`.
    ///
    /// # Errors
    /// Returns an error if a thread cannot be spawned.
    pub fn start(threads: usize, checker: Arc<dyn Checker>, node: Arc<NodeContext>) -> std::io::Result<Self> {
        Ok(Self {
            node,
            checker: Arc::clone(&checker),
            pool: VerifyPool::start(threads, move |batches| check_batches(&*checker, batches))?,
            slots: Arc::new(Semaphore::new(threads.max(1) * BATCHES_PER_THREAD_MAX)),
        })
    }

    /// Submits a batch to the pool, waiting while the pool is full. Pass the result to [`enqueue`](Self::enqueue).
    pub async fn check(&self, batch: Vec<Bytes>, parent: Option<TraceParent>) -> PendingCheck<CheckedBatch> {
        let traces = self.sample(batch.len(), parent);
        let slot = Arc::clone(&self.slots).acquire_owned().await;
        let (sender, pending) = PendingCheck::new();
        self.put(batch, traces, move |checked| {
            drop(slot);
            // Fails if the stream has ended.
            let _ = sender.send(checked);
        });
        pending
    }

    /// Validates the only envelope of a stream and enqueues it, both on the same pool thread. The envelope is ordered
    /// even if the client disconnects in the meantime.
    pub async fn submit(
        self: &Arc<Self>,
        envelope: Bytes,
        level: Acknowledge,
        parent: Option<TraceParent>,
    ) -> Result<Result<Enqueued, Refusal>, CheckError> {
        let (sender, pending) = PendingCheck::new();
        let (intake, runtime) = (Arc::clone(self), Handle::current());
        self.put(vec![envelope], self.sample(1, parent), move |checked| {
            let mut enqueuing = Box::pin(async move {
                let result = match checked {
                    Ok(batch) => intake
                        .enqueue_only(batch, level)
                        .await
                        .ok_or(CheckError::NoVerdict),
                    Err(error) => Err(error),
                };
                // Fails if the client has disconnected.
                let _ = sender.send(result);
            });
            // A chain may have to wait, which requires the runtime's timers.
            let _entered = runtime.enter();
            if enqueuing.as_mut().now_or_never().is_none() {
                // Free this thread to check other envelopes.
                tokio::spawn(enqueuing);
            }
        });
        pending.result().await
    }

    /// Never blocks: callers bound the number of queued batches.
    fn put(
        &self,
        envelopes: Vec<Bytes>,
        traces: Vec<(usize, EnvelopeTrace)>,
        on_done: impl FnOnce(Result<CheckedBatch, CheckError>) + Send + 'static,
    ) {
        let on_done = Box::new(on_done);
        let request = CheckRequest { traces, on_done };
        self.pool.put(QueuedBatch { envelopes, request });
    }

    /// Starts a trace for each sampled envelope.
    fn sample(&self, count: usize, parent: Option<TraceParent>) -> Vec<(usize, EnvelopeTrace)> {
        let Some(telemetry) = &self.node.telemetry else {
            return Vec::new();
        };
        let traces = (0..count).filter_map(|index| Some((index, telemetry.sample(parent)?)));
        traces.collect()
    }
}

/// Checks batches together. After a panic, each batch without results is checked separately, so that only the offending
/// batch fails.
fn check_batches(checker: &dyn Checker, batches: Vec<QueuedBatch>) {
    let parts = batches
        .into_iter()
        .map(|batch| (batch.envelopes, Some(batch.request)));
    let (batches, mut requests): (Vec<_>, Vec<_>) = parts.unzip();
    if check(checker, &batches, &mut requests).is_ok() {
        return;
    }
    for (batch, request) in batches.iter().zip(&mut requests) {
        if request.is_none() {
            continue;
        }
        let result = check(checker, slice::from_ref(batch), slice::from_mut(request));
        if let (Err(error), Some(request)) = (result, request.take()) {
            (request.on_done)(Err(error));
        }
    }
}

/// Checks batches together, and completes each request as soon as its results are known.
fn check(
    checker: &dyn Checker,
    batches: &[Vec<Bytes>],
    requests: &mut [Option<CheckRequest>],
) -> Result<(), CheckError> {
    let started_at = Instant::now();
    let mut report = |index: usize, outcomes: Vec<Outcome>| {
        if let Some(request) = requests.get_mut(index).and_then(Option::take) {
            request.complete(outcomes, started_at);
        }
    };
    let checking = || checker.check_quickly(batches, SystemTime::now(), &mut report);
    // Results of a partially checked batch are discarded.
    catch_unwind(AssertUnwindSafe(checking)).map_err(|panic| CheckError::Panicked(panic_text(&*panic)))
}

#[cfg(test)]
mod tests {
    use protos::wire::common::Status;

    use super::*;
    use crate::metrics::MessageType;
    use crate::multichannel::intake::Verdicts;
    use crate::testing;

    /// A stub checker that rejects each message, using the message's text as the reason. Panics on the message `panic`.
    struct Echo;

    impl Checker for Echo {
        fn check_all(&self, batches: &[Vec<Bytes>], _: SystemTime, report: &mut dyn FnMut(usize, Verdicts)) {
            for (index, batch) in batches.iter().enumerate() {
                report(index, batch.iter().map(|message| Err(echo(message))).collect());
            }
        }
    }

    fn echo(message: &[u8]) -> Refusal {
        assert_ne!(message, b"panic", "as asked");
        Refusal {
            status: Status::BadRequest,
            info: String::from_utf8_lossy(message).into_owned(),
            channel: String::new(),
            kind: MessageType::default(),
            tx_id: String::new(),
            reason: "as_asked",
        }
    }

    fn texts(checked: CheckedBatch) -> Vec<String> {
        let text = |outcome| match outcome {
            Outcome::Decided(Err(refusal)) => refusal.info,
            _ => panic!("expected a refusal"),
        };
        checked.outcomes.into_iter().map(text).collect()
    }

    fn queued(text: &'static str) -> (QueuedBatch, PendingCheck<CheckedBatch>) {
        let (sender, pending) = PendingCheck::new();
        let on_done = Box::new(move |checked: Result<CheckedBatch, CheckError>| {
            assert!(sender.send(checked).is_ok(), "somebody waits");
        });
        let request = CheckRequest {
            traces: Vec::new(),
            on_done,
        };
        let envelopes = vec![Bytes::from_static(text.as_bytes())];
        (QueuedBatch { envelopes, request }, pending)
    }

    #[test]
    fn panic_fails_only_its_own_stream() {
        let (gathered, pending): (Vec<_>, Vec<_>) = ["a", "panic", "b"].map(queued).into_iter().unzip();
        check_batches(&Echo, gathered);
        let results = pending.into_iter().map(|pending| {
            let checked = pending.result().now_or_never().expect("it was completed");
            checked.map(texts).map_err(|error| error.to_string())
        });
        let results: Vec<_> = results.collect();
        assert_eq!(results[0], Ok(vec!["a".to_owned()]));
        let error = results[1].as_ref().unwrap_err();
        assert!(
            error.starts_with("internal error while validating the envelope: "),
            "{error}"
        );
        assert_eq!(results[2], Ok(vec!["b".to_owned()]));
    }

    #[tokio::test]
    async fn a_stream_waits_while_many_batches_are_checked() {
        let intake = Intake::start(1, Arc::new(Echo), Arc::new(testing::node())).unwrap();
        let all = u32::try_from(BATCHES_PER_THREAD_MAX).unwrap();
        let others = Arc::clone(&intake.slots).acquire_many_owned(all).await.unwrap();
        let batch = vec![Bytes::from_static(b"late")];
        let mut late = Box::pin(intake.check(batch, None));
        assert!(late.as_mut().now_or_never().is_none());
        drop(others);
        let checked = late.await.result().await;
        assert_eq!(checked.map(texts), Ok(vec!["late".to_owned()]));
    }
}
