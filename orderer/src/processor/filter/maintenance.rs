//! Refuses normal messages while a channel is in maintenance (`docs/spec/rules.md` §4, §8.4).

use configtx::OrdererConfig;
use configtx::maintenance::stops_clients;

use crate::processor::ProcessError;

/// Refuses normal messages in any state but NORMAL.
pub fn check_normal(config: &OrdererConfig) -> Result<(), ProcessError> {
    if stops_clients(config) {
        return Err(ProcessError::Maintenance);
    }
    Ok(())
}
