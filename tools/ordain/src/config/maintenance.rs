//! Checks and advice for plans that pass through maintenance mode.

use configtx::Bundle;

use crate::Failure;
use crate::config_block::is_in_maintenance;
use crate::lookup::session::Session;

/// Appended to the error message while the channel is rejecting clients.
const IN_MAINTENANCE: &str =
    "; the channel is in maintenance mode until then, or until you run ordain config maintenance off";
/// The advice shown if the new BFT members fail to order anything.
const NOT_ORDERING: &str = "the consensus type is now BFT, so a quorum of nodes must be running BFT; restart any Fabric nodes. Run \
     ordain doctor to check for other causes; for incorrect identities, see \
     docs/operating/bft.md#wrong-identities";

/// Adds advice to the failure of a step that starts from `config`, if that config rejects clients.
pub(super) fn advise(failure: Failure, config: &Bundle) -> Failure {
    if !is_in_maintenance(config) {
        return failure;
    }
    let failure = failure.append(IN_MAINTENANCE);
    if config.orderer().is_bft() {
        return failure.hint(NOT_ORDERING);
    }
    failure
}

/// Rejects identities outside the orderer organisations. An identity that cannot read the channel in maintenance mode
/// could not finish the migration.
pub(super) fn refuse_outsider(session: &Session, current: &Bundle) -> Result<(), Failure> {
    let own = session.identity.msp_id();
    let organisations = &current.orderer().organizations;
    if organisations.values().any(|org| org.msp_id == own) {
        return Ok(());
    }
    let ids: Vec<_> = organisations.values().map(|org| org.msp_id.as_str()).collect();
    Err(Failure::usage(format!(
        "the connection's identity belongs to {own}, but only orderer organisations have access in maintenance mode"
    ))
    .hint(format!(
        "pass the --msp and --msp-id of an administrator of {}",
        ids.join(" or ")
    )))
}
