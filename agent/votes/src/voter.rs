//! Casts an organisation's votes on the events that its listeners have reported.
//!
//! The voter compares the events with the channel's state and sends any missing votes. Each vote is numbered and stored
//! before it is sent, so a delayed vote cannot override a newer one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tokio::time::sleep;

use super::events::{Events, FinishedEvent};
use state::fold::{Code, StateTx};
use state::modules::resolution::{self, ITEMS_MAX, NAME, OPEN_MAX, Types, cast, done_in, voting_term};
use state::modules::{clock, setup};
use state::replica::Replica;
use state::store::StoreError;
use state::submit::Submitter;
use state::tasks::TaskGroup;
use state::wire::resolution::resolution_message::Kind;
use state::wire::resolution::{Attempt, Cast, Item, ResolutionMessage, TakeBack, Vote, Waiting};

/// Maximum number of events, and of open resolutions, per check.
const MAX_CHECKED: usize = 5000;
/// Maximum number of events with pending messages.
const MAX_IN_FLIGHT: usize = 5000;
/// Maximum total body size per message, chosen so that the whole envelope fits in `ENVELOPE_BYTES_MAX`.
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Interval between checks. Events that arrive in between are batched into shared messages.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Delay after a rejected message.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The state of an event on the channel.
#[derive(Clone, Debug, Default)]
pub struct EventState {
    pub is_done: bool,
    pub attempt: Attempt,
    /// This voter's latest vote.
    pub kept: Cast,
    /// This voter's term, or `None` if its votes do not count.
    pub term: Option<u64>,
    pub beat: u64,
}

/// The next step for an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Do nothing until something changes.
    Rest,
    Forget,
    /// Submit this vote or retraction.
    Say(Cast),
}

impl EventState {
    /// `term` is the organisation's term, if it is a voter.
    pub fn read(
        state: &StateTx<'_>,
        id: &[u8],
        (organisation, term): (&str, Option<u64>),
        beat: u64,
    ) -> Self {
        Self {
            is_done: done_in(state, id).is_some(),
            attempt: resolution::attempt(state, id),
            kept: cast(state, id, organisation),
            term,
            beat,
        }
    }

    /// Returns whether no attempt is open, so that a vote would open the next one.
    fn is_closed(&self) -> bool {
        !self.attempt.is_open(self.beat)
    }
}

/// Returns the voter's next step for an event. This is a pure function.
pub fn decide(event: &Waiting, known: &EventState) -> Step {
    let EventState { attempt, kept, .. } = known;
    if known.is_done {
        return Step::Forget;
    }
    let Some(term) = known.term else {
        return Step::Rest;
    };
    let is_counted = !known.is_closed() && kept.is_vote(attempt.number, term);
    let cast = event.vote.unwrap_or_default();
    let next = if event.is_taken_back {
        let is_silent = cast.turn == 0 && (kept.turn == 0 || kept.is_taken_back);
        let is_recorded = cast.is_taken_back && kept.turn >= cast.turn;
        if is_silent || is_recorded {
            return Step::Forget;
        }
        Cast {
            is_taken_back: true,
            ..Cast::default()
        }
    } else {
        if is_counted || (known.is_closed() && known.beat < attempt.next_from) {
            return Step::Rest;
        }
        Cast {
            attempt: attempt.number + u64::from(known.is_closed()),
            term,
            ..Cast::default()
        }
    };
    // A resent vote keeps its number. A changed vote gets a higher number than all earlier ones.
    let is_same = cast.turn > 0 && Cast { turn: 0, ..cast } == next;
    let turn = if is_same {
        cast.turn
    } else {
        // Under the first rules version, another holder of the organisation's certificates may have used up all
        // numbers.
        cast.turn.max(kept.turn).saturating_add(1)
    };
    Step::Say(Cast { turn, ..next })
}

/// The voting loop for one organisation on one channel. Cheap to clone.
#[derive(Clone)]
pub(super) struct Voter {
    pub(super) task_group: TaskGroup,
    pub(super) organisation: String,
    pub(super) replica: Replica,
    pub(super) submitter: Submitter,
    pub(super) types: Arc<Types>,
    pub(super) events: Events,
    /// Events with pending messages, by ID. The value is true if the message retracts a vote.
    pub(super) in_flight: Arc<Mutex<BTreeMap<Bytes, bool>>>,
}

