//! One member's view of the sequence of states in a payment channel or sub-channel.
//!
//! | file | contents |
//! |---|---|
//! | `leader` | proposes states |
//! | `follower` | requests changes, and verifies and signs proposals |
//! | `agree` | checks that keep a member from signing a loss |

mod agree;
mod follower;
mod leader;

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;

use super::changes::{count, done, hash_of, is_well_formed};
use super::{RequestError, Step};
use crate::preimages::Hash;
use crate::wire::payments::pair_message::Kind;
use crate::wire::payments::request::Change;
use crate::wire::payments::{Onward, Pair as Record, Request};
use state::account::{AccountKey, ChannelTag, Claim, Purpose};
use state::modules::settlement::states::{LEDGER_STATE, LOCKS_MAX, SUB_STATE, channel_id, other, sub_id};
use state::wire::settlement::{LedgerState, Part, Signed, Sub, SubState};

pub use agree::{HashFacts, Incoming, PairContext};

/// Maximum number of requests in a state, and of follower requests in the leader's queue.
pub(super) const MAX_BATCH_SIZE: usize = 10_000;

/// One member's view of a sequence of states.
#[derive(Clone, Debug)]
pub(super) struct Series {
    pub(super) record: Record,
    key: AccountKey,
    channel: ChannelTag,
    /// The latest complete state. Sub-channel states contain only balances.
    pub(super) complete: LedgerState,
    /// Leader only: the state that the follower has not signed yet. It may be enforced even after a refusal.
    pub(super) half: Option<LedgerState>,
    /// Leader only: the follower's pending requests.
    follower_requests: VecDeque<Request>,
    /// Follower only: the number of the last request sent on this connection.
    last_sent_request: u64,
    /// Set if lock requests are pending.
    wants_locks: bool,
}

impl Series {
    pub(super) fn new(record: Record, key: AccountKey) -> Self {
        let params = record.params.clone().unwrap_or_default();
        let first = match &record.sub {
            None => params.first_state(),
            Some(sub) => LedgerState {
                id: sub_id(&channel_id(&params), sub),
                balances: sub.first.clone(),
                ..LedgerState::default()
            },
        };
        let signed = record.complete.as_ref();
        let complete = signed.and_then(|signed| read(&record, &signed.body));
        let complete = complete.map_or(first, |state| with_numbers(&record, state));
        let mut series = Self {
            half: half_signed(&record, &complete),
            complete,
            channel: ChannelTag(params.channel.as_ref().try_into().unwrap_or_default()),
            record,
            key,
            follower_requests: VecDeque::new(),
            last_sent_request: 0,
            wants_locks: false,
        };
        let wants_locks = series.wanted_hashes().next().is_some();
        series.wants_locks = wants_locks;
        series
    }

    /// Creates the series for a sub-channel that has not been used yet.
    pub(super) fn sub(&self, sub: Sub) -> Self {
        let record = Record {
            params: self.record.params.clone(),
            part: self.record.part,
            sub: Some(sub),
            ..Record::default()
        };
        Self::new(record, self.key.clone())
    }

    pub(super) fn part(&self) -> Part {
        self.record.part()
    }

    /// Returns whether this member has stopped signing states.
    pub(super) fn is_over(&self) -> bool {
        self.record.is_over || self.complete.r#final
    }

    /// Adds a request from this member and returns its number.
    pub(super) fn request(&mut self, change: Change) -> Result<u64, RequestError> {
        let is_finishing = |request: &Request| matches!(request.change, Some(Change::Finish(_)));
        // No request may follow a close request.
        if self.is_over() || self.record.open.last().is_some_and(is_finishing) {
            return Err(RequestError::Over);
        }
        if !self.is_possible(&change) {
            return Err(RequestError::Malformed);
        }
        if let Some(hash) = hash_of(&change) {
            self.check_lock(&hash)?;
            self.wants_locks = true;
        }
        self.record.last_number += 1;
        let request = Request {
            part: self.record.part,
            number: self.record.last_number,
            change: Some(change),
            ..Request::default()
        };
        self.record.open.push(request);
        Ok(self.record.last_number)
    }

    /// Allows only one pending request per lock, and limits the number of lock requests.
    fn check_lock(&self, hash: &Hash) -> Result<(), RequestError> {
        let open = self.record.open.iter();
        let hashes: Vec<_> = open
            .filter_map(|request| hash_of(request.change.as_ref()?))
            .collect();
        if hashes.contains(hash) {
            return Err(RequestError::UnderWay);
        }
        if hashes.len() >= 2 * LOCKS_MAX {
            return Err(RequestError::TooMany);
        }
        Ok(())
    }

