//! A broadcast stream to all orderers of a BFT channel, with the same interface as a stream to a single orderer.
//!
//! ```text
//! BroadcastSender ──> Backlog ──┬──> Member: a stream to one orderer ──┬──> Tally ──> BroadcastAnswers
//!                               ├──> Member ───────────────────────────┤   accepted once a quorum
//!                               └──> Member ───────────────────────────┘   has accepted it
//! ```
//!
//! Members do not wait for each other, so a slow, crashed or Byzantine orderer does not block the others.

mod backlog;
mod heights;
mod member;
mod tally;
#[cfg(test)]
mod tests;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use configtx::bft;
use prost::Message as _;
use protos::wire::common::Status;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};

use super::{BroadcastAnswers, BroadcastOptions, BroadcastSender, OUTCOME_UNKNOWN, relay};
use crate::connection::{ConnectError, Connection, Target};
use crate::envelope::EnvelopeSigner;
use backlog::Backlog;
use heights::Heights;
use member::{DeliveryState, Member, Vote};
pub use tally::Tally;

/// Prefix of the rejection message for an envelope that was not sent to any orderer.
pub(crate) const TOO_FEW: &str = "too few orderers can be reached";
/// Prefix of the message for an envelope that can be sent again, although a faulty orderer may have kept it.
pub(crate) const NONE_ACCEPTED: &str = "outcome unknown: no orderer has accepted the envelope";

/// How long to wait for the remaining responses to an envelope that too many orderers object to.
const LATE_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same once a quorum finds the envelope invalid. The remaining orderers can only make its outcome unknown.
const INVALID_RESPONSE_TIMEOUT: Duration = Duration::from_millis(100);

/// Whether a group's response leaves an envelope's outcome to the blocks.
pub(crate) fn is_undecided(info: &str) -> bool {
    info.starts_with(OUTCOME_UNKNOWN) && !info.starts_with(NONE_ACCEPTED)
}

/// Maximum number of responses waiting to be counted.
const VOTES_MAX: usize = 1024;
/// Maximum number of accepted envelopes kept for orderers that lag slightly behind the others.
const ACCEPTED_MAX: usize = 256;
/// Maximum number of envelopes that wait for a quorum. In a longer queue, their stated heights would become too old.
const OPEN_MAX: u64 = 4096;

/// The orderers of a BFT channel. Cheap to clone; clones share connections.
#[derive(Clone, Debug)]
pub struct BroadcastGroup {
    orderers: Orderers,
    heights: Heights,
}

type Orderers = Arc<[Arc<Orderer>]>;

/// Returns whether the submission of the envelope at this index on the stream has ended, so that it must not be sent.
pub(crate) type IsWithdrawn = Arc<dyn Fn(u64) -> bool + Send + Sync>;

#[derive(Debug)]
struct Orderer {
    target: Target,
    connection: Mutex<Option<Connection>>,
}

impl Orderer {
    async fn connection(&self) -> Result<Connection, ConnectError> {
        let mut kept = self.connection.lock().await;
        if let Some(connection) = &*kept {
            return Ok(connection.clone());
        }
        let connection = self.target.connect().await?;
        *kept = Some(connection.clone());
        Ok(connection)
    }

    /// Drops the connection, so that the next stream reconnects and detects whether the orderer is reachable.
    async fn forget_connection(&self) {
        *self.connection.lock().await = None;
    }
}

impl BroadcastGroup {
    /// Creates a group without connecting.
    pub fn new(orderers: impl IntoIterator<Item = Target>) -> Self {
        let orderer = |target| {
            Arc::new(Orderer {
                target,
                connection: Mutex::default(),
            })
        };
        Self {
            orderers: orderers.into_iter().map(orderer).collect(),
            heights: Heights::default(),
        }
    }

