//! Votes and their withdrawal.
//!
//! A voter numbers its messages on a resolution with increasing turns, and only a turn above the stored one takes
//! effect. Replaying an old envelope therefore changes nothing.

use bytes::Bytes;

use super::attempts::{self, ID_BYTES, done_in, id_of};
use super::voters::{self, VOTERS_MAX};
use super::{BODY_BYTES_MAX, ITEMS_MAX, NAME, tally};
use crate::interface::{BlockCtx, Code, StateTx, key};
use crate::modules::RulesVersion;
use crate::wire::resolution::{Cast, Item, TakeBack, Vote, VoterRecord};

/// Maximum number of turns that a voter may skip. Gaps occur because not every message reaches a block.
const TURNS_MAX: u64 = 1000;

/// Returns an organisation's latest vote or withdrawal on an unfinished resolution. The turn is 0 if there is none.
pub fn cast(state: &StateTx<'_>, id: &[u8], organisation: &str) -> Cast {
    let key = cast_key(id, organisation);
    state.read_of(NAME, &key).unwrap_or_default()
}

impl Cast {
    /// Whether this is a vote for the given attempt, cast in the given term.
    pub fn is_vote(&self, attempt: u64, term: u64) -> bool {
        self.attempt == attempt && self.term == term && !self.is_taken_back
    }
}

/// Returns every organisation's latest vote or withdrawal on a resolution.
pub(super) fn casts(state: &StateTx<'_>, id: &[u8]) -> Vec<(Vec<u8>, Cast)> {
    state.list_of(NAME, &cast_key(id, ""), VOTERS_MAX)
}

/// Deletes the stored votes and withdrawals for a completed resolution.
pub(super) fn forget(state: &mut StateTx<'_>, id: &[u8]) {
    for (organisation, _) in casts(state, id) {
        state.remove(&key(&[b"vote/", id, b"/", &organisation]));
    }
}

fn cast_key(id: &[u8], organisation: &str) -> Vec<u8> {
    key(&[b"vote/", id, b"/", organisation.as_bytes()])
}

/// Applies a vote, skipping invalid items. If all items are invalid, returns the first item's error.
pub(super) fn vote(
    state: &mut StateTx<'_>,
    vote: &Vote,
    sender: &str,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    if !(1..=ITEMS_MAX).contains(&vote.items.len()) {
        return Err(Code::Bad);
    }
    let voter = voter(state, sender, block)?;
    if vote.term != voter.term {
        return Err(Code::Late);
    }
    let apply_item = |item| vote_for(state, item, (sender, &voter), block);
    let results: Vec<_> = vote.items.iter().map(apply_item).collect();
    if results.contains(&Ok(())) {
        return Ok(());
    }
    results.into_iter().next().unwrap_or(Err(Code::Bad))
}

fn voter(state: &StateTx<'_>, sender: &str, block: &BlockCtx<'_>) -> Result<VoterRecord, Code> {
    let voter = voters::now(state, sender, block);
    voter.has_vote().then_some(voter).ok_or(Code::Denied)
}

/// Applies one item. A rejected item changes nothing.
fn vote_for(
    state: &mut StateTx<'_>,
    item: &Item,
    (sender, voter): (&str, &VoterRecord),
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    let id = id(item, block)?;
    check_turn(state, &id, sender, item.turn, block)?;
    let mut attempt = attempts::attempt(state, &id);
    if !attempt.is_open(block.beat) {
        attempt = attempts::open(state, &id, item, sender, block)?;
    } else if attempt.number != item.attempt {
        return Err(Code::Late);
    }
    let cast = Cast {
        turn: item.turn,
        attempt: item.attempt,
        term: voter.term,
        is_taken_back: false,
    };
    state.write(&cast_key(&id, sender), &cast);
    tally::schedule(state, &id, &mut attempt, block);
    Ok(())
}

/// Returns an item's ID, which is either given or computed from its type and body.
fn id(item: &Item, block: &BlockCtx<'_>) -> Result<Bytes, Code> {
    if item.r#type.is_empty() {
        let is_id = item.id.len() == ID_BYTES;
        return is_id.then(|| item.id.clone()).ok_or(Code::Bad);
    }
    if item.body.len() > BODY_BYTES_MAX {
        return Err(Code::Bad);
    }
    let kind = block.types.find(block.setup, &item.r#type).ok_or(Code::Unknown)?;
    if !(kind.config.check_body)(&item.body) {
        return Err(Code::Bad);
    }
    Ok(id_of(&item.r#type, &item.body))
}

fn check_turn(
    state: &StateTx<'_>,
    id: &[u8],
    sender: &str,
    turn: u64,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    let last = cast(state, id, sender).turn;
    // Otherwise one message could use up all of the voter's turns.
    if block.rules > RulesVersion::V1 && turn.saturating_sub(last) > TURNS_MAX {
        return Err(Code::Bad);
    }
    if done_in(state, id).is_some() || turn <= last {
        Err(Code::Same)
    } else {
        Ok(())
    }
}

/// Withdraws a vote. Accepted even if there is no vote yet, since one may be in flight.
pub(super) fn take_back(
    state: &mut StateTx<'_>,
    take_back: &TakeBack,
    sender: &str,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    if take_back.id.len() != ID_BYTES {
        return Err(Code::Bad);
    }
    voter(state, sender, block)?;
    check_turn(state, &take_back.id, sender, take_back.turn, block)?;
    let cast = Cast {
        turn: take_back.turn,
        is_taken_back: true,
        ..Cast::default()
    };
    state.write(&cast_key(&take_back.id, sender), &cast);
    Ok(())
}
