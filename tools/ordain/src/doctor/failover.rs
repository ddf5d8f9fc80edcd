//! The finding of `ordain doctor` for a connection file that depends on a single node.

use client::diagnostics::{Code, Finding};
use configtx::Bundle;
use configtx::validator::consenters::{entries, quorum};
use sdk::ConnectionFile;

use crate::config_block::is_in_maintenance;
use crate::connect::{lenient_client, lists};

/// `found` are the findings so far. Like any client, the check first saves the newest config if it can.
pub(super) async fn finding(
    file: Option<&ConnectionFile>,
    config: &Bundle,
    found: &[Finding],
) -> Option<Finding> {
    let file = file.filter(|file| file.channel == config.channel_id().as_str())?;
    let location = format!("channel {}", file.channel);
    let is_degraded = found.iter().any(|finding| match finding.code {
        Code::QuorumLost | Code::QuorumAtRisk => finding.place == location,
        _ => finding.code == Code::ConsenterUnreachable,
    });
    let tolerates_failure = entries(config).len() > quorum(config) && !is_degraded;
    let is_readable = !is_in_maintenance(config);
    // Any other address may be a load balancer.
    let sources = config.roster().sources();
    let lists_endpoint = sources
        .iter()
        .any(|source| lists(file, &source.address.to_string()));
    if !tolerates_failure || !is_readable || !lists_endpoint {
        return None;
    }
    let client = lenient_client(file).ok()?;
    if Box::pin(client.can_fail_over()).await.ok()? {
        return None;
    }
    let first = &file.orderers.first()?.address;
    let what = format!(
        "while {first} is down, a client that starts with this connection file reaches no other node"
    );
    Some(Finding::warning(Code::NoFailover, location, what))
}
