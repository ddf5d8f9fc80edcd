//! Refuses normal messages while a channel is in maintenance (`docs/spec/rules.md` §4, §8.4).

use configtx::OrdererConfig;
use configtx::orderer_config::ConsensusState;

use crate::processor::ProcessError;

/// Returns true if the channel is in maintenance mode, in which different policies apply.
pub fn is_on(config: &OrdererConfig) -> bool {
    config.capabilities.maintenance_mode() && config.consensus_type.state == ConsensusState::Maintenance
}

/// Refuses normal messages in any state but NORMAL.
pub fn check_normal(config: &OrdererConfig) -> Result<(), ProcessError> {
    if config.capabilities.maintenance_mode() && config.consensus_type.state != ConsensusState::Normal {
        return Err(ProcessError::Maintenance);
    }
    Ok(())
}