    /// Makes the group state a recent height with each envelope for the channels of `readers`, so that no correct member
    /// orders a late copy again. Without a height, members recognise a copy only among their newest 200,000 envelopes.
    #[must_use]
    pub fn stating_heights(self, readers: impl IntoIterator<Item = EnvelopeSigner>) -> Self {
        // Backpressure on envelopes must not delay the requests for heights.
        let heights = Heights::new(&self.with_new_connections().orderers, readers);
        Self { heights, ..self }
    }

    /// Returns a clone that sends its envelopes over separate connections.
    #[must_use]
    pub fn with_new_connections(&self) -> Self {
        Self {
            heights: self.heights.clone(),
            ..Self::new(self.orderers.iter().map(|orderer| orderer.target.clone()))
        }
    }

    /// Returns a recent height for a nonce. `None` if too few orderers are listed or report one.
    pub(crate) async fn reached_height(&self, consenters: usize) -> Option<protos::Height> {
        self.heights.reached(consenters).await
    }

    /// Returns the current connection to the orderer at this index.
    pub(crate) async fn connection(&self, index: usize) -> Result<Connection, ConnectError> {
        self.orderers[index].connection().await
    }

    /// Opens a stream to all orderers of a channel with `consenters` members. An envelope is acknowledged once a quorum
    /// has it, including orderers that already had it, and rejected only if it cannot be ordered.
    ///
    /// At level [`Committed`](super::Acknowledge::Committed), more than f orderers must respond, regardless of the group's
    /// size. Otherwise the outcome is reported as unknown. [`Client::bft_broadcast`](crate::Client::bft_broadcast)
    /// waits for the block instead.
    ///
    /// Must be called within a tokio runtime, which drives the stream.
    pub fn open(&self, consenters: usize, options: BroadcastOptions) -> (BroadcastSender, BroadcastAnswers) {
        let tally = Tally::for_level(self.orderers.len(), consenters, options.acknowledge);
        self.open_with(tally, consenters, options, Arc::new(|_| false))
    }

    /// Like [`open`](Self::open), for callers that verify the blocks. At any level, an acknowledgement might be backed
    /// solely by faulty orderers.
    pub(crate) fn open_unconfirmed(
        &self,
        consenters: usize,
        options: BroadcastOptions,
    ) -> (BroadcastSender, BroadcastAnswers) {
        let tally = Tally::new(self.orderers.len(), consenters);
        self.open_with(tally, consenters, options, Arc::new(|_| false))
    }

    /// Like [`open_unconfirmed`](Self::open_unconfirmed), for independent submissions. The stream continues after an
    /// [undecided](is_undecided) envelope, which one faulty orderer can cause by accepting an invalid envelope. A
    /// withdrawn envelope is undecided too.
    pub(crate) fn open_shared(
        &self,
        consenters: usize,
        options: BroadcastOptions,
        is_withdrawn: IsWithdrawn,
    ) -> (BroadcastSender, BroadcastAnswers) {
        let mut tally = Tally::new(self.orderers.len(), consenters);
        tally.is_shared = true;
        self.open_with(tally, consenters, options, is_withdrawn)
    }

    /// Whether the group has enough correct orderers for their responses alone to prove a commit.
    pub(crate) fn outnumbers_faulty(&self, consenters: usize) -> bool {
        self.orderers.len() > 2 * bft::faulty_max(consenters)
    }

    fn open_with(
        &self,
        tally: Tally,
        consenters: usize,
        options: BroadcastOptions,
        is_withdrawn: IsWithdrawn,
    ) -> (BroadcastSender, BroadcastAnswers) {
        let options = BroadcastOptions {
            in_flight_max: options.window(),
            ..options
        };
        let Self { orderers, heights } = self.clone();
        relay(options, |envelopes, responses| async move {
            let envelopes =
                ReceiverStream::new(envelopes).then(|envelope| heights.state(envelope, consenters));
            run(orderers, tally, options, is_withdrawn, pin!(envelopes), responses).await;
        })
    }
}

