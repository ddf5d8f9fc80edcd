//! The findings of `ordain doctor` for published addresses at which peers get no blocks.

use client::config_change::printable;
use client::diagnostics::{Code, Finding, Severity};
use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use futures::future::join_all;
use sdk::ConnectionFile;
use sdk::connection::Target;
use sdk::tls::ClientTls;
use tokio::time::timeout;

use crate::connect::{RESPONSE_TIMEOUT, includes, is_own_node, tls_for};
use crate::peers;
use crate::quorum::reports::Role;
use crate::survey::role_by_deliver;

/// Any organisation can publish many endpoints.
const PROBES_MAX: usize = 64;

/// `found` are the findings so far. They already cover the consenters that are down, and the operator's own.
pub(super) async fn findings(
    file: Option<&ConnectionFile>,
    config: &Bundle,
    found: &[Finding],
) -> Vec<Finding> {
    let channel = config.channel_id();
    let Some(file) = file.map(|file| file.for_channel(channel.as_str())) else {
        return Vec::new();
    };
    let mut covered: Vec<_> = entries(config).iter().map(address).collect();
    covered.retain(|node| {
        let place = format!("consenter {node} of {channel}");
        is_own_node(&file, node)
            || found
                .iter()
                .any(|one| one.place == place && one.severity == Severity::Problem)
    });
    let mut endpoints = peers::addresses(config);
    endpoints.retain(|endpoint| !includes(&covered, endpoint));
    let check = async |endpoint: &String| {
        let place = printable(&format!("endpoint {endpoint} of {channel}"));
        Some(Finding::warning(
            Code::EndpointUnusable,
            place,
            fault(endpoint, &file, config).await?,
        ))
    };
    let checked = join_all(endpoints.iter().take(PROBES_MAX).map(check)).await;
    checked.into_iter().flatten().collect()
}

async fn fault(endpoint: &str, file: &ConnectionFile, config: &Bundle) -> Option<String> {
    let target = Target {
        address: endpoint.parse().ok()?,
        tls: tls_for(file, config).ok()?.map(ClientTls::without_server_name),
    };
    let unreachable = |cause: String| Some(format!("this host cannot reach the published address: {cause}"));
    match timeout(RESPONSE_TIMEOUT, target.connect()).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => return unreachable(error.to_string()),
        Err(_) => return unreachable(format!("no response within {RESPONSE_TIMEOUT:?}")),
    }
    let role = role_by_deliver(&target, &file.signer().ok()?).await;
    matches!(role, Role::Follower(_)).then(|| {
        "the node only follows the channel or has not joined it, so peers get no blocks there, and their gateways fail \
         transactions unless it runs Ordain and was a consenter"
            .to_owned()
    })
}