/// The result of a check: the votes to send.
#[derive(Default)]
struct PendingVotes {
    term: u64,
    items: Vec<(Bytes, Item)>,
    take_backs: Vec<TakeBack>,
    votes: Vec<(Bytes, Cast)>,
    over: Vec<FinishedEvent>,
    /// Whether the voter may open more resolutions. Resolutions above the limit are rejected, and their votes are
    /// resent.
    is_free: bool,
    /// The ID at which to continue, or `None` if all events were checked.
    next: Option<Bytes>,
}

impl Voter {
    /// Runs until the replica stops.
    pub(super) async fn run(self) {
        let mut position = self.replica.position();
        let mut from = Bytes::new();
        loop {
            position.mark_unchanged();
            let (voter, begin) = (self.clone(), from.clone());
            let checked = supervisor::run_blocking(move || voter.check(&begin)).await;
            let sent = match checked {
                Ok(found) => self.send_votes(found).await,
                Err(error) => Err(error),
            };
            let next = match sent {
                Ok(next) => next,
                Err(error) => {
                    tracing::warn!("votes from {} are delayed: {error}", self.organisation);
                    sleep(RETRY_DELAY).await;
                    Some(from)
                }
            };
            sleep(POLL_INTERVAL).await;
            let is_all = next.is_none();
            from = next.unwrap_or_default();
            if is_all || self.in_flight.lock().len() >= MAX_IN_FLIGHT {
                tokio::select! {
                    changed = position.changed() => {
                        if changed.is_err() {
                            return;
                        }
                    }
                    () = self.events.notify.notified() => {}
                }
            }
        }
    }