    /// Processes as many pending requests as possible. The leader proposes them, and the follower sends them to the
    /// leader.
    pub(super) fn process_requests(&mut self, outside: &PairContext) -> Step {
        if self.is_over() {
            return Step::default();
        }
        match self.part() {
            Part::Leader => self.propose(outside),
            Part::Follower => self.send_requests(),
        }
    }

    /// Handles a message from the partner. Unexpected messages are ignored, because they are either outdated or will be
    /// resent.
    pub(super) fn received(&mut self, kind: Kind, outside: &PairContext) -> Step {
        match (self.part(), kind) {
            (Part::Leader, Kind::Ask(ask)) => self.on_request(ask, outside),
            (Part::Leader, Kind::Sign(sign)) => self.signed(&sign, outside),
            (Part::Leader, Kind::Refuse(refuse)) => self.refused(&refuse),
            (Part::Follower, Kind::Propose(propose)) => self.proposed(propose, outside),
            _ => Step::default(),
        }
    }

    /// Resends pending messages, byte for byte, after a reconnect or restart.
    pub(super) fn resume(&mut self) -> Step {
        let (again, asked) = match self.part() {
            Part::Leader => (self.proposal(), Step::default()),
            Part::Follower => {
                self.last_sent_request = 0;
                (self.signature(), self.send_requests())
            }
        };
        Step {
            send: again.into_iter().chain(asked.send).collect(),
            ..asked
        }
    }

    /// Returns the enforceable states: the newest complete state, and any state that only this member has signed so
    /// far.
    pub(super) fn may_count(&self) -> impl Iterator<Item = &LedgerState> {
        std::iter::once(&self.complete).chain(&self.half)
    }

    /// Whether there is a request to settle this sub-channel.
    pub(super) fn wants_to_settle(&self, nonce: &Bytes) -> bool {
        let mut wanted = self.record.open.iter().chain(&self.follower_requests);
        wanted.any(|request| {
            let change = request.change.as_ref().filter(|_| !request.is_refused());
            matches!(change, Some(Change::SettleSub(settle)) if settle.nonce == *nonce)
        })
    }

    /// Returns the hashes of the locks in pending requests.
    fn wanted_hashes(&self) -> impl Iterator<Item = Hash> {
        let half = self.record.half.iter().flat_map(|half| &half.changes);
        let wanted = self.record.open.iter().chain(&self.follower_requests).chain(half);
        wanted.filter_map(|request| hash_of(request.change.as_ref()?))
    }

    /// Like [`wanted_hashes`](Self::wanted_hashes), but skips the scan if no lock requests are pending.
    pub(super) fn hashes(&self) -> Vec<Hash> {
        if self.wants_locks {
            self.wanted_hashes().collect()
        } else {
            Vec::new()
        }
    }

    /// Returns whether a change is valid in this series. Sub-channels support only payments.
    fn is_possible(&self, change: &Change) -> bool {
        let assets = self
            .record
            .params
            .as_ref()
            .map_or(0, |params| params.assets.len());
        (self.record.sub.is_none() || matches!(change, Change::Pay(_))) && is_well_formed(change, assets)
    }

    /// Encodes a state for signing.
    fn body(&self, state: &LedgerState) -> Bytes {
        if self.record.sub.is_none() {
            return state.encode_to_vec().into();
        }
        let state = SubState {
            id: state.id.clone(),
            version: state.version,
            balances: state.balances.clone(),
        };
        state.encode_to_vec().into()
    }

    fn purpose(&self) -> Purpose {
        if self.record.sub.is_none() {
            LEDGER_STATE
        } else {
            SUB_STATE
        }
    }

    fn sign(&self, body: &Bytes) -> Bytes {
        self.key.sign(self.purpose(), &self.channel, body)
    }

    /// Whether the partner has signed `body`.
    fn is_signed_by_other(&self, body: &Bytes, signature: &Bytes) -> bool {
        let params = self.record.params.as_ref();
        let account = params.and_then(|params| params.account(other(self.part())));
        let purpose = self.purpose();
        let claim = account.and_then(|account| Claim::new(purpose, &self.channel, account, body, signature));
        claim.is_some_and(|claim| claim.verify())
    }

