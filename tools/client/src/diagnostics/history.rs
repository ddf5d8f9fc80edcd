//! Checks that a channel can be read from its first block, as new peers, orderers, agents and backups require.

use std::collections::BTreeMap;

use node_api::participation::Retention;

use super::{Code, Finding};
use crate::status::ClusterStatus;

/// Returns a warning for each channel whose full history no node serves now, or will continue to serve.
pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let mut channels: BTreeMap<&str, Vec<Retention>> = BTreeMap::new();
    for channel in status.nodes.iter().flat_map(|node| &node.channels) {
        let info = &channel.report.info;
        channels
            .entry(&info.name)
            .or_default()
            .push(info.retention.clone().unwrap_or_default());
    }
    let found = channels
        .iter()
        .filter_map(|(name, nodes)| check_channel(name, nodes));
    found.collect()
}

fn check_channel(name: &str, nodes: &[Retention]) -> Option<Finding> {
    let stays_whole =
        |node: &Retention| node.serves_from() == 0 && (node.retain.is_none() || node.archived_from.is_some());
    if nodes.iter().any(stays_whole) {
        return None;
    }
    let what = match nodes.iter().map(Retention::serves_from).min()? {
        0 => "all of these nodes are configured to prune the channel without an archive".to_owned(),
        first => format!("none of these nodes serves blocks before block {first}"),
    };
    let next = if nodes.iter().any(|node| node.archived_from.is_some()) {
        "restore the missing archive objects; see docs/operating/retention.md#when-the-archive-fails"
    } else {
        "set FileLedger.Archive before blocks are pruned, or keep one node without FileLedger.Retain: docs/operating/retention.md"
    };
    Some(
        Finding::warning(
            Code::HistoryIncomplete,
            format!("channel {name}"),
            format!(
                "{what}; new peers, Fabric's orderers, agents and ordain backup need all blocks \
                starting from block 0"
            ),
        )
        .with_next(next),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pruning(first_block: u64, archived_from: Option<u64>) -> Retention {
        Retention {
            first_block,
            retain: Some("30d".to_owned()),
            archived_from,
            ..Retention::default()
        }
    }

    #[test]
    fn one_node_with_full_history_suffices() {
        let what = |nodes: &[Retention]| check_channel("ch", nodes).map(|finding| finding.what);
        assert_eq!(what(&[pruning(50, None), Retention::default()]), None);
        assert_eq!(what(&[pruning(50, Some(0))]), None);
        assert!(
            what(&[pruning(0, None)])
                .unwrap()
                .contains("are configured to prune")
        );
        let late = what(&[pruning(50, None), pruning(60, Some(20))]).unwrap();
        assert!(late.contains("blocks before block 20"), "{late}");
    }
}