    /// Compares the open resolutions, and a page of events starting at ID `from`, with the channel's state.
    fn check(&self, from: &[u8]) -> Result<PendingVotes, StoreError> {
        let position = self.replica.position().borrow().clone();
        let config = position.config;
        let page = self.events.page(from, MAX_CHECKED)?;
        let next = page.last().filter(|_| page.len() == MAX_CHECKED);
        let next = next.map(|(last, _)| Bytes::from([&last[..], &[0]].concat()));
        let open = self
            .replica
            .read(|state| resolution::all_open(state, MAX_CHECKED))?;
        let in_flight = self.in_flight.lock().clone();
        let events = self.events.find(&open)?.into_iter().chain(page);
        let mut seen = BTreeSet::new();
        let is_new = |id: &Bytes, event: &Waiting| in_flight.get(id) != Some(&event.is_taken_back);
        let events = events.filter(|(id, event)| is_new(id, event) && seen.insert(id.clone()));
        self.replica.read(|state| {
            let (setup, beat) = (setup::for_block(state, position.height), clock::beat(state));
            let term = voting_term(state, &setup, &config, &self.organisation);
            let mut found = PendingVotes {
                term: term.unwrap_or_default(),
                is_free: resolution::opened_by(state, &self.organisation) < OPEN_MAX,
                next,
                ..PendingVotes::default()
            };
            let own = (&self.organisation[..], term);
            for (id, event) in events {
                let known = EventState::read(state, &id, own, beat);
                match decide(&event, &known) {
                    Step::Rest => {}
                    Step::Forget => found.over.push((id, event.is_taken_back)),
                    Step::Say(cast) => {
                        let kind = self.types.find(&setup, &event.r#type);
                        let can_open = kind.is_some_and(|kind| (kind.config.check_body)(&event.body));
                        found.add(id, &event, cast, (known.is_closed(), can_open));
                    }
                }
            }
            found
        })
    }

    /// Sends the votes and returns the event ID at which the next check should start.
    async fn send_votes(&self, found: PendingVotes) -> Result<Option<Bytes>, StoreError> {
        self.events.settle(found.votes, found.over).await?;
        for items in batches(found.items) {
            let (ids, items): (Vec<_>, Vec<_>) = items.into_iter().unzip();
            let term = found.term;
            self.send(ids, false, Kind::Vote(Vote { term, items }));
        }
        for take_back in found.take_backs {
            self.send(vec![take_back.id.clone()], true, Kind::TakeBack(take_back));
        }
        Ok(found.next)
    }

    fn send(&self, ids: Vec<Bytes>, is_back: bool, kind: Kind) {
        let in_flight = ids.iter().map(|id| (id.clone(), is_back));
        self.in_flight.lock().extend(in_flight);
        let (voter, message) = (self.clone(), ResolutionMessage { kind: Some(kind) });
        self.task_group.spawn(async move {
            let hash = Sha256::digest(message.encode_to_vec());
            let key = [b"vote/", &hash[..]].concat();
            match voter.submitter.submit(&key, NAME, &message).await {
                // `InsufficientFunds` means that the voter has reached its limit of open resolutions. The next check takes that into
                // account.
                Ok(Code::Ok | Code::InsufficientFunds) => {}
                Ok(code) => {
                    tracing::debug!("votes from {} were rejected: {code}", voter.organisation);
                    sleep(RETRY_DELAY).await;
                }
                Err(error) => {
                    tracing::warn!("cannot send votes for {}: {error}", voter.organisation);
                    sleep(RETRY_DELAY).await;
                }
            }
            let mut in_flight = voter.in_flight.lock();
            for id in &ids {
                if in_flight.get(id) == Some(&is_back) {
                    in_flight.remove(id);
                }
            }
            voter.events.notify.notify_one();
        });
    }
}

impl PendingVotes {
    fn add(&mut self, id: Bytes, event: &Waiting, cast: Cast, (opens, can_open): (bool, bool)) {
        if self.votes.len() >= MAX_IN_FLIGHT {
            return;
        }
        if cast.is_taken_back {
            self.take_backs.push(TakeBack {
                id: id.clone(),
                turn: cast.turn,
            });
        } else {
            if opens && !(self.is_free && can_open) {
                return;
            }
            let what = if opens {
                Item {
                    r#type: event.r#type.clone(),
                    body: event.body.clone(),
                    ..Item::default()
                }
            } else {
                Item {
                    id: id.clone(),
                    ..Item::default()
                }
            };
            let item = Item {
                attempt: cast.attempt,
                turn: cast.turn,
                ..what
            };
            self.items.push((id.clone(), item));
        }
        self.votes.push((id, cast));
    }
}

/// Splits votes into messages that fit within the limits, preserving their order.
fn batches(items: Vec<(Bytes, Item)>) -> Vec<Vec<(Bytes, Item)>> {
    let (mut batches, mut bytes) = (Vec::<Vec<_>>::new(), 0);
    for item in items {
        let size = item.1.body.len();
        match batches.last_mut() {
            Some(last) if last.len() < ITEMS_MAX && bytes + size <= MESSAGE_BYTES_MAX => {
                bytes += size;
                last.push(item);
            }
            _ => {
                bytes = size;
                batches.push(vec![item]);
            }
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voter_continues_after_maximum_turn_number() {
        let last = Cast {
            turn: u64::MAX,
            is_taken_back: true,
            ..Cast::default()
        };
        let known = EventState {
            kept: last,
            term: Some(1),
            ..EventState::default()
        };
        let vote = Cast {
            turn: u64::MAX,
            attempt: 1,
            term: 1,
            is_taken_back: false,
        };
        assert_eq!(decide(&Waiting::default(), &known), Step::Say(vote));
    }

    #[test]
    fn batches_respect_item_and_size_limits() {
        let item = |size: usize| {
            let body = Bytes::from(vec![0; size]);
            (
                Bytes::new(),
                Item {
                    body,
                    ..Item::default()
                },
            )
        };
        let sizes = |items: Vec<_>| batches(items).iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(sizes(Vec::new()), Vec::<usize>::new());
        assert_eq!(sizes((0..250).map(|_| item(9)).collect()), [100, 100, 50]);
        assert_eq!(sizes((0..20).map(|_| item(16 << 10)).collect()), [4; 5]);
    }
}
