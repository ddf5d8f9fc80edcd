//! Votes of an organisation on the events that its listeners have reported.
//!
//! It compares the events with the channel's state, and sends missing votes. Each vote is numbered and stored before it
//! is sent, so a delayed one cannot override a newer one.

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
use state::life::TaskGroup;
use state::modules::resolution::{self, ITEMS_MAX, NAME, OPEN_MAX, Types, cast, done_in, voting_term};
use state::modules::{clock, setup};
use state::replica::Replica;
use state::store::StoreError;
use state::submit::Submitter;
use state::wire::resolution::resolution_message::Kind;
use state::wire::resolution::{Attempt, Cast, Item, ResolutionMessage, TakeBack, Vote, Waiting};

/// Events, and open resolutions, checked at a time.
const LOOKED_AT_MAX: usize = 5000;
/// Most events with pending messages.
const UNDER_WAY_MAX: usize = 5000;
/// Most bytes of bodies in a message: with all else it is no larger than `ENVELOPE_BYTES_MAX`.
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Interval between checks. Events that arrive meanwhile share messages.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// After a rejected message.
const PAUSE: Duration = Duration::from_secs(1);

/// The channel's state of an event.
#[derive(Clone, Debug, Default)]
pub struct EventState {
    pub is_done: bool,
    pub attempt: Attempt,
    /// The newest vote of this voter.
    pub kept: Cast,
    /// Term of this voter. None if its votes do not count.
    pub term: Option<u64>,
    pub beat: u64,
}

/// The next step for an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// None until something changes.
    Rest,
    Forget,
    /// Submit this vote, or that it is taken back.
    Say(Cast),
}

impl EventState {
    /// `term`: that of the organisation, if it has a vote.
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

    /// Whether a vote for it opens the next attempt.
    fn is_closed(&self) -> bool {
        !self.attempt.is_open(self.beat)
    }
}

/// The next step of a voter for an event, as a pure function.
pub fn decide(event: &Waiting, known: &EventState) -> Step {
    let EventState { attempt, kept, .. } = known;
    if known.is_done {
        return Step::Forget;
    }
    let Some(term) = known.term else {
        return Step::Rest;
    };
    let stands = !known.is_closed() && kept.is_vote(attempt.number, term);
    let said = event.said.unwrap_or_default();
    let next = if event.is_taken_back {
        let is_silent = said.turn == 0 && (kept.turn == 0 || kept.is_taken_back);
        let is_heard = said.is_taken_back && kept.turn >= said.turn;
        if is_silent || is_heard {
            return Step::Forget;
        }
        Cast {
            is_taken_back: true,
            ..Cast::default()
        }
    } else {
        if stands || (known.is_closed() && known.beat < attempt.next_from) {
            return Step::Rest;
        }
        Cast {
            attempt: attempt.number + u64::from(known.is_closed()),
            term,
            ..Cast::default()
        }
    };
    // A repeated vote keeps its number. A different one gets a higher number than all before.
    let is_same = said.turn > 0 && Cast { turn: 0, ..said } == next;
    let turn = if is_same {
        said.turn
    } else {
        // By the first rules somebody else with a certificate of the organisation can have used up all of them.
        said.turn.max(kept.turn).saturating_add(1)
    };
    Step::Say(Cast { turn, ..next })
}

/// The loop of one organisation on one channel. Cheap to clone.
#[derive(Clone)]
pub(super) struct Voter {
    pub(super) life: TaskGroup,
    pub(super) organisation: String,
    pub(super) replica: Replica,
    pub(super) submitter: Submitter,
    pub(super) types: Arc<Types>,
    pub(super) events: Events,
    /// Events with pending messages, by id: whether the message takes a vote back.
    pub(super) under_way: Arc<Mutex<BTreeMap<Bytes, bool>>>,
}

