//! The stored states of a payment channel and its sub-channels, and the response to each event. Performs no I/O.
//!
//! | input | effect |
//! |---|---|
//! | a newer complete state | replaces the stored state |
//! | an event with an older state | one Register with all latest states, repeated only if newer states arrive |
//! | a request to stop watching a sub-channel that its parent still locks | its latest state is archived |

use std::cmp::Ordering;

use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use crate::watch::duties::is_outdated;
use crate::watch::{AdjudicatorEvent, PaymentChannelId, PublishError, SignedState, WatchError};
use crate::wire::guard::Watched;
use state::account::ChannelTag;
use state::modules::settlement::states::{
    LEDGER_STATE, LOCKS_MAX, SUB_STATE, SUBS_MAX, canonical, channel_id, sub_id,
};
use state::wire::settlement::{Balances, LedgerState, Params, ShownSub, Signed, SubState};

/// Maximum number of watched sub-channels. Exceeds the limit on open ones, because watching stops shortly after
/// settlement.
const WATCHED_SUBS_MAX: usize = 4 * SUBS_MAX;
/// Maximum number of preimages: one for each lock, and as many again for locks in upcoming states.
const PREIMAGES_MAX: usize = 2 * LOCKS_MAX;

/// The newest states of a payment channel and its sub-channels.
#[derive(Clone, Debug)]
pub(crate) struct Family {
    /// The persisted record.
    record: Watched,
    id: PaymentChannelId,
    params: Params,
    /// The newest complete ledger state.
    ledger: LedgerState,
    /// The last submitted states.
    last_submitted: Option<Vec<SignedState>>,
    /// A dispute event has been seen.
    is_disputed: bool,
}

impl Watched {
    /// Returns the IDs of the sub-channels that are still watched.
    pub(crate) fn watched_subs(&self) -> Vec<PaymentChannelId> {
        if self.subs.is_empty() {
            return Vec::new();
        }
        let Some(params) = &self.params else {
            return Vec::new();
        };
        let parent = channel_id(params);
        let subs = self.subs.iter().filter_map(|shown| shown.sub.as_ref());
        let ids = subs.map(|sub| sub_id(&parent, sub));
        ids.filter(|id| !self.archived.contains(id)).collect()
    }
}

impl Family {
    /// Creates a family for a payment channel on the ordering channel `channel`.
    pub(crate) fn new(channel: &ChannelTag, first: SignedState) -> Result<Self, WatchError> {
        let SignedState { params, sub, state } = first;
        if params.channel != channel.0[..] {
            return Err(WatchError::MultiLedger);
        }
        if sub.is_some() || !params.is_well_formed(channel) {
            return Err(WatchError::NotComplete);
        }
        let record = Watched {
            params: Some(params),
            ..Watched::default()
        };
        let mut family = Self::load(record);
        if let Some(state) = state {
            let taken = family.publish_ledger(state);
            taken.map_err(|_| WatchError::NotComplete)?;
        }
        Ok(family)
    }

    pub(crate) fn load(record: Watched) -> Self {
        let params = record.params.clone().unwrap_or_default();
        let ledger = record.ledger.as_ref().and_then(|signed| canonical(&signed.body));
        Self {
            id: channel_id(&params),
            ledger: ledger.unwrap_or_else(|| params.first_state()),
            params,
            record,
            last_submitted: None,
            is_disputed: false,
        }
    }

    pub(crate) fn record(&self) -> &Watched {
        &self.record
    }

    /// Returns the IDs of the payment channel and its watched sub-channels.
    pub(crate) fn watched(&self) -> Vec<PaymentChannelId> {
        let subs = self.record.watched_subs();
        std::iter::once(self.id.clone()).chain(subs).collect()
    }

    /// Adds a sub-channel. If watching was previously stopped before the sub-channel was settled, its newest state is
    /// kept.
    pub(crate) fn add_sub(&mut self, first: SignedState) -> Result<(), WatchError> {
        if channel_id(&first.params) != self.id {
            return Err(WatchError::Virtual);
        }
        let id = first.id();
        let SignedState { sub, state, .. } = first;
        let sub = sub.ok_or(WatchError::NotComplete)?;
        if self.watched().contains(&id) {
            return Err(WatchError::AlreadyWatching);
        }
        let mut after = self.clone();
        if after.record.archived.contains(&id) {
            after.record.archived.retain(|archived| *archived != id);
        } else if after.record.subs.len() >= WATCHED_SUBS_MAX {
            let reason = format!(
                "a payment channel can have at most {WATCHED_SUBS_MAX} watched sub-channels; stop watching \
                 the settled ones"
            );
            return Err(WatchError::Failed(reason));
        } else {
            let sub = Some(sub);
            after.record.subs.push(ShownSub { sub, state: None });
        }
        if let Some(state) = state {
            match after.publish_sub(&id, state) {
                Ok(_) | Err(PublishError::Stale) => {} // the archive has a newer state
                Err(_) => return Err(WatchError::NotComplete),
            }
        }
        *self = after;
        Ok(())
    }

