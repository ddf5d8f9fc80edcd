//! Rejects messages other than endorser transactions, for consensus types that require this (`docs/spec/rules.md` §3):
//! consenters do not vote for blocks that contain other types.

use configtx::orderer_config::OrdererConfig;
use consensus::requirements::is_endorser_transaction;
use protos::wire::common::ChannelHeader;

use crate::processor::ProcessError;

/// Checks the type of a normal message.
pub fn check(header: &ChannelHeader, orderer: &OrdererConfig) -> Result<(), ProcessError> {
    let found = header.r#type;
    if is_endorser_transaction(found) {
        return Ok(());
    }
    let consensus = orderer.consensus_type.kind.clone();
    Err(ProcessError::Kind { found, consensus })
}
