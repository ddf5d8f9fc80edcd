//! Detects maintenance mode, in which the nodes are ready but clients cannot write.

use configtx::maintenance;
use node_api::participation::Status;
use node_api::readiness::{ChannelReadiness, Reason, ReasonCode};
use protos::envelope::maintenance_probe;
use protos::status::Condition;
use sdk::blocks::BlockSource;
use sdk::broadcast::{BroadcastError, BroadcastOptions, submit_all};
use sdk::config_fetch::newest_config;
use sdk::envelope::EnvelopeSigner;
use tokio::time::timeout;

use super::query::NODE_TIMEOUT;

/// Adds a warning if `/readyz` reports the mode. A node that is still fetching blocks has an old config.
pub(super) fn with_warning(mut report: ChannelReadiness) -> ChannelReadiness {
    if report.info.status == Status::Active && report.maintenance == Some(true) {
        report.reasons.push(maintenance_warning());
    }
    report
}

pub(super) async fn external_warning(
    source: &BlockSource,
    node: usize,
    signer: &EnvelopeSigner,
) -> Option<Reason> {
    is_in_maintenance(source, node, signer)
        .await?
        .then(maintenance_warning)
}

/// Checks another organisation's node. The mode denies read access to most identities, which then ask Broadcast.
pub async fn is_in_maintenance(source: &BlockSource, node: usize, signer: &EnvelopeSigner) -> Option<bool> {
    let check = Box::pin(async {
        let connection = source.connect(node).await.ok()?;
        if let Ok(config) = newest_config(&connection, signer).await {
            return Some(maintenance::stops_clients(config.bundle.orderer()));
        }
        let probe = [maintenance_probe(signer.channel())];
        match submit_all(&connection, BroadcastOptions::default(), probe).await {
            Err(BroadcastError::Refused { info, .. }) => match Condition::from_info(&info) {
                Condition::StreamClosed => None,
                condition => Some(condition == Condition::Maintenance),
            },
            _ => None,
        }
    });
    timeout(NODE_TIMEOUT, check).await.ok()?
}

/// Returns the warning about a channel in maintenance mode.
pub fn maintenance_warning() -> Reason {
    Reason::warning(
        ReasonCode::Maintenance,
        "the channel is in maintenance mode, so clients cannot write",
    )
}