    /// Adopts a fully signed state and returns the requests that it decides.
    fn complete_with(&mut self, state: LedgerState, signed: Signed, changes: Vec<Request>) -> Vec<Request> {
        let own_done = done(&state, self.part());
        let decided = self
            .record
            .open
            .partition_point(|request| request.number <= own_done);
        self.record.open.drain(..decided);
        while self
            .follower_requests
            .front()
            .is_some_and(|request| request.number <= state.follower_done)
        {
            self.follower_requests.pop_front();
        }
        self.note_routes(&state, &changes);
        if self.record.sub.is_some() {
            (self.record.leader_done, self.record.follower_done) = (state.leader_done, state.follower_done);
        }
        self.record.complete = Some(signed);
        self.complete = state;
        self.wants_locks = self.wants_locks && self.wanted_hashes().next().is_some();
        changes
    }

    /// Decodes a state from the partner or a guard. Returns `None` if a signature is invalid or the state belongs to
    /// another payment channel.
    pub(super) fn read_complete(&self, signed: &Signed) -> Option<LedgerState> {
        let params = self.record.params.as_ref()?;
        let state = read(&self.record, &signed.body)?;
        let is_complete = state.id == self.complete.id && params.is_signed(self.purpose(), signed);
        is_complete.then_some(state)
    }

    /// Returns whether a complete state is newer than every state that this member has signed according to its records.
    pub(super) fn has_lost(&self, signed: &Signed) -> bool {
        let state = read(&self.record, &signed.body);
        if state.is_none_or(|state| state.version <= self.complete.version) {
            return false;
        }
        let mut own = self.record.half.iter().chain(&self.record.void);
        let is_own = own.any(|own| own.state.as_ref().is_some_and(|state| state.body == signed.body));
        !is_own && self.read_complete(signed).is_some()
    }

    /// Replaces the complete state after signing has stopped. Returns false if the given state is not newer.
    pub(super) fn take_newer(&mut self, state: LedgerState, signed: Signed) -> bool {
        if state.version <= self.complete.version {
            return false;
        }
        if self
            .half
            .as_ref()
            .is_some_and(|half| half.version <= state.version)
        {
            (self.half, self.record.half, self.record.void) = (None, None, None);
        }
        self.complete_with(state, signed, Vec::new());
        true
    }

    /// Keeps the routes of incoming locks for as long as the locks exist.
    fn note_routes(&mut self, state: &LedgerState, changes: &[Request]) {
        if state.locks.is_empty() {
            self.record.onward.clear();
            return;
        }
        for request in changes.iter().filter(|request| request.part != self.record.part) {
            if let Some(Change::AddLock(lock)) = &request.change
                && !lock.route.is_empty()
                && !request.is_refused()
            {
                self.record.onward.push(Onward {
                    hash: lock.hash.clone(),
                    route: lock.route.clone(),
                });
            }
        }
        let is_present = |onward: &Onward| state.locks.iter().any(|lock| lock.hash == onward.hash);
        self.record.onward.retain(is_present);
    }
}

/// Decodes the signed bytes of a state.
fn read(record: &Record, body: &Bytes) -> Option<LedgerState> {
    if record.sub.is_none() {
        return LedgerState::decode(body.clone()).ok();
    }
    let state = SubState::decode(body.clone()).ok()?;
    Some(LedgerState {
        id: state.id,
        version: state.version,
        balances: state.balances,
        ..LedgerState::default()
    })
}

/// Decodes the half-signed state from its bytes. The state cannot be recomputed, because in a stored record a
/// refusal may have altered the verdicts of the state's changes.
fn half_signed(record: &Record, complete: &LedgerState) -> Option<LedgerState> {
    let half = record.half.as_ref()?;
    let mut state = read(record, &half.state.as_ref()?.body)?;
    if record.sub.is_some() {
        (state.leader_done, state.follower_done) = (complete.leader_done, complete.follower_done);
        for request in &half.changes {
            count(&mut state, request);
        }
    }
    Some(state)
}

/// Adds the numbers of decided requests, which the states of a sub-channel do not contain.
fn with_numbers(record: &Record, state: LedgerState) -> LedgerState {
    if record.sub.is_none() {
        return state;
    }
    LedgerState {
        leader_done: record.leader_done,
        follower_done: record.follower_done,
        ..state
    }
}
