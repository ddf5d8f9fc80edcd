//! Approved voter changes that are waiting for the [voter delay](crate::modules::voter_delay).

use super::{NAME, builtin};
use crate::interface::resolution::ResolveError;
use crate::interface::{BlockCtx, StateTx, key};
use crate::modules::voter_delay;
use crate::wire::resolution::Resolution;

const DELAYED: &[u8] = b"delayed/";
/// Key of a counter that preserves the order of changes within a beat.
const COUNT: &[u8] = b"delays";
/// Maximum number of changes that take effect in one block.
const APPLIED_MAX: usize = 100;

/// Applies a change now, or when the delay has passed.
pub(super) fn change_voter(
    state: &mut StateTx<'_>,
    resolution: &Resolution,
    block: &BlockCtx<'_>,
) -> Result<(), ResolveError> {
    let Some(beats) = voter_delay::in_beats(state, block.setup) else {
        return builtin::apply_change(state, resolution, block);
    };
    // A dry run that is always rolled back, so that an impossible change fails while its voters are still watching.
    let trial = state.attempt(NAME, |state| {
        Err::<(), _>(builtin::apply_change(state, resolution, block))
    });
    if let Some(Err(result)) = trial {
        result?;
    }
    let until = block.beat + beats;
    let count = state.read::<u64>(COUNT).unwrap_or_default() + 1;
    state.write(COUNT, &count);
    state.write(
        &key(&[DELAYED, &until.to_be_bytes(), &count.to_be_bytes()]),
        resolution,
    );
    voter_delay::keep_clock_running(state, until);
    Ok(())
}

/// Returns the beat at which the earliest delayed change takes effect.
pub(in crate::modules) fn delayed_until(state: &StateTx<'_>) -> Option<u64> {
    let (suffix, _) = state.list_of::<Resolution>(NAME, DELAYED, 1).pop()?;
    Some(u64::from_be_bytes(*suffix.first_chunk()?))
}

/// Whether any delayed change is due.
pub(super) fn is_due(state: &StateTx<'_>, block: &BlockCtx<'_>) -> bool {
    delayed_until(state).is_some_and(|until| until <= block.beat)
}

/// Drops all delayed changes. A setup that lists voters replaces all existing voters, and an earlier vote must not
/// reinstate a replaced voter.
pub(super) fn cancel_all(state: &mut StateTx<'_>) {
    for (suffix, _) in state.list::<Resolution>(DELAYED, usize::MAX) {
        state.remove(&key(&[DELAYED, &suffix]));
        if let Some(until) = suffix.first_chunk() {
            voter_delay::release_clock(state, u64::from_be_bytes(*until));
        }
    }
}

/// Applies the changes whose delay has passed. A change that has become impossible, such as removing the last voter, is
/// dropped.
pub(super) fn apply_due(state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
    for (suffix, resolution) in state.list::<Resolution>(DELAYED, APPLIED_MAX) {
        if suffix
            .first_chunk()
            .is_none_or(|until| u64::from_be_bytes(*until) > block.beat)
        {
            return;
        }
        state.remove(&key(&[DELAYED, &suffix]));
        let _ = state.attempt(NAME, |state| builtin::apply_change(state, &resolution, block));
    }
}
