//! Decides whether every channel keeps its quorum while some nodes are stopped.

use client::status::{Implementation, NodeStatus};
use node_api::participation::{Consensus, Relation};
use node_api::readiness::{ChannelReadiness, NodeState};

use super::remains;
use super::reports::{Report, Reports, Role, listed};

/// The treatment of channels that have too few members to tolerate any failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum SmallChannels {
    /// Never stop a member.
    Protect,
    /// Accept an outage, provided that all members are available now.
    Interrupt,
}

/// A reason why a node must keep running.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("the channels of {node} are unknown: {cause}")]
    UnknownChannels { node: String, cause: String },
    #[error(
        "cannot tell whether channel {channel} needs {node}: the node does not report the channel's members, as with \
         Fabric's orderer or a solo channel"
    )]
    UnknownMembers { channel: String, node: String },
    #[error("channel {channel} needs {node}: the node reports no other member")]
    Solo { channel: String, node: String },
    #[error("channel {channel} needs {node}: {shortfall}")]
    Needed {
        channel: String,
        node: String,
        shortfall: Shortfall,
        cause: Cause,
    },
}

/// Why a channel would lose its quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    UnavailableMembers,
    /// All members are available, but the channel tolerates no failure.
    SmallChannel,
    /// All members are available, but more of them would stop than the channel tolerates.
    TooManyStopping,
}

impl Cause {
    fn find(reports: &Reports, cluster: &Consensus) -> Self {
        let all = members_without(reports, cluster, &[]);
        if !reports.has_voter() || remains(reports, listed, &all, all.len()).is_err() {
            Self::UnavailableMembers
        } else if is_small(cluster) {
            Self::SmallChannel
        } else {
            Self::TooManyStopping
        }
    }
}

fn is_small(cluster: &Consensus) -> bool {
    cluster.members.len() == cluster.quorum()
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("only {available} of {members} members would be available, and a quorum requires {quorum}")]
pub(crate) struct Shortfall {
    available: usize,
    members: usize,
    quorum: usize,
}

impl Shortfall {
    fn new(cluster: &Consensus, available: usize) -> Self {
        Self {
            available,
            members: cluster.members.len(),
            quorum: cluster.quorum(),
        }
    }
}

/// Returns the reasons why the nodes with the names in `stopping` must keep running.
pub(crate) fn obstacles(nodes: &[NodeStatus], stopping: &[&str], small: SmallChannels) -> Vec<Obstacle> {
    let mut found = Vec::new();
    for status in nodes.iter().filter(|node| stopping.contains(&node.node.as_str())) {
        if !has_known_channels(status) {
            let cause = status.error.as_ref().or(status.note.as_ref());
            found.push(Obstacle::UnknownChannels {
                node: status.node.clone(),
                cause: cause.cloned().unwrap_or_else(|| status.state.to_string()),
            });
        }
        for report in status.channels.iter().map(|channel| &channel.report) {
            let (channel, node) = (report.info.name.clone(), status.node.clone());
            if let Some(cluster) = membership(report) {
                let reports = reports_on(nodes, &channel);
                if let Err(shortfall) = check_stop(&reports, cluster, stopping, small) {
                    found.push(Obstacle::Needed {
                        channel,
                        node,
                        shortfall,
                        cause: Cause::find(&reports, cluster),
                    });
                }
            } else if report.ready && report.info.is_ordering() && small == SmallChannels::Protect {
                found.push(if status.implementation == Some(Implementation::Ordain) {
                    Obstacle::Solo { channel, node }
                } else {
                    Obstacle::UnknownMembers { channel, node }
                });
            }
        }
    }
    found
}

fn check_stop(
    reports: &Reports,
    cluster: &Consensus,
    stopping: &[&str],
    small: SmallChannels,
) -> Result<(), Shortfall> {
    // The list of a node that is not ready may be stale.
    if !reports.has_voter() {
        return Err(Shortfall::new(cluster, 0));
    }
    let is_interrupted = small == SmallChannels::Interrupt && is_small(cluster);
    let kept = members_without(reports, cluster, if is_interrupted { &[] } else { stopping });
    remains(reports, listed, &kept, cluster.quorum())
        .map_err(|refusal| Shortfall::new(cluster, refusal.available()))
}

/// Fails unless the members other than `node` form a quorum of `channel` or, if they are too few, are all active. The
/// node itself need not be ready, because its old keys may be the cause. Nodes that do not respond count if the others
/// list them as active, so the caller must wait until those lists are current.
pub(crate) fn check_rotation(nodes: &[NodeStatus], node: &str, channel: &str) -> Result<(), Shortfall> {
    let reports = reports_on(nodes.iter().filter(|status| status.answered()), channel);
    let Some((_, cluster)) = reports.clusters().find(|(report, _)| report.node == node) else {
        return Ok(());
    };
    let kept = members_without(&reports, cluster, &[node]);
    remains(&reports, listed, &kept, cluster.quorum().min(kept.len()))
        .map_err(|refusal| Shortfall::new(cluster, refusal.available()))
}

fn members_without(reports: &Reports, cluster: &Consensus, nodes: &[&str]) -> Vec<Option<u64>> {
    let is_named = |report: &Report| nodes.contains(&report.node.as_str());
    let members = cluster.members.iter().copied();
    let kept = members.filter(|id| !reports.of_member(*id).is_some_and(is_named));
    kept.map(Some).collect()
}

fn has_known_channels(node: &NodeStatus) -> bool {
    !node.channels.is_empty()
        || matches!(
            node.state,
            NodeState::Ready | NodeState::Starting | NodeState::Stopping
        )
}

pub(crate) fn membership(report: &ChannelReadiness) -> Option<&Consensus> {
    let cluster = report.info.consensus.as_ref();
    cluster.filter(|cluster| {
        report.info.consensus_relation == Relation::Consenter && cluster.members.contains(&cluster.id)
    })
}

/// Returns the members' reports on `channel`. A member that is not ready counts as stalled.
fn reports_on<'a>(nodes: impl IntoIterator<Item = &'a NodeStatus>, channel: &str) -> Reports {
    let mut reports = Reports::default();
    for node in nodes {
        let mut channels = node.channels.iter().map(|status| &status.report);
        let found = channels.find(|report| report.info.name == channel);
        if let Some(found) = found.filter(|found| membership(found).is_some()) {
            let mut report = Report::new(&node.node, Some(found.info.clone()));
            if !found.ready || node.reasons.iter().any(|reason| reason.blocking) {
                report.role = Role::Stalled("it is not ready".to_owned());
            }
            reports.nodes.push(report);
        } else if node.state != NodeState::External || !node.reasons.is_empty() {
            reports.unidentified += usize::from(found.map_or(node.channels.is_empty(), |found| !found.ready));
        }
    }
    reports
}

#[cfg(test)]
mod tests;