    /// Stops watching `id`. Returns true if nothing is left to watch.
    pub(crate) fn stop(&mut self, id: &PaymentChannelId) -> Result<bool, WatchError> {
        if *id == self.id {
            return match self.watched().len() - 1 {
                0 => Ok(true),
                subs => Err(WatchError::SubChannelsPresent(subs)),
            };
        }
        if !self.watched().contains(id) {
            return Err(WatchError::Unknown);
        }
        self.record.archived.push(id.clone());
        self.forget_settled();
        Ok(false)
    }

    /// Stores a complete state of `id`. Returns false if it is already stored.
    pub(crate) fn publish(&mut self, id: &PaymentChannelId, state: Signed) -> Result<bool, PublishError> {
        if *id == self.id {
            self.publish_ledger(state)
        } else if self.watched().contains(id) {
            self.publish_sub(id, state)
        } else {
            Err(PublishError::Closed)
        }
    }

    fn publish_ledger(&mut self, signed: Signed) -> Result<bool, PublishError> {
        let state = self.read_ledger(&signed);
        let state = state.filter(|_| self.params.is_signed(LEDGER_STATE, &signed));
        self.take_ledger(state, signed)
    }

    /// Stores a complete ledger state whose signatures the caller has checked.
    pub(crate) fn publish_checked(&mut self, signed: Signed) -> Result<bool, PublishError> {
        let state = LedgerState::decode(signed.body.clone()).ok();
        self.take_ledger(state.filter(|state| state.id == self.id), signed)
    }

    /// Decodes a ledger state. Returns `None` if the state is not valid for this payment channel.
    fn read_ledger(&self, signed: &Signed) -> Option<LedgerState> {
        let state: LedgerState = canonical(&signed.body)?;
        let held = self.params.first.as_ref().and_then(Balances::sums);
        let is_possible = state.is_well_formed(&self.params, &held.unwrap_or_default());
        is_possible.then_some(state)
    }

    fn take_ledger(&mut self, state: Option<LedgerState>, signed: Signed) -> Result<bool, PublishError> {
        let state = state.ok_or(PublishError::NotComplete)?;
        if !is_newer(
            (self.ledger.version, self.record.ledger.as_ref()),
            (state.version, &signed),
        )? {
            return Ok(false);
        }
        self.record.ledger = Some(signed);
        let before = std::mem::replace(&mut self.ledger, state);
        self.forget_settled();
        self.forget_preimages(&before);
        Ok(true)
    }

    fn publish_sub(&mut self, id: &PaymentChannelId, signed: Signed) -> Result<bool, PublishError> {
        let index = self.record.subs.iter().position(|shown| self.id_of(shown) == *id);
        let index = index.ok_or(PublishError::Closed)?;
        let sub = self.record.subs[index].sub.clone().unwrap_or_default();
        let state: Option<SubState> = canonical(&signed.body);
        let state = state.filter(|state| state.is_well_formed(&self.id, &sub, self.params.assets.len()));
        let state = state.filter(|_| self.params.is_signed(SUB_STATE, &signed));
        let state = state.ok_or(PublishError::NotComplete)?;
        let kept = &mut self.record.subs[index].state;
        let is_replacement = is_newer(
            (sub_version(kept.as_ref()), kept.as_ref()),
            (state.version, &signed),
        )?;
        if is_replacement {
            *kept = Some(signed);
        }
        Ok(is_replacement)
    }

    /// Stores the preimage of an incoming lock. Returns false if it is already stored.
    pub(crate) fn add_preimage(&mut self, preimage: [u8; 32]) -> bool {
        let preimage = Bytes::copy_from_slice(&preimage);
        if self.record.preimages.contains(&preimage) {
            return false;
        }
        if self.record.preimages.len() >= PREIMAGES_MAX {
            // There are fewer locks than preimages, so at least one preimage is unused.
            let ledger = &self.ledger;
            let unlocked = |preimage: &Bytes| !has_lock(ledger, &Sha256::digest(preimage));
            let oldest = self.record.preimages.iter().position(unlocked);
            self.record.preimages.remove(oldest.unwrap_or(0));
        }
        self.record.preimages.push(preimage);
        true
    }

