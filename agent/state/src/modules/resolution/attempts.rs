//! Attempts at a resolution, from the first vote until it is done, fails or expires.
//!
//! Windows are computed when an attempt opens. Whether an attempt is open depends on its expiry, not on whether its due
//! entry has run.

use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::{NAME, OPEN_MAX, tally, votes};
use crate::interface::{BlockCtx, Code, StateTx, key};
use crate::modules::setup::windows;
use crate::wire::resolution::{Attempt, Item, Outcome, Resolution, ResolutionEvent};

pub const ID_BYTES: usize = 32;

/// Computes a resolution's ID from its type and body.
pub fn id_of(kind: &str, body: &[u8]) -> Bytes {
    let hash = Sha256::new()
        .chain_update(kind.as_bytes())
        .chain_update([0_u8])
        .chain_update(body);
    Bytes::copy_from_slice(&hash.finalize())
}

/// Returns the block in which a resolution was executed, if any.
pub fn done_in(state: &StateTx<'_>, id: &[u8]) -> Option<u64> {
    state.read_of(NAME, &key(&[b"done/", id]))
}

/// Returns the latest attempt at an unfinished resolution. Its number is 0 if there has been none.
pub fn attempt(state: &StateTx<'_>, id: &[u8]) -> Attempt {
    state.read_of(NAME, &key(&[b"try/", id])).unwrap_or_default()
}

pub(super) fn resolution(state: &StateTx<'_>, id: &[u8]) -> Option<Resolution> {
    state.read_of(NAME, &key(&[b"res/", id]))
}

/// Returns the IDs of up to `max` open resolutions.
pub fn all_open(state: &StateTx<'_>, max: usize) -> Vec<Vec<u8>> {
    open_with(state, &[], max)
}

/// Like [`all_open`], for IDs with the prefix `begin`.
pub fn open_with(state: &StateTx<'_>, begin: &[u8], max: usize) -> Vec<Vec<u8>> {
    let open = state.list_of::<()>(NAME, &key(&[b"open/", begin]), max);
    let open = open.into_iter().map(|(rest, ())| key(&[begin, &rest]));
    open.collect()
}

/// Returns the number of open resolutions that an organisation proposed.
pub fn opened_by(state: &StateTx<'_>, organisation: &str) -> u64 {
    let key = key(&[b"opened/", organisation.as_bytes()]);
    state.read_of(NAME, &key).unwrap_or_default()
}

impl Attempt {
    /// Whether the attempt accepts votes at this beat.
    pub fn is_open(&self, beat: u64) -> bool {
        self.number > 0 && !self.is_over && beat <= self.expiry
    }
}

pub(super) fn store(state: &mut StateTx<'_>, id: &[u8], attempt: &Attempt) {
    state.write(&key(&[b"try/", id]), attempt);
}

fn count_opened(state: &mut StateTx<'_>, organisation: &str, count: u64) {
    let key = key(&[b"opened/", organisation.as_bytes()]);
    if count == 0 {
        state.remove(&key);
    } else {
        state.write(&key, &count);
    }
}

