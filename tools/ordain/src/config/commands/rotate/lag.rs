//! Accounts for the delay before a stopped node drops out of the lists of active members.
//!
//! An unresponsive admin listener may belong to a stopped node, or may just be unreachable. The lists distinguish the
//! two cases once they are up to date.

use std::time::Duration;

use configtx::consensus_metadata::RaftMetadata;
use configtx::{OrdererConfig, Severity, bft};
use protos::duration::GoDuration;
use sdk::connection_file::ConnectionFile;
use sdk::participation::AdminError;
use tokio::time::timeout;

use super::node::{self, RESPONSE_TIMEOUT};
use crate::Failure;

/// A Raft leader includes the list in its next message once the list has been stable for four ticks.
const SEND_TICKS: u32 = 5;
/// Allowance for late ticks.
const MARGIN: Duration = Duration::from_secs(1);

/// Returns the first node in the connection file whose admin listener does not respond.
pub(super) async fn silent_node(file: &ConnectionFile) -> Result<Option<String>, Failure> {
    for (address, admin) in node::admins(file, &[])? {
        let response = timeout(RESPONSE_TIMEOUT, admin.list()).await;
        if matches!(response, Err(_) | Ok(Err(AdminError::Transport { .. }))) {
            return Ok(Some(address));
        }
    }
    Ok(None)
}

/// How long a member that has stopped may still be listed as active.
pub(super) fn from_config(orderer: &OrdererConfig) -> Option<Duration> {
    let metadata = &orderer.consensus_type.metadata;
    let lag = if orderer.is_bft() {
        let options = bft::effective_options(metadata, &orderer.batch_size).ok()?;
        options
            .leader_heartbeat_timeout
            .parse::<GoDuration>()
            .ok()?
            .to_std()?
    } else {
        let options = RaftMetadata::read(metadata, Severity::Commit).ok()?.options;
        // Followers take up to two election timeouts to discard a leader and its list.
        let ticks = options
            .election_ticks
            .saturating_mul(2)
            .saturating_add(SEND_TICKS);
        options.tick_interval.saturating_mul(ticks)
    };
    Some(lag.saturating_add(MARGIN))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use configtx::Bundle;
    use prost::Message as _;
    use protos::wire::common::Block;

    use super::*;

    #[tokio::test]
    async fn node_that_closes_admin_connection_is_unresponsive() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let file = serde_json::json!({
            "channel": "ch",
            "identity": {"msp_id": "Org", "msp": "msp"},
            "orderers": [{"address": "node:7050", "admin": listener.local_addr().unwrap().to_string()}],
        });
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        let silent = silent_node(&serde_json::from_value(file).unwrap()).await;
        assert_eq!(silent.unwrap().as_deref(), Some("node:7050"));
    }

    #[test]
    fn lag_is_derived_from_channel_timeouts() {
        let path =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa/blocks/raft-three.block");
        let block = Block::decode(&*std::fs::read(path).unwrap()).unwrap();
        let mut orderer = OrdererConfig::clone(Bundle::from_block(&block).unwrap().orderer());
        let raft = RaftMetadata::read(&orderer.consensus_type.metadata, Severity::Commit)
            .unwrap()
            .options;
        assert!(from_config(&orderer).unwrap() > raft.tick_interval * raft.election_ticks * 2 + MARGIN);

        let mut options = configtx::genesis::bft_options();
        options.leader_heartbeat_timeout = "90s".to_owned();
        orderer.consensus_type.kind = "BFT".to_owned();
        orderer.consensus_type.metadata = options.encode_to_vec().into();
        assert_eq!(from_config(&orderer), Some(Duration::from_secs(91)));
    }
}
