//! Who votes, and with what power.
//!
//! A setup that names voters replaces all of them, and resolutions change single ones. An organisation that is not in the config
//! has no power and is not in the total. When it comes back it has a new term, so that its old votes count no more.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use configtx::Bundle;

use super::{NAME, delayed};
use crate::fold::{BlockCtx, StateTx, key};
use crate::modules::setup::has_module;
use crate::modules::{OrgPrincipal, RulesVersion};
use crate::wire::resolution::{Seen, VoterRecord};
use crate::wire::setup::{Setup, Voter};

/// Far more organisations than have ever been voters of a channel.
pub(super) const VOTERS_MAX: usize = 10_000;

const VOTER: &[u8] = b"voter/";
const SEEN: &[u8] = b"seen";

/// Voters by organisation.
pub(super) type Voters = BTreeMap<String, VoterRecord>;

/// All organisations that are voters or were, as the newest block has left them.
pub fn voters(state: &StateTx<'_>) -> BTreeMap<String, VoterRecord> {
    let records = state.list_of(NAME, VOTER, VOTERS_MAX).into_iter();
    let read = |(name, voter): (Vec<u8>, VoterRecord)| Some((String::from_utf8(name).ok()?, voter));
    records.filter_map(read).collect()
}

/// An organisation as a voter under this setup and config, which may be newer than the last block. Its power is 0 if it is none.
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

/// The term in which an organisation votes, as above. None: its votes do not count, or the setup has no votes at all.
pub fn voting_term(state: &StateTx<'_>, setup: &Setup, config: &Bundle, organisation: &str) -> Option<u64> {
    let voter = standing(state, setup, config, organisation);
    (has_module(setup, NAME) && voter.has_vote()).then_some(voter.term)
}

/// The organisations that a setup names as voters.
pub fn voters_named(setup: &Setup) -> impl Iterator<Item = String> {
    let named = setup.voters.iter();
    named.map(|voter| principal(setup, voter).organisation.to_owned())
}

/// Whether a setup names other voters, powers, release keys or roles than the channel has.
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
    /// Gives it power. Who was no voter before begins a new term.
    pub(super) fn seat(&mut self, power: u64, release_key: &Bytes) {
        self.term += u64::from(self.power == 0);
        self.power = power;
        self.release_key = release_key.clone();
    }

    pub fn has_vote(&self) -> bool {
        self.power > 0 && !self.is_away
    }
}

/// The same for a message or a tally.
pub(super) fn now(state: &StateTx<'_>, organisation: &str, block: &BlockCtx<'_>) -> VoterRecord {
    standing(state, block.setup, block.config, organisation)
}

pub(super) fn write(state: &mut StateTx<'_>, organisation: &str, voter: &VoterRecord) {
    state.write(&voter_key(organisation), voter);
}

/// Writes down what a new setup or config has changed. Whether there was one.
pub(super) fn look(state: &mut StateTx<'_>, block: &BlockCtx<'_>) -> bool {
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

/// Those whose votes count, with their power, and the sum of it.
pub(super) fn seats(voters: &Voters) -> (BTreeMap<&str, &VoterRecord>, u128) {
    let seats = voters.iter().filter(|(_, voter)| voter.has_vote());
    let seats: BTreeMap<_, _> = seats.map(|(name, voter)| (name.as_str(), voter)).collect();
    let total = seats.values().map(|voter| u128::from(voter.power)).sum();
    (seats, total)
}

fn voter_key(organisation: &str) -> Vec<u8> {
    key(&[VOTER, organisation.as_bytes()])
}
