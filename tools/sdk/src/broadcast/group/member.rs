//! The stream to one orderer of a group. It is reopened whenever it closes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protos::status::Condition;
use protos::wire::common::Status;
use protos::wire::orderer::BroadcastResponse;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};

use super::backlog::{Backlog, LATE_SEND_TIMEOUT};
use super::tally::NonAcceptance;
use super::{IsWithdrawn, Orderer};
use crate::Backoff;
use crate::broadcast::{self, BroadcastError, BroadcastOptions, OUTCOME_UNKNOWN};
use crate::connection::Connection;

/// Time without a connection after which an orderer counts as unreachable.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delays between connection attempts.
const DIAL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// Delay after a stream breaks, or after an orderer closes it because it temporarily cannot accept an envelope.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);
/// Time without a response after which sending to an orderer pauses. A stalled orderer that ignores stated
/// heights could later repeat envelopes that the other orderers have committed.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The state of one envelope at one orderer.
#[derive(Debug)]
pub(super) struct Vote {
    pub(super) orderer: usize,
    pub(super) index: u64,
    pub(super) state: DeliveryState,
}

#[derive(Debug)]
pub(super) enum DeliveryState {
    Sent,
    /// Not sent, because its submission has ended.
    Withdrawn,
    Accepted,
    Failed(NonAcceptance),
}

pub(super) struct Member {
    pub(super) index: usize,
    pub(super) orderer: Arc<Orderer>,
    pub(super) options: BroadcastOptions,
    pub(super) backlog: watch::Receiver<Backlog>,
    pub(super) is_withdrawn: IsWithdrawn,
    pub(super) votes: mpsc::Sender<Vote>,
    /// Index of the next envelope to send.
    pub(super) next: u64,
    /// Since when the orderer has closed each stream without reading it.
    pub(super) closed_since: Option<Instant>,
}

impl Member {
    /// Sends until the group ends.
    pub(super) async fn run(mut self) {
        let mut backoff = DIAL_BACKOFF;
        let mut lost = None;
        while self.has_more().await {
            let started_at = Instant::now();
            match self.orderer.connection().await {
                Ok(connection) => {
                    (backoff, lost) = (DIAL_BACKOFF, None);
                    self.send(&connection).await;
                }
                Err(error) => {
                    if lost.get_or_insert(started_at).elapsed() >= UNREACHABLE_TIMEOUT {
                        self.skip_pending(&error.to_string()).await;
                    }
                    backoff.wait().await;
                }
            }
        }
    }

    /// Waits for an envelope to send. Returns false if the group has ended.
    async fn has_more(&mut self) -> bool {
        let next = self.next;
        let more = self.backlog.wait_for(|backlog| backlog.end() > next).await;
        more.is_ok()
    }

    /// Returns the next envelope to send and its index, or `None` if the remaining ones were accepted by the other
    /// orderers too long ago.
    fn take(&mut self) -> Option<(u64, Bytes)> {
        let backlog = self.backlog.borrow();
        let taken = backlog.get(self.next);
        self.next = taken.as_ref().map_or(backlog.end(), |(index, _)| index + 1);
        taken
    }

    async fn vote(&self, index: u64, state: DeliveryState) {
        let vote = Vote {
            orderer: self.index,
            index,
            state,
        };
        let _ = self.votes.send(vote).await; // the group may have ended
    }

    async fn skip_pending(&mut self, reason: &str) {
        while let Some((index, _)) = self.take() {
            let non_acceptance = NonAcceptance::Unreachable(reason.to_owned());
            self.vote(index, DeliveryState::Failed(non_acceptance)).await;
        }
    }

    /// Sends on one stream until it ends.
    async fn send(&mut self, connection: &Connection) {
        let (sender, mut responses) = broadcast::open(connection, self.options);
        let mut in_flight = VecDeque::<(u64, Instant)>::new();
        let end = loop {
            let oldest = in_flight.front();
            let has_capacity = in_flight.len() < self.options.in_flight_max
                && oldest.is_none_or(|(_, sent)| sent.elapsed() < RESPONSE_TIMEOUT);
            tokio::select! {
                response = responses.next() => match response {
                    Ok(Some(_)) => {
                        self.closed_since = None;
                        if let Some((index, _)) = in_flight.pop_front() {
                            self.vote(index, DeliveryState::Accepted).await;
                        }
                    }
                    Ok(None) => break None,
                    Err(error) => break Some(error),
                },
                has_more = self.has_more(), if has_capacity => {
                    if !has_more {
                        return;
                    }
                    match self.take() {
                        Some((index, _)) if (self.is_withdrawn)(index) => {
                            self.vote(index, DeliveryState::Withdrawn).await;
                        }
                        Some((index, envelope)) => {
                            in_flight.push_back((index, Instant::now()));
                            self.vote(index, DeliveryState::Sent).await;
                            let _ = sender.send(envelope).await; // the response stream reports any error
                        }
                        None => {}
                    }
                }
            }
        };
        if let Some(reason) = end.as_ref().and_then(BroadcastError::message_too_large)
            && let Some((index, _)) = in_flight.pop_front()
        {
            return self
                .refused(index, Status::RequestEntityTooLarge as i32, reason)
                .await;
        }
        match end {
            Some(BroadcastError::Refused { status, info, .. }) if !info.starts_with(OUTCOME_UNKNOWN) => {
                if let Some((index, _)) = in_flight.pop_front() {
                    self.refused(index, status, info).await;
                }
            }
            end => {
                self.orderer.forget_connection().await;
                let reason = end.map_or("the stream has ended".to_owned(), |end| end.to_string());
                for (index, _) in in_flight {
                    let non_acceptance = NonAcceptance::NoResponse(reason.clone());
                    self.vote(index, DeliveryState::Failed(non_acceptance)).await;
                }
                sleep(RECONNECT_DELAY).await;
            }
        }
    }

    /// Whether to resend without a vote, which could fail the envelope although the next stream succeeds. The
    /// other members may have ordered the envelope meanwhile, so it must not be sent late.
    fn is_briefly_closed(&mut self, info: &str) -> bool {
        let is_closed = Condition::from_info(info) == Condition::StreamClosed;
        self.closed_since = is_closed.then(|| self.closed_since.unwrap_or_else(Instant::now));
        self.closed_since
            .is_some_and(|since| since.elapsed() < LATE_SEND_TIMEOUT)
    }

    /// Handles a rejected envelope. The orderer has not read the subsequent ones.
    async fn refused(&mut self, index: u64, status: i32, info: String) {
        self.next = index + 1;
        let is_passing = status == Status::ServiceUnavailable as i32;
        // Other rejections can quote any text from the envelope.
        if is_passing && Condition::from_info(&info) == Condition::AlreadySubmitted {
            return self.vote(index, DeliveryState::Accepted).await;
        }
        if !(is_passing && self.is_briefly_closed(&info)) {
            let response = BroadcastResponse { status, info };
            self.vote(index, DeliveryState::Failed(NonAcceptance::Refused(response)))
                .await;
        }
        if is_passing {
            sleep(RECONNECT_DELAY).await;
            self.next = index;
        } else {
            // If the other orderers reject it too, the subsequent envelopes must not be ordered.
            let _ = self.backlog.wait_for(|backlog| backlog.open() > index).await;
        }
    }
}
