//! The status of a cluster: each node's own report (`query`), and the differences between nodes in height and in blocks
//! (`history`). `ordain status` and the doctors show the same problems.

mod external;
mod history;
mod maintenance;
mod query;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use input::advice::NEXT;
use node_api::participation::{Relation, stalled};
use node_api::readiness::{Certificate, ChannelReadiness, Disk, NodeState, Reason, ReasonCode};
use sdk::participation::AdminClient;
use serde::Serialize;

use crate::operations::OperationsClient;

pub use external::fresh_tips_needed;
pub use maintenance::{is_in_maintenance, maintenance_warning};
pub use query::{at_bare_quorum, missing_members};

/// A node with its listeners.
#[derive(Clone, Debug)]
pub struct NodeAccess {
    /// The node's display name.
    pub name: String,
    /// Client for the node's operations listener.
    pub operations: Option<OperationsClient>,
    /// Client for the node's admin listener, used if the operations listener is missing or lacks information.
    pub admin: Option<AdminClient>,
}

impl NodeAccess {
    /// Whether the operator can query the node. Other organisations' nodes have neither listener.
    pub fn has_listener(&self) -> bool {
        self.operations.is_some() || self.admin.is_some()
    }
}

/// The status of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ClusterStatus {
    /// The overall result.
    pub verdict: Verdict,
    /// The nodes, in the given order.
    pub nodes: Vec<NodeStatus>,
    /// The expected channel, if no node has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing_channel: Option<String>,
}

/// The overall result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Every node responds, and all its channels are ready with all their members.
    Well,
    /// Every node responds, but something is not ready or [missing](ClusterStatus::is_degraded).
    NotReady,
    /// A node does not respond.
    Unreachable,
}

/// The software that a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Implementation {
    /// The operations listener has no `/readyz`.
    Fabric,
    /// The status comes from `/readyz`.
    Ordain,
}

/// The status of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct NodeStatus {
    /// The node's display name.
    pub node: String,
    /// The node's state.
    pub state: NodeState,
    /// The implementation, if the node's operations listener has responded.
    #[serde(skip)]
    pub implementation: Option<Implementation>,
    /// The error message, if a request failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The reason that information is missing although no request failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The node's version, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Offset of the node's clock from this machine's, in milliseconds, accurate to the duration of the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_ms: Option<i64>,
    /// Problems that affect the whole node.
    pub reasons: Vec<Reason>,
    /// The file systems that the node writes to.
    pub disks: Vec<Disk>,
    /// The certificates that the node depends on.
    pub certificates: Vec<Certificate>,
    /// The node's channels.
    pub channels: Vec<ChannelStatus>,
}

/// The status of a channel on a node.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ChannelStatus {
    /// Number of blocks that this node lacks, according to its own report or another node's height.
    pub lag: u64,
    /// The channel status as reported by the node.
    #[serde(flatten)]
    pub report: ChannelReadiness,
}

/// Maximum expected time for a new block to reach all nodes.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(3);

impl NodeStatus {
    /// Whether the node responded.
    pub fn answered(&self) -> bool {
        self.state != NodeState::Unreachable
    }

    fn unreachable(node: &str, error: String) -> Self {
        Self {
            error: Some(error),
            ..Self::new(node, NodeState::Unreachable)
        }
    }

    fn new(node: &str, state: NodeState) -> Self {
        Self {
            node: node.to_owned(),
            state,
            ..Self::default()
        }
    }

    /// Whether the list of channels is complete. The list is incomplete while the node is opening or closing its
    /// channels.
    fn has_listed_channels(&self) -> bool {
        matches!(self.state, NodeState::Ready | NodeState::NotReady)
    }

    fn has(&self, channel: &str) -> bool {
        self.channels
            .iter()
            .any(|status| status.report.info.name == channel)
    }

    fn report_missing(&mut self, channel: &str, message: String) {
        if self.has_listed_channels() && !self.has(channel) {
            self.reasons
                .push(Reason::blocking(ReasonCode::ChannelMissing, message));
            self.state = NodeState::NotReady;
        }
    }

    /// Adds a channel problem that the node cannot detect itself.
    fn add_problem(&mut self, channel: &str, reason: Reason) {
        let mut channels = self.channels.iter_mut();
        let Some(found) = channels.find(|status| status.report.info.name == channel) else {
            return;
        };
        found.report.ready = false;
        found.report.reasons.push(reason);
        if self.state == NodeState::Ready {
            self.state = NodeState::NotReady;
        }
    }
}

impl ClusterStatus {
    /// Reports `channel` as missing if no node has it.
    pub fn expect_channel(&mut self, channel: &str) {
        let is_missing = |node: &NodeStatus| node.has_listed_channels() && !node.has(channel);
        let own: Vec<_> = self
            .nodes
            .iter()
            .filter(|node| node.state != NodeState::External)
            .collect();
        if !own.is_empty() && own.into_iter().all(is_missing) {
            self.missing_channel = Some(channel.to_owned());
            self.verdict = self.verdict.max(Verdict::NotReady);
        }
    }

