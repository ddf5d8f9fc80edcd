//! Advice for plans that fail in maintenance mode.

use configtx::Bundle;
use configtx::maintenance::is_on;

use crate::Failure;

/// The advice shown if the new BFT members fail to order anything.
const NOT_ORDERING: &str = "the consensus type is now BFT, so a quorum of nodes must be running BFT; restart any Fabric nodes. Run \
     ordain doctor to check for other causes; for incorrect identities, see \
     docs/operating/bft.md#wrong-identities";

/// Returns the text to append to an error that leaves the channel with `config`. Empty outside maintenance mode.
pub(crate) fn how_to_leave(config: &Bundle) -> String {
    if !is_on(config.orderer()) {
        return String::new();
    }
    format!(
        "; the channel rejects clients while it is in maintenance mode. To leave that mode, run ordain config \
         maintenance off --channel {}, with --output FILE if other organisations must sign",
        config.channel_id()
    )
}

/// Adds advice to the failure of the step from `before` to `after`, which may or may not have been ordered.
pub(crate) fn advise(failure: Failure, before: &Bundle, after: &Bundle) -> Failure {
    if !is_on(before.orderer()) {
        return failure.append(&how_to_leave(after));
    }
    let failure = failure.append(&how_to_leave(before));
    if before.orderer().is_bft() {
        return failure.hint(NOT_ORDERING);
    }
    failure
}
