//! Reports a channel whose old blocks remain on only one node.

use client::diagnostics::{Code, Finding};
use client::status::ClusterStatus;
use configtx::Bundle;
use configtx::validator::consenters::entries;
use node_api::participation::Relation;
use sdk::ConnectionFile;

use crate::copies::{Copies, serves_from};

pub(super) async fn finding(
    file: Option<&ConnectionFile>,
    config: &Bundle,
    status: &ClusterStatus,
) -> Option<Finding> {
    let channel = config.channel_id();
    let reports = status.nodes.iter().filter_map(|node| {
        let mut infos = node.channels.iter().map(|channel| &channel.report.info);
        Some((&node.node, infos.find(|info| info.name == channel.as_str())?))
    });
    let pruned = 0..reports
        .clone()
        .map(|(_, info)| serves_from(info))
        .max()
        .unwrap_or(0);
    let (mut copies, mut consenters) = (Copies::default(), 0);
    for (node, info) in reports {
        copies.add_report(node, info, &pruned);
        consenters += usize::from(info.consensus_relation == Relation::Consenter);
    }
    if let Some(file) = file.filter(|_| copies.holders.len() < 2 && consenters < entries(config).len()) {
        copies.ask_endpoints(file, channel, &pruned, &[]).await;
    }
    let ([holder], [_, ..]) = (&copies.holders[..], &copies.pruned[..]) else {
        return None;
    };
    let what = format!(
        "only one copy of the oldest blocks is reachable, on {holder}; they are pruned on {}",
        copies.pruned.join(", ")
    );
    Some(Finding::warning(
        Code::SingleCopy,
        format!("channel {channel}"),
        what,
    ))
}
