//! The tally at the end of each block, which executes the resolutions that have enough votes.
//!
//! The tally covers the resolutions that received a vote in the block, and all open resolutions after the voters or the
//! config change. Each block tallies a limited number of resolutions. The rest take priority in the next block, so
//! opening many resolutions cannot starve others.

use super::attempts::{self, all_open, attempt, resolution};
use super::voters::{self, Voters, seats};
use super::{delayed, release, votes};
use crate::interface::resolution::Type;
use crate::interface::{BlockCtx, StateTx, key};
use crate::wire::resolution::{Attempt, Resolution};

/// Maximum number of resolutions tallied per block.
const TALLIED_MAX: usize = 1000;
/// Length in bytes of the block number in a key.
const SINCE_BYTES: usize = 8;
/// Maximum stored length of a failure reason.
const REASON_MAX: usize = 200;
const QUEUE: &[u8] = b"waits/";

/// A resolution with enough votes.
struct PassedResolution<'a> {
    id: Vec<u8>,
    resolution: Resolution,
    kind: &'a Type,
}

/// The place of an attempt in the tally queue.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// No tally is scheduled. Stored as 0, because the genesis block schedules none.
    NotQueued,
    /// The attempt has waited for its tally since this block.
    QueuedSince(u64),
}

impl Place {
    fn from_attempt(attempt: &Attempt) -> Self {
        match attempt.waits_since {
            0 => Self::NotQueued,
            block => Self::QueuedSince(block),
        }
    }
}

fn queue_key(since: u64, id: &[u8]) -> Vec<u8> {
    key(&[QUEUE, &since.to_be_bytes(), id])
}

/// Schedules a resolution for a tally at the end of this block or a later one.
pub(super) fn schedule(state: &mut StateTx<'_>, id: &[u8], attempt: &mut Attempt, block: &BlockCtx<'_>) {
    if Place::from_attempt(attempt) != Place::NotQueued {
        return;
    }
    attempt.waits_since = block.number;
    state.write(&queue_key(attempt.waits_since, id), &());
    attempts::store(state, id, attempt);
}

/// Removes a resolution from the tally queue.
pub(super) fn unschedule(state: &mut StateTx<'_>, id: &[u8], attempt: &mut Attempt) {
    if let Place::QueuedSince(block) = Place::from_attempt(attempt) {
        state.remove(&queue_key(block, id));
        attempt.waits_since = 0;
    }
}

/// Schedules all open resolutions after a change in voting power. Their number is bounded by the per-organisation
/// limit.
fn schedule_all(state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
    for id in all_open(state, usize::MAX) {
        let mut attempt = attempt(state, &id);
        schedule(state, &id, &mut attempt, block);
    }
}

pub(super) fn end_of_block(state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
    let has_new_config = voters::refresh(state, block);
    if has_new_config {
        schedule_all(state, block);
    }
    let waiting = state.list::<()>(QUEUE, TALLIED_MAX);
    if waiting.is_empty() && !has_new_config && !delayed::is_due(state, block) {
        return;
    }
    let voters = voters::voters(state);
    let ids = waiting
        .into_iter()
        .map(|(suffix, ())| suffix[SINCE_BYTES..].to_vec());
    let passed = ids.filter_map(|id| tally(state, id, &voters, block));
    // Tally all resolutions before executing any, so that none changes the threshold of another.
    for passed in passed.collect::<Vec<_>>() {
        execute(state, &passed, block);
    }
    delayed::apply_due(state, block);
    let has_new_voters = voters::voters(state) != voters;
    if has_new_voters {
        schedule_all(state, block);
    }
    if has_new_config || has_new_voters {
        release::renew_list(state, block);
    }
}

/// Returns the resolution if it has enough votes.
fn tally<'a>(
    state: &mut StateTx<'_>,
    id: Vec<u8>,
    voters: &Voters,
    block: &BlockCtx<'a>,
) -> Option<PassedResolution<'a>> {
    let mut attempt = attempt(state, &id);
    unschedule(state, &id, &mut attempt);
    attempts::store(state, &id, &attempt);
    if !attempt.is_open(block.beat) {
        // The attempt may have expired while the setup had no `resolution` module.
        attempts::due(state, &id, block);
        return None;
    }
    let resolution = resolution(state, &id)?;
    // A resolution cannot pass without its module, which a later setup may restore.
    let kind = block.types.find(block.setup, &resolution.r#type)?;
    let (seats, total) = seats(voters);
    let casts = votes::casts(state, &id).into_iter();
    let power = casts.filter_map(|(organisation, cast)| {
        let voter = seats.get(std::str::from_utf8(&organisation).ok()?)?;
        let is_vote = cast.is_vote(attempt.number, voter.term);
        is_vote.then_some(u128::from(voter.power))
    });
    let power: u128 = power.sum();
    let has_passed = power >= kind.config.threshold.required_power(total);
    has_passed.then_some(PassedResolution { id, resolution, kind })
}

/// Runs the resolution's function, and rolls back its changes if it fails.
fn execute(state: &mut StateTx<'_>, passed: &PassedResolution<'_>, block: &BlockCtx<'_>) {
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