    /// Reports a problem if `node`, whose admin listener is `admin`, lacks a channel that it has joined.
    pub fn expect_on_node(&mut self, node: &str, channel: &str, admin: &str) {
        let is_reported = self.missing_channel.as_deref() == Some(channel)
            || consenters(&self.nodes).contains(&(channel.to_owned(), node.to_owned()));
        if let Some(node) = self.nodes.iter_mut().find(|one| one.node == node && !is_reported) {
            let message = format!(
                "the node has joined channel {channel}, but no longer has it{NEXT}mount its disk, or follow \
                 docs/operating/recover.md#a-lost-disk for that channel. If it has left on purpose, run ordain \
                 channel remove {channel} --admin {admin}"
            );
            node.report_missing(channel, message);
            self.verdict = self.verdict.max(node_verdict(node));
        }
    }

    fn has_stalled(&self) -> bool {
        let channels = self.nodes.iter().flat_map(|node| &node.channels);
        let mut reasons = channels.flat_map(|channel| &channel.report.reasons);
        reasons.any(|reason| reason.code == ReasonCode::Behind)
    }

    /// Whether everything known is ready, but a member or a channel is missing, a channel is in maintenance mode,
    /// or a node's channels are unknown.
    pub fn is_degraded(&self) -> bool {
        self.verdict == Verdict::NotReady && self.nodes.iter().all(is_working)
    }
}

/// Queries all nodes concurrently. Queries again if a node appears stalled, because the missing block may still be in
/// flight.
pub async fn cluster_status(nodes: &[NodeAccess]) -> ClusterStatus {
    let mut found = join_all(nodes.iter().map(query::query_node)).await;
    if compare(found.clone()).has_stalled() {
        tokio::time::sleep(ARRIVAL_TIMEOUT).await;
        found = join_all(nodes.iter().map(query::query_node)).await;
    }
    history::compare(nodes, &mut found).await;
    compare(found)
}

/// Builds the cluster status, including the height differences between nodes.
fn compare(mut nodes: Vec<NodeStatus>) -> ClusterStatus {
    let mut heights: BTreeMap<String, u64> = BTreeMap::new();
    for channel in nodes.iter().flat_map(|node| &node.channels) {
        let info = &channel.report.info;
        let highest = heights.entry(info.name.clone()).or_default();
        *highest = info.height.max(*highest);
    }
    for channel in nodes.iter_mut().flat_map(|node| &mut node.channels) {
        let info = &channel.report.info;
        let highest = heights.get(&info.name).copied().unwrap_or_default();
        if info.consensus_relation != Relation::ConfigTracker {
            channel.lag = highest.saturating_sub(info.height).max(channel.report.behind);
        }
    }
    nodes.iter_mut().for_each(add_stalled);
    add_missing_channels(&mut nodes);
    let verdict = nodes.iter().map(node_verdict).max().unwrap_or(Verdict::Well);
    ClusterStatus {
        verdict,
        nodes,
        missing_channel: None,
    }
}

/// Reports nodes that are listed as consenters by other nodes but do not have the channel.
fn add_missing_channels(nodes: &mut [NodeStatus]) {
    for (channel, address) in consenters(nodes) {
        if let Some(node) = nodes.iter_mut().find(|node| node.node == address) {
            let message = format!("the node is a consenter of {channel}, but has not joined that channel");
            node.report_missing(&channel, message);
        }
    }
}

/// Returns each channel with each address that the nodes report as its consenter.
fn consenters(nodes: &[NodeStatus]) -> BTreeSet<(String, String)> {
    let mut consenters = BTreeSet::new();
    for channel in nodes.iter().flat_map(|node| &node.channels) {
        let info = &channel.report.info;
        let addresses = info.consensus.iter().flat_map(|consensus| &consensus.addresses);
        consenters.extend(addresses.map(|address| (info.name.clone(), address.clone())));
    }
    consenters
}

/// Adds a problem for each channel whose lag is not shrinking, unless the node already reports a cause.
fn add_stalled(node: &mut NodeStatus) {
    let of_channel = |channel: &ChannelStatus| {
        let message = stalled(channel.lag, channel.report.since_block()?)?;
        let reason = Reason::blocking(ReasonCode::Behind, message);
        let has_cause = channel.report.reasons.iter().any(|reason| reason.blocking);
        (!has_cause).then(|| (channel.report.info.name.clone(), reason))
    };
    let found: Vec<_> = node.channels.iter().filter_map(of_channel).collect();
    for (channel, reason) in found {
        node.add_problem(&channel, reason);
    }
}

fn node_verdict(node: &NodeStatus) -> Verdict {
    let of_channels = node.channels.iter().flat_map(|channel| &channel.report.reasons);
    let is_degraded = of_channels.chain(&node.reasons).any(|reason| {
        matches!(
            reason.code,
            ReasonCode::MemberMissing | ReasonCode::IncompatibleProtocol | ReasonCode::Maintenance
        )
    });
    match (node.answered(), is_working(node)) {
        (false, _) => Verdict::Unreachable,
        (true, true) if node.state != NodeState::Alive && !is_degraded => Verdict::Well,
        (true, _) => Verdict::NotReady,
    }
}

fn is_working(node: &NodeStatus) -> bool {
    matches!(
        node.state,
        NodeState::Ready | NodeState::Alive | NodeState::External
    ) && !node.reasons.iter().any(|reason| reason.blocking)
        && node.channels.iter().all(|channel| channel.report.ready)
}

#[cfg(test)]
mod tests;