    /// Returns all latest states if the event has an older state and they have not been submitted yet.
    pub(crate) fn refutation(&mut self, event: &AdjudicatorEvent) -> Option<Vec<SignedState>> {
        self.is_disputed = true;
        let is_older = is_outdated(&self.record, event);
        if !is_older || self.last_submitted.as_ref() == Some(&self.states()) {
            return None;
        }
        Some(self.show())
    }

    /// Stores a sub-channel's state whose signatures the caller has checked, if it is newer.
    pub(crate) fn publish_checked_sub(&mut self, shown: &ShownSub) {
        let version = sub_version(shown.state.as_ref());
        match self.record.subs.iter_mut().find(|kept| kept.sub == shown.sub) {
            Some(kept) if sub_version(kept.state.as_ref()) < version => kept.clone_from(shown),
            None if version > 0 => self.record.subs.push(shown.clone()),
            _ => {}
        }
    }

    /// Adopts a modified copy after it was stored, merging any events and local member states that arrived during the
    /// write.
    pub(crate) fn replace(&mut self, stored: Self) {
        let live = std::mem::replace(self, stored);
        self.last_submitted = live.last_submitted;
        self.is_disputed |= live.is_disputed;
        if let Some(signed) = live.record.ledger {
            let _ = self.take_ledger(Some(live.ledger), signed); // stale unless it arrived during the write
        }
        for shown in &live.record.subs {
            if shown
                .sub
                .as_ref()
                .is_some_and(|sub| self.ledger.subs.contains(sub))
            {
                self.publish_checked_sub(shown);
            }
        }
    }

    /// Returns whether the guard can skip its check after a new state, because there is no known dispute and no lock.
    pub(crate) fn is_quiet(&self) -> bool {
        !self.is_disputed && self.ledger.locks.is_empty()
    }

    /// Returns all latest states and marks them as submitted.
    pub(crate) fn show(&mut self) -> Vec<SignedState> {
        let states = self.states();
        self.last_submitted = Some(states.clone());
        states
    }

    /// Returns the payment channel's newest state, followed by the newest state of each sub-channel, including
    /// sub-channels that are no longer watched.
    fn states(&self) -> Vec<SignedState> {
        let state = |sub, state| SignedState {
            params: self.params.clone(),
            sub,
            state,
        };
        let ledger = state(None, self.record.ledger.clone());
        let subs = self.record.subs.iter().cloned();
        let subs = subs.map(|shown| state(shown.sub, shown.state));
        std::iter::once(ledger).chain(subs).collect()
    }

    fn id_of(&self, shown: &ShownSub) -> PaymentChannelId {
        let sub = shown.sub.as_ref();
        sub.map_or_default(|sub| sub_id(&self.id, sub))
    }

    /// Removes stopped sub-channels that the ledger state has settled.
    fn forget_settled(&mut self) {
        let locked: Vec<_> = self.ledger.subs.iter().map(|sub| sub_id(&self.id, sub)).collect();
        let is_settled = |id: &PaymentChannelId| !locked.contains(id);
        let archived = std::mem::take(&mut self.record.archived).into_iter();
        let (settled, archived): (Vec<_>, Vec<_>) = archived.partition(is_settled);
        let subs = std::mem::take(&mut self.record.subs);
        let kept = subs
            .into_iter()
            .filter(|shown| !settled.contains(&self.id_of(shown)));
        self.record.subs = kept.collect();
        self.record.archived = archived;
    }

    /// Removes the preimages of locks that were settled or cancelled since `before`.
    fn forget_preimages(&mut self, before: &LedgerState) {
        let ledger = &self.ledger;
        self.record.preimages.retain(|preimage| {
            let hash = Sha256::digest(preimage);
            has_lock(ledger, &hash) || !has_lock(before, &hash)
        });
    }
}

fn has_lock(state: &LedgerState, hash: &[u8]) -> bool {
    state.locks.iter().any(|lock| lock.hash == *hash)
}

fn sub_version(signed: Option<&Signed>) -> u64 {
    let state: Option<SubState> = signed.and_then(|signed| canonical(&signed.body));
    state.map_or(0, |state| state.version)
}

/// Whether a complete state replaces the stored one.
fn is_newer(
    (kept, kept_state): (u64, Option<&Signed>),
    (version, state): (u64, &Signed),
) -> Result<bool, PublishError> {
    match version.cmp(&kept) {
        Ordering::Less => Err(PublishError::Stale),
        Ordering::Greater => Ok(true),
        Ordering::Equal if kept_state.is_some_and(|kept| kept.body == state.body) => Ok(false),
        Ordering::Equal => Err(PublishError::Conflict),
    }
}
