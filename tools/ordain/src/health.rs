//! Completes the reports of the nodes with facts from the operator's directory and the channels' configs.

use std::collections::BTreeMap;
use std::time::Duration;

use client::status::{ClusterStatus, NodeAccess, Verdict, maintenance_warning};
use configtx::Bundle;
use configtx::maintenance::stops_clients;
use node_api::participation::{ChannelInfo, Status};
use protos::ChannelId;
use sdk::ConnectionFile;
use tokio::time::{Instant, timeout_at};

use crate::joining::record::is_expected;
use crate::lookup::channels::{config_on_node, in_time};
use crate::lookup::session::{Login, open};
use crate::nodes::Nodes;
use crate::organisation::saved_channels;

/// How long the configs of all channels may delay a status.
const CONFIGS_TIMEOUT: Duration = Duration::from_secs(8);

/// Like [`Nodes::status`], but reads the config if no node reports whether a channel is in maintenance mode. Admin
/// listeners and Fabric's orderers do not report it.
pub(crate) async fn status(nodes: &Nodes) -> ClusterStatus {
    let mut status = Box::pin(nodes.status()).await;
    if let Some(file) = &nodes.file {
        expect_joined_channels(&mut status, &nodes.access, file);
    }
    let deadline = Instant::now() + CONFIGS_TIMEOUT;
    for (name, access) in by_channel(&nodes.access, &status) {
        let channels = status.nodes.iter_mut().flat_map(|node| &mut node.channels);
        let reports = channels.map(|channel| &mut channel.report);
        let reports: Vec<_> = reports
            .filter(|report| report.info.name == name && has_current_config(&report.info))
            .collect();
        if reports.is_empty() || reports.iter().any(|report| report.maintenance.is_some()) {
            continue;
        }
        let Ok(config) = timeout_at(deadline, newest_config(&name, &access, nodes.file.as_ref())).await
        else {
            cli::note!("the nodes are too slow to check all channels for maintenance mode");
            break;
        };
        if config.is_ok_and(|config| stops_clients(config.orderer())) {
            status.verdict = status.verdict.max(Verdict::NotReady);
            for report in reports {
                report.reasons.push(maintenance_warning());
            }
        }
    }
    status
}

/// A node that has lost its disk does not know which channels it had.
fn expect_joined_channels(status: &mut ClusterStatus, nodes: &[NodeAccess], file: &ConnectionFile) {
    let others = saved_channels(file).unwrap_or_default();
    for channel in others.iter().chain([file]).map(|file| &file.channel) {
        for node in nodes {
            if let Some(admin) = &node.admin
                && is_expected(file, channel, admin.url())
            {
                status.expect_on_node(&node.name, channel, admin.url());
            }
        }
    }
}

/// A node that is still fetching blocks has an old config.
pub(crate) fn has_current_config(info: &ChannelInfo) -> bool {
    info.status == Status::Active
}

/// Groups the nodes by channel, sorted by descending height.
pub(crate) fn by_channel<'a>(
    access: &'a [NodeAccess],
    status: &ClusterStatus,
) -> BTreeMap<String, Vec<&'a NodeAccess>> {
    let mut found: BTreeMap<String, Vec<(u64, &NodeAccess)>> = BTreeMap::new();
    for (node, access) in status.nodes.iter().zip(access) {
        for channel in &node.channels {
            let nodes = found.entry(channel.report.info.name.clone()).or_default();
            nodes.push((channel.lag, access));
        }
    }
    let sorted = |mut nodes: Vec<(u64, &'a NodeAccess)>| {
        nodes.sort_by_key(|(lag, _)| *lag);
        nodes.into_iter().map(|(_, access)| access).collect()
    };
    found
        .into_iter()
        .map(|(name, nodes)| (name, sorted(nodes)))
        .collect()
}

/// Fetches the config from the admin listener, or else through Deliver, because older Fabric orderers do not serve
/// blocks on the admin listener.
pub(crate) async fn newest_config(
    name: &str,
    nodes: &[&NodeAccess],
    file: Option<&ConnectionFile>,
) -> Result<Bundle, String> {
    let channel = ChannelId::parse(name).map_err(|error| error.to_string())?;
    let mut reason = "no admin listener is configured".to_owned();
    for admin in nodes.iter().filter_map(|node| node.admin.as_ref()) {
        match config_on_node(admin, &channel).await {
            Ok(config) => return Ok(config),
            Err(error) => reason = error.to_string(),
        }
    }
    let Some(file) = file else {
        return Err(reason);
    };
    let login = Login::new(file.clone(), false);
    let opened = in_time("its nodes", Box::pin(open(&login, &channel))).await;
    opened
        .map(|(_, config)| config)
        .map_err(|error| format!("{reason}; {error}"))
}