/// Opens the next attempt if `item` specifies that attempt's number.
pub(super) fn open(
    state: &mut StateTx<'_>,
    id: &[u8],
    item: &Item,
    proposer: &str,
    block: &BlockCtx<'_>,
) -> Result<Attempt, Code> {
    let last = attempt(state, id);
    if item.attempt != last.number + 1 {
        return Err(Code::Late);
    }
    if block.beat < last.next_from {
        return Err(Code::Early);
    }
    let kind = block.types.find(block.setup, &item.r#type).ok_or(Code::Unknown)?;
    if opened_by(state, proposer) >= OPEN_MAX {
        return Err(Code::InsufficientFunds);
    }
    if last.number > 0 && !last.is_over {
        expire(state, id, last); // its due entry has not run yet
    }
    let next = next(item.attempt, kind.config.expiry, block);
    let resolution = Resolution {
        r#type: item.r#type.clone(),
        body: item.body.clone(),
        attempt: next.number,
        expiry: next.expiry,
        proposer: proposer.to_owned(),
    };
    store(state, id, &next);
    state.write(&key(&[b"res/", id]), &resolution);
    state.write(&key(&[b"open/", id]), &());
    let count = opened_by(state, proposer) + 1;
    count_opened(state, proposer, count);
    // Keep the clock running until the next attempt may open, even if the setup drops voting in the meantime.
    for beat in due_beats(&next) {
        state.set_due(beat, id);
    }
    emit_event(state, id, &resolution, Outcome::Opened, "");
    Ok(next)
}

/// Creates an attempt that opens now, and computes when its voting window and the subsequent retry delay end.
fn next(number: u64, duration: Duration, block: &BlockCtx<'_>) -> Attempt {
    let delay = Duration::from_millis(windows(block.setup).resolution_pause_ms);
    let expiry = block.beat + block.beats(duration);
    Attempt {
        number,
        expiry,
        next_from: expiry + 1 + block.beats(delay),
        ..Attempt::default()
    }
}

/// Returns the beats at which the attempt expires and the next one may open.
fn due_beats(attempt: &Attempt) -> [u64; 2] {
    [attempt.expiry + 1, attempt.next_from]
}

/// Removes a closed attempt, keeping only its number and the beat at which the next one may open.
fn close(state: &mut StateTx<'_>, id: &[u8], attempt: &mut Attempt) -> Resolution {
    let resolution = resolution(state, id).unwrap_or_default();
    for area in [&b"res/"[..], b"open/"] {
        state.remove(&key(&[area, id]));
    }
    let count = opened_by(state, &resolution.proposer).saturating_sub(1);
    count_opened(state, &resolution.proposer, count);
    for beat in due_beats(attempt) {
        state.cancel_due(beat, id);
    }
    tally::unschedule(state, id, attempt);
    attempt.is_over = true;
    resolution
}

/// Records that a resolution passed and its function succeeded.
pub(super) fn finish(state: &mut StateTx<'_>, id: &[u8], block: &BlockCtx<'_>) {
    let mut attempt = attempt(state, id);
    let resolution = close(state, id, &mut attempt);
    votes::forget(state, id);
    state.remove(&key(&[b"try/", id]));
    state.write(&key(&[b"done/", id]), &block.number);
    emit_event(state, id, &resolution, Outcome::Done, "");
}

/// Records that a resolution passed but could not be executed.
pub(super) fn fail(state: &mut StateTx<'_>, id: &[u8], reason: &str, block: &BlockCtx<'_>) {
    let mut attempt = attempt(state, id);
    let delay = attempt.next_from - attempt.expiry;
    let resolution = close(state, id, &mut attempt);
    attempt.next_from = block.beat + delay;
    reason.clone_into(&mut attempt.failure);
    run_clock_until_retry(state, id, &attempt);
    emit_event(state, id, &resolution, Outcome::Failed, reason);
}

fn expire(state: &mut StateTx<'_>, id: &[u8], mut attempt: Attempt) {
    let resolution = close(state, id, &mut attempt);
    run_clock_until_retry(state, id, &attempt);
    emit_event(state, id, &resolution, Outcome::Expired, "");
}

/// Keeps the clock running until the next attempt may open, since a voter may be waiting for it.
fn run_clock_until_retry(state: &mut StateTx<'_>, id: &[u8], attempt: &Attempt) {
    store(state, id, attempt);
    state.set_due(attempt.next_from, id);
}

/// Handles the expiry of an attempt, or the end of the delay after it.
pub(super) fn due(state: &mut StateTx<'_>, id: &[u8], block: &BlockCtx<'_>) {
    let attempt = attempt(state, id);
    if attempt.number > 0 && !attempt.is_over && attempt.expiry < block.beat {
        expire(state, id, attempt);
    }
}

fn emit_event(state: &mut StateTx<'_>, id: &[u8], resolution: &Resolution, outcome: Outcome, reason: &str) {
    let event = ResolutionEvent {
        id: Bytes::copy_from_slice(id),
        r#type: resolution.r#type.clone(),
        attempt: resolution.attempt,
        outcome: outcome.into(),
        reason: reason.to_owned(),
    };
    state.tell("ResolutionEvent", &event);
}