/// Result of a check: what to send.
#[derive(Default)]
struct PendingVotes {
    term: u64,
    items: Vec<(Bytes, Item)>,
    take_backs: Vec<TakeBack>,
    said: Vec<(Bytes, Cast)>,
    over: Vec<FinishedEvent>,
    /// Whether it may open more resolutions. Any above the limit are rejected and sent again.
    is_free: bool,
    /// Where to continue. None if all were checked.
    next: Option<Bytes>,
}

impl Voter {
    /// Runs while the replica does.
    pub(super) async fn run(self) {
        let mut position = self.replica.position();
        let mut from = Bytes::new();
        loop {
            position.mark_unchanged();
            let (voter, begin) = (self.clone(), from.clone());
            let looked = tokio::task::spawn_blocking(move || voter.look(&begin)).await;
            let looked = looked.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()));
            let said = match looked {
                Ok(found) => self.say(found).await,
                Err(error) => Err(error),
            };
            let next = match said {
                Ok(next) => next,
                Err(error) => {
                    tracing::warn!("votes of {} are late: {error}", self.organisation);
                    sleep(PAUSE).await;
                    Some(from)
                }
            };
            sleep(POLL_INTERVAL).await;
            let is_all = next.is_none();
            from = next.unwrap_or_default();
            if is_all || self.under_way.lock().len() >= UNDER_WAY_MAX {
                tokio::select! {
                    changed = position.changed() => {
                        if changed.is_err() {
                            return;
                        }
                    }
                    () = self.events.news.notified() => {}
                }
            }
        }
    }

    /// Compares open resolutions, and the next events from id `from` on, with the channel's state.
    fn look(&self, from: &[u8]) -> Result<PendingVotes, StoreError> {
        let position = self.replica.position().borrow().clone();
        let config = position.config;
        let page = self.events.page(from, LOOKED_AT_MAX)?;
        let next = page.last().filter(|_| page.len() == LOOKED_AT_MAX);
        let next = next.map(|(last, _)| Bytes::from([&last[..], &[0]].concat()));
        let open = self
            .replica
            .read(|state| resolution::all_open(state, LOOKED_AT_MAX))?;
        let under_way = self.under_way.lock().clone();
        let events = self.events.find(&open)?.into_iter().chain(page);
        let mut seen = BTreeSet::new();
        let is_new = |id: &Bytes, event: &Waiting| under_way.get(id) != Some(&event.is_taken_back);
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

    /// Sends the votes, and returns where to continue.
    async fn say(&self, found: PendingVotes) -> Result<Option<Bytes>, StoreError> {
        self.events.settle(found.said, found.over).await?;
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
        let under_way = ids.iter().map(|id| (id.clone(), is_back));
        self.under_way.lock().extend(under_way);
        let (voter, message) = (self.clone(), ResolutionMessage { kind: Some(kind) });
        self.life.spawn(async move {
            let hash = Sha256::digest(message.encode_to_vec());
            let key = [b"vote/", &hash[..]].concat();
            match voter.submitter.submit(&key, NAME, &message).await {
                // Poor: it has opened as many as it may. The next check takes that into account.
                Ok(Code::Ok | Code::Poor) => {}
                Ok(code) => {
                    tracing::debug!("votes of {} did not count: {code}", voter.organisation);
                    sleep(PAUSE).await;
                }
                Err(error) => {
                    tracing::warn!("votes of {} are not sent: {error}", voter.organisation);
                    sleep(PAUSE).await;
                }
            }
            let mut under_way = voter.under_way.lock();
            for id in &ids {
                if under_way.get(id) == Some(&is_back) {
                    under_way.remove(id);
                }
            }
            voter.events.news.notify_one();
        });
    }
}

impl PendingVotes {
    fn add(&mut self, id: Bytes, event: &Waiting, cast: Cast, (opens, can_open): (bool, bool)) {
        if self.said.len() >= UNDER_WAY_MAX {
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
        self.said.push((id, cast));
    }
}

/// Splits votes into messages within the limits, in order.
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
    fn a_voter_goes_on_after_the_last_number() {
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
    fn a_message_has_a_hundred_votes_and_no_more_than_a_channel_takes() {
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