/// Forwards envelopes and responds to them, until the first rejection.
async fn run(
    orderers: Orderers,
    mut tally: Tally,
    options: BroadcastOptions,
    is_withdrawn: IsWithdrawn,
    mut envelopes: impl Stream<Item = Bytes> + Unpin,
    responses: mpsc::Sender<Bytes>,
) {
    let (backlog, reader) = watch::channel(Backlog::new(ACCEPTED_MAX));
    let (votes, mut received) = mpsc::channel(VOTES_MAX);
    let mut members = JoinSet::new();
    for (index, orderer) in orderers.iter().enumerate() {
        let member = Member {
            index,
            orderer: Arc::clone(orderer),
            options,
            backlog: reader.clone(),
            is_withdrawn: Arc::clone(&is_withdrawn),
            votes: votes.clone(),
            next: 0,
            closed_since: None,
        };
        members.spawn(member.run());
    }
    let mut counting = Vec::new();
    let mut has_ended = false;
    let mut failing = None;
    let mut deadline = Instant::now();
    while !(has_ended && tally.is_empty()) {
        let has_capacity = backlog.borrow().end() - tally.first() < OPEN_MAX;
        if failing != tally.failing() {
            (failing, deadline) = (tally.failing(), Instant::now() + LATE_RESPONSE_TIMEOUT);
        }
        if tally.is_invalid() {
            let wait = if tally.awaits_response() {
                INVALID_RESPONSE_TIMEOUT
            } else {
                Duration::ZERO
            };
            deadline = deadline.min(Instant::now() + wait);
        }
        tokio::select! {
            () = sleep_until(deadline), if failing.is_some() => {
                // The tally must know of every copy that was sent.
                members.shutdown().await;
                return give_up(tally, received, &responses);
            }
            envelope = envelopes.next(), if !has_ended && has_capacity => match envelope {
                Some(envelope) => {
                    tally.add();
                    backlog.send_modify(|backlog| backlog.push(envelope));
                }
                None => has_ended = true,
            },
            _ = received.recv_many(&mut counting, VOTES_MAX) => {
                counting.drain(..).for_each(|vote| count(&mut tally, vote));
                if !forward_responses(&mut tally, &responses) {
                    return;
                }
                if tally.first() > backlog.borrow().open() {
                    backlog.send_modify(|backlog| backlog.accepted(tally.first()));
                }
            }
        }
    }
}

/// Counts the remaining votes, and fails the oldest envelope that they do not decide.
fn give_up(mut tally: Tally, mut votes: mpsc::Receiver<Vote>, responses: &mpsc::Sender<Bytes>) {
    while let Ok(vote) = votes.try_recv() {
        count(&mut tally, vote);
    }
    if forward_responses(&mut tally, responses)
        && let Some(response) = tally.give_up()
    {
        let _ = responses.try_send(response.encode_to_vec().into()); // the receiver may have been dropped
    }
}

fn count(tally: &mut Tally, vote: Vote) {
    match vote.state {
        DeliveryState::Sent => tally.sent(vote.orderer, vote.index),
        DeliveryState::Withdrawn => tally.withdraw(vote.index),
        DeliveryState::Accepted => tally.accept(vote.orderer, vote.index),
        DeliveryState::Failed(non_acceptance) => tally.object(vote.orderer, vote.index, non_acceptance),
    }
}

/// Forwards the responses that are decided. Returns false after a rejection.
fn forward_responses(tally: &mut Tally, responses: &mpsc::Sender<Bytes>) -> bool {
    while let Some(response) = tally.next_answer() {
        let is_refusal =
            response.status != Status::Success as i32 && !(tally.is_shared && is_undecided(&response.info));
        // The channel has capacity for one response per envelope in the window.
        let sent = responses.try_send(response.encode_to_vec().into());
        if is_refusal || sent.is_err() {
            return false;
        }
    }
    true
}
