//! Refuses messages that are no endorser transactions, for consensus types that require it (`docs/spec/rules.md` §3): the consenters vote for no
//! block with another one.

use configtx::orderer_config::OrdererConfig;
use protos::wire::common::{ChannelHeader, HeaderType};

use crate::processor::ProcessError;

/// Checks the type of a normal message.
pub fn check(header: &ChannelHeader, orderer: &OrdererConfig) -> Result<(), ProcessError> {
    let found = header.r#type;
    if found == HeaderType::EndorserTransaction as i32 {
        return Ok(());
    }
    let consensus = orderer.consensus_type.kind.clone();
    Err(ProcessError::Kind { found, consensus })
}
