//! Voters and their power.
//!
//! A setup that lists voters replaces all existing voters, while resolutions change individual voters. An organisation
//! that is not in the config has no power and is excluded from the total. The organisation starts a new term when it
//! returns, so its old votes no longer count.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use configtx::Bundle;

use super::{NAME, delayed};
use crate::interface::{BlockCtx, StateTx, key};
use crate::modules::setup::has_module;
use crate::modules::{OrgPrincipal, RulesVersion};
use crate::wire::resolution::{Seen, VoterRecord};
use crate::wire::setup::{Setup, Voter};

/// Maximum number of voter records read. Far exceeds the number of current and former voters of any channel.
pub(super) const VOTERS_MAX: usize = 10_000;

const VOTER: &[u8] = b"voter/";
const SEEN: &[u8] = b"seen";

/// Voters by organisation.
pub(super) type Voters = BTreeMap<String, VoterRecord>;

/// Returns all current and former voters as of the latest block.
pub fn voters(state: &StateTx<'_>) -> BTreeMap<String, VoterRecord> {
    let records = state.list_of(NAME, VOTER, VOTERS_MAX).into_iter();
    let read = |(name, voter): (Vec<u8>, VoterRecord)| Some((String::from_utf8(name).ok()?, voter));
    records.filter_map(read).collect()
}

/// Returns an organisation's voter record under this setup and config, which may be newer than the last block. The
/// power is 0 if it is not a voter.
pub fn standing(state: &StateTx<'_>, setup: &Setup, config: &Bundle, organisation: &str) -> VoterRecord {
    let mut voter: VoterRecord = state.read_of(NAME, &voter_key(organisation)).unwrap_or_default();
    let seen: Seen = state.read_of(NAME, SEEN).unwrap_or_default();
    if seen.setup != setup.sequence && !setup.voters.is_empty() {
        let mut named = setup.voters.iter().map(|named| (principal(setup, named), named));
        match named.find(|(principal, _)| principal.organisation == organisation) {
            Some((principal, named)) => {
                voter.seat(named.power, &named.release_key);
                principal.role.clone_into(&mut voter.role);
            }
            None => voter.power = 0,
        }
    }
    let is_away = config.msps().msp(organisation).is_none();
    if voter.is_away && !is_away {
        voter.term += 1;
    }
    voter.is_away = is_away;
    voter
}

/// Returns the term in which an organisation votes under this setup and config, or `None` if its votes do not count or
/// the setup has no voting.
pub fn voting_term(state: &StateTx<'_>, setup: &Setup, config: &Bundle, organisation: &str) -> Option<u64> {
    let voter = standing(state, setup, config, organisation);
    (has_module(setup, NAME) && voter.has_vote()).then_some(voter.term)
}

/// Returns the organisations that a setup names as voters.
pub fn voters_named(setup: &Setup) -> impl Iterator<Item = String> {
    let named = setup.voters.iter();
    named.map(|voter| principal(setup, voter).organisation.to_owned())
}

/// Whether a setup changes the channel's voters, powers, release keys or roles.
pub(in crate::modules) fn changes_voters(state: &StateTx<'_>, setup: &Setup) -> bool {
    let mut current = voters(state);
    current.retain(|_, voter| voter.power > 0);
    let is_unchanged = |named: &Voter| {
        let principal = principal(setup, named);
        current.remove(principal.organisation).is_some_and(|voter| {
            voter.power == named.power
                && voter.release_key == named.release_key
                && voter.role == principal.role
        })
    };
    let is_same = setup.voters.iter().all(is_unchanged) && current.is_empty();
    !setup.voters.is_empty() && !is_same
}

fn principal<'a>(setup: &Setup, voter: &'a Voter) -> OrgPrincipal<'a> {
    OrgPrincipal::of(&voter.organisation, RulesVersion::of(setup))
}

impl VoterRecord {
    /// Sets the power and release key. A new voter starts a new term.
    pub(super) fn seat(&mut self, power: u64, release_key: &Bytes) {
        self.term += u64::from(self.power == 0);
        self.power = power;
        self.release_key = release_key.clone();
    }

    pub fn has_vote(&self) -> bool {
        self.power > 0 && !self.is_away
    }
}

/// Like [`standing`], under the block's setup and config.
pub(super) fn now(state: &StateTx<'_>, organisation: &str, block: &BlockCtx<'_>) -> VoterRecord {
    standing(state, block.setup, block.config, organisation)
}

pub(super) fn write(state: &mut StateTx<'_>, organisation: &str, voter: &VoterRecord) {
    state.write(&voter_key(organisation), voter);
}

/// Applies the voter changes of a new setup or config. Returns whether there was a new setup or config.
pub(super) fn refresh(state: &mut StateTx<'_>, block: &BlockCtx<'_>) -> bool {
    let seen = Seen {
        setup: block.setup.sequence,
        config: block.config.sequence().0,
    };
    let before = state.read::<Seen>(SEEN);
    if before == Some(seen) {
        return false;
    }
    if before.is_some_and(|before| before.setup != seen.setup) && !block.setup.voters.is_empty() {
        delayed::cancel_all(state);
    }
    let listed = voters_named(block.setup);
    let names: BTreeSet<String> = voters(state).into_keys().chain(listed).collect();
    for name in names {
        let voter = now(state, &name, block);
        write(state, &name, &voter);
    }
    state.write(SEEN, &seen);
    true
}

/// Returns the voters whose votes count, and their total power.
pub(super) fn seats(voters: &Voters) -> (BTreeMap<&str, &VoterRecord>, u128) {
    let seats = voters.iter().filter(|(_, voter)| voter.has_vote());
    let seats: BTreeMap<_, _> = seats.map(|(name, voter)| (name.as_str(), voter)).collect();
    let total = seats.values().map(|voter| u128::from(voter.power)).sum();
    (seats, total)
}

fn voter_key(organisation: &str) -> Vec<u8> {
    key(&[VOTER, organisation.as_bytes()])
}
