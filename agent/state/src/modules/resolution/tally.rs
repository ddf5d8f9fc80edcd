//! The count at the end of each block: what has enough votes is carried out.
//!
//! Counted is what got a vote in the block, and everything that is open after a change of voters or config. A block counts a
//! bounded number; the rest is first in the next one, so nobody can keep others waiting by opening more and more.

use super::attempts::{self, all_open, attempt, resolution};
use super::types::Type;
use super::voters::{self, Voters, seats};
use super::{delayed, release, votes};
use crate::fold::{BlockCtx, StateTx, key};
use crate::wire::resolution::{Attempt, Resolution};

/// Resolutions that a block counts.
const COUNTED_MAX: usize = 1000;
/// Length of the block number in a key.
const SINCE_BYTES: usize = 8;
/// Length of the reason that is kept of a failure.
const REASON_MAX: usize = 200;
const WAITS: &[u8] = b"waits/";

/// One with enough votes.
struct PassedResolution<'a> {
    id: Vec<u8>,
    resolution: Resolution,
    kind: &'a Type,
}

fn waits_key(since: u64, id: &[u8]) -> Vec<u8> {
    key(&[WAITS, &since.to_be_bytes(), id])
}

/// Has the votes for something counted at the end of this block, or of one of the next ones.
pub(super) fn want(state: &mut StateTx<'_>, id: &[u8], attempt: &mut Attempt, block: &BlockCtx<'_>) {
    if attempt.waits_since > 0 {
        return;
    }
    attempt.waits_since = block.number;
    state.write(&waits_key(attempt.waits_since, id), &());
    attempts::keep(state, id, attempt);
}

/// There is nothing to be counted any more.
pub(super) fn forget(state: &mut StateTx<'_>, id: &[u8], attempt: &mut Attempt) {
    if attempt.waits_since > 0 {
        state.remove(&waits_key(attempt.waits_since, id));
        attempt.waits_since = 0;
    }
}

/// The power of the voters has changed. As many are open as all organisations together may have opened.
fn want_all(state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
    for id in all_open(state, usize::MAX) {
        let mut attempt = attempt(state, &id);
        want(state, &id, &mut attempt, block);
    }
}

pub(super) fn end_of_block(state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
    let is_new = voters::look(state, block);
    if is_new {
        want_all(state, block);
    }
    let waiting = state.list::<()>(WAITS, COUNTED_MAX);
    if waiting.is_empty() && !is_new && !delayed::is_due(state, block) {
        return;
    }
    let voters = voters::voters(state);
    let ids = waiting
        .into_iter()
        .map(|(place, ())| place[SINCE_BYTES..].to_vec());
    let passed = ids.filter_map(|id| count(state, id, &voters, block));
    // All are counted before the first one takes effect, so that none moves the threshold of another.
    for passed in passed.collect::<Vec<_>>() {
        carry_out(state, &passed, block);
    }
    delayed::apply_due(state, block);
    let has_changed = voters::voters(state) != voters;
    if has_changed {
        want_all(state, block);
    }
    if is_new || has_changed {
        release::renew_list(state, block);
    }
}

/// Returns it if it has enough votes.
fn count<'a>(
    state: &mut StateTx<'_>,
    id: Vec<u8>,
    voters: &Voters,
    block: &BlockCtx<'a>,
) -> Option<PassedResolution<'a>> {
    let mut attempt = attempt(state, &id);
    forget(state, &id, &mut attempt);
    attempts::keep(state, &id, &attempt);
    if !attempt.is_open(block.beat) {
        // Its expiry may have passed while the setup had no votes.
        attempts::due(state, &id, block);
        return None;
    }
    let resolution = resolution(state, &id)?;
    // Without its module nothing can be decided. The next setup may bring that back.
    let kind = block.types.find(block.setup, &resolution.r#type)?;
    let (seats, total) = seats(voters);
    let casts = votes::casts(state, &id).into_iter();
    let power = casts.filter_map(|(organisation, cast)| {
        let voter = seats.get(std::str::from_utf8(&organisation).ok()?)?;
        let is_vote = cast.is_vote(attempt.number, voter.term);
        is_vote.then_some(u128::from(voter.power))
    });
    let power: u128 = power.sum();
    let has_passed = power >= kind.config.threshold.of(total);
    has_passed.then_some(PassedResolution { id, resolution, kind })
}

/// Runs its function. What that has done is undone if it fails.
fn carry_out(state: &mut StateTx<'_>, passed: &PassedResolution<'_>, block: &BlockCtx<'_>) {
    let PassedResolution { id, resolution, kind } = passed;
    let ran = state.attempt(kind.module, |state| {
        (kind.config.resolve)(state, resolution, block)
    });
    let failure = match ran {
        Some(Ok(())) => return attempts::finish(state, id, block),
        Some(Err(error)) => error.0,
        None => "its function has panicked".to_owned(),
    };
    let end = failure.floor_char_boundary(REASON_MAX);
    attempts::fail(state, id, &failure[..end], block);
}
