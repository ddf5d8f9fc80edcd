//! Finds the nodes that still serve the old blocks of a channel.

use std::ops::Range;
use std::time::Duration;

use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use futures::future::join_all;
use node_api::participation::{ChannelInfo, Relation, Retention, Status};
use protos::hash::Hash;
use protos::{BlockNumber, ChannelId, SealedBlock};
use sdk::ConnectionFile;
use sdk::blocks::BlockSource;
use sdk::connection::Target;
use sdk::deliver::{DeliverError, DeliverService, DeliverStream, Position, Resume, Seek};
use sdk::participation::{AdminClient, AdminError, BlockChoice};
use tokio::time::timeout;

use super::leaving;
use crate::Failure;
use crate::connect::silence::is_silent;
use crate::connect::{
    await_response, includes, is_own_node, is_same_address, lenient_client, lists, tls_for,
};
use crate::lookup::channels::responsive_listeners;
use crate::membership::Transition;
use crate::quorum::reports::own_address;

/// A node that does not respond within this time counts as having no copy.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit of a bisection, which takes up to about a hundred requests.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of consecutive headers that a node must serve. One header proves nothing, because nodes keep single
/// pruned blocks for verification.
const HEADERS_MAX: u64 = 1000;

/// The nodes that have the blocks, and those that have pruned them. Nodes that do not respond, or whose ledgers end
/// before the blocks do, are in neither list.
#[derive(Default)]
pub(crate) struct Copies {
    pub(crate) holders: Vec<String>,
    pub(crate) pruned: Vec<String>,
    /// The hash of the last block, if known. It covers all earlier blocks, so a node with another one holds another chain.
    last_hash: Option<Hash>,
}

/// The state of a range of blocks on one node.
#[derive(Clone, Copy)]
enum Blocks {
    /// The node serves them.
    Present,
    /// The node has pruned the first of them.
    Pruned,
    /// The node does not respond, has another chain, or its ledger ends earlier.
    Unknown,
}

pub(crate) fn serves_from(info: &ChannelInfo) -> u64 {
    info.retention.as_ref().map_or(0, Retention::serves_from)
}

impl Copies {
    /// Asks the operator's nodes and the channel's other endpoints, apart from `excluded`, which has sent `info`.
    async fn search(
        mut self,
        file: &ConnectionFile,
        channel: &ChannelId,
        blocks: &Range<u64>,
        (excluded, info): (&AdminClient, &ChannelInfo),
    ) -> Self {
        // Identify nodes by their consenter address, because the excluded node may have another address in the file.
        let mut seen = Vec::from_iter(consenter_address(info));
        for (node, admin, report) in own_reports(file, channel).await {
            let alias = consenter_address(&report);
            let is_excluded = is_same_address(excluded.url(), admin.url())
                || alias.as_ref().is_some_and(|alias| seen.contains(alias));
            if !is_excluded && self.is_same_chain(&admin, channel, blocks).await {
                self.add_report(&node, &report, blocks);
            }
            seen.extend(alias);
        }
        if self.holders.len() < 2 {
            Box::pin(self.ask_endpoints(file, channel, blocks, &seen)).await;
        }
        self
    }

    /// A node of the operator that cannot show its block is trusted.
    async fn is_same_chain(&self, node: &AdminClient, channel: &ChannelId, blocks: &Range<u64>) -> bool {
        let Some(expected) = self.last_hash else {
            return true;
        };
        let found = timeout(TIMEOUT, last_hash(node, channel, blocks)).await;
        matches!(found, Ok(Ok(hash)) if hash.is_none_or(|hash| hash == expected))
    }

    /// Counts the nodes that serve the blocks, apart from `node`, which has reported `info`.
    pub(super) async fn count_elsewhere(
        file: &ConnectionFile,
        channel: &ChannelId,
        blocks: &Range<u64>,
        (node, info): (&AdminClient, &ChannelInfo),
    ) -> Result<usize, Failure> {
        let copies = Self {
            last_hash: await_response(node, last_hash(node, channel, blocks)).await?,
            ..Self::default()
        };
        let is_listed =
            lists(file, node.url()) || consenter_address(info).is_some_and(|address| lists(file, &address));
        // A consenter that the file does not identify can be one of the endpoints that respond.
        let itself = usize::from(!is_listed && info.consensus_relation == Relation::Consenter);
        let copies = copies.search(file, channel, blocks, (node, info)).await;
        Ok(copies.holders.len().saturating_sub(itself))
    }

    /// Whether a consenter that stays serves the blocks from `first` on, or none is known to have pruned them. A
    /// follower does not count, because it may be a node that has been retired.
    pub(super) async fn remain_after(file: &ConnectionFile, transition: Transition<'_>, first: u64) -> bool {
        let channel = transition.before.channel_id();
        let (mut copies, leaving) = (Self::default(), leaving(transition));
        let staying: Vec<_> = entries(transition.after).iter().map(address).collect();
        let reports = own_reports(file, channel).await.into_iter();
        let reports: Vec<_> = reports
            .map(|(node, _, report)| (consenter_address(&report).unwrap_or(node), report))
            .filter(|(node, _)| includes(&staying, node))
            .collect();
        // A node that is still catching up counts only once it has all the blocks that the others have pruned.
        let starts = first_served(file, transition.before, &staying).await;
        let starts = starts.into_iter().flatten();
        let starts = starts.chain(reports.iter().map(|(_, report)| serves_from(report)));
        let blocks = first..starts.fold(first.saturating_add(1), u64::max);
        for (node, report) in &reports {
            copies.add_report(node, report, &blocks);
        }
        if copies.holders.is_empty() {
            let consenters = targets(file, transition.before, &staying);
            copies.ask(file, channel, &consenters, &blocks).await;
        }
        if !copies.holders.is_empty() {
            return true;
        }
        // An endpoint that differs from all consenter addresses may belong to a node that leaves.
        let asked = [&staying[..], &leaving].concat();
        copies.ask_endpoints(file, channel, &blocks, &asked).await;
        copies.holders.len() > leaving.len() || copies.pruned.is_empty()
    }

    /// Adds the channel's endpoints, apart from the operator's nodes and `seen`.
    pub(crate) async fn ask_endpoints(
        &mut self,
        file: &ConnectionFile,
        channel: &ChannelId,
        blocks: &Range<u64>,
        seen: &[String],
    ) {
        let mut targets = endpoints(file, channel).await;
        let known = [seen, &self.holders, &self.pruned].concat();
        targets.retain(|target| {
            let address = target.address.to_string();
            !is_own_node(file, &address) && !includes(&known, &address)
        });
        self.ask(file, channel, &targets, blocks).await;
    }

    async fn ask(
        &mut self,
        file: &ConnectionFile,
        channel: &ChannelId,
        targets: &[Target],
        blocks: &Range<u64>,
    ) {
        let Some(source) = source(file, channel, targets) else {
            return;
        };
        let requests = source
            .nodes_from(0)
            .map(|node| timeout(TIMEOUT, find_copy(&source, node, blocks, self.last_hash)));
        for (target, response) in targets.iter().zip(join_all(requests).await) {
            self.add(target.address.to_string(), response.unwrap_or(Blocks::Unknown));
        }
    }

    pub(crate) fn add_report(&mut self, node: &str, report: &ChannelInfo, blocks: &Range<u64>) {
        // A failed removal has begun to delete the blocks, and an archive in trouble may be unreadable.
        let troubled = report
            .retention
            .as_ref()
            .filter(|retention| retention.trouble.is_some());
        let first = troubled.map_or_else(|| serves_from(report), |retention| retention.first_block);
        let found = if report.height < blocks.end || report.status == Status::Failed {
            Blocks::Unknown
        } else if first <= blocks.start {
            Blocks::Present
        } else {
            Blocks::Pruned
        };
        self.add(node.to_owned(), found);
    }

    fn add(&mut self, node: String, found: Blocks) {
        match found {
            Blocks::Present => self.holders.push(node),
            Blocks::Pruned => self.pruned.push(node),
            Blocks::Unknown => {}
        }
    }
}

/// Returns the block from which each of the consenters at `nodes` serves all blocks, if it responds.
pub(super) async fn first_served(
    file: &ConnectionFile,
    config: &Bundle,
    nodes: &[String],
) -> Vec<Option<u64>> {
    let ask = async |node| {
        let targets = targets(file, config, std::slice::from_ref(node));
        let source = source(file, config.channel_id(), &targets)?;
        let reader = timeout(TIMEOUT, source.reader(0)).await.ok()?.ok()?;
        let first = timeout(SEARCH_TIMEOUT, transaction_index::first_served(&reader, 1));
        first.await.ok()?.ok()
    };
    join_all(nodes.iter().map(ask)).await
}

/// Fetches a block from one of the channel's endpoints, or from a consenter of `config`.
pub(super) async fn fetch(
    file: &ConnectionFile,
    channel: &ChannelId,
    config: Option<&Bundle>,
    number: BlockNumber,
) -> Option<SealedBlock> {
    let mut nodes = endpoints(file, channel).await;
    if let Some(config) = config {
        nodes.extend(targets(
            file,
            config,
            &Vec::from_iter(entries(config).iter().map(address)),
        ));
    }
    let source = source(file, channel, &nodes)?;
    for node in source.nodes_from(0) {
        if let Ok(Some(block)) = timeout(TIMEOUT, block_at(&source, node, number)).await {
            return Some(block);
        }
    }
    None
}

async fn own_reports(file: &ConnectionFile, channel: &ChannelId) -> Vec<(String, AdminClient, ChannelInfo)> {
    let ask = async |(node, admin): (String, AdminClient)| {
        let report = timeout(TIMEOUT, admin.info(channel)).await.ok()?.ok()?;
        Some((node, admin, report))
    };
    let reports = join_all(responsive_listeners(file).await.into_iter().map(ask)).await;
    reports.into_iter().flatten().collect()
}

async fn endpoints(file: &ConnectionFile, channel: &ChannelId) -> Vec<Target> {
    match lenient_client(&file.for_channel(channel.as_str())) {
        Ok(client) => client.targets().await,
        Err(_) => Vec::new(),
    }
}

fn targets(file: &ConnectionFile, config: &Bundle, nodes: &[String]) -> Vec<Target> {
    let target = |node: &String| {
        Some(Target {
            address: node.parse().ok().filter(|_| !is_silent(node))?,
            tls: tls_for(file, config).ok()?,
        })
    };
    nodes.iter().filter_map(target).collect()
}

fn source(file: &ConnectionFile, channel: &ChannelId, targets: &[Target]) -> Option<BlockSource> {
    let signer = file.for_channel(channel.as_str()).signer().ok()?;
    (!targets.is_empty()).then(|| BlockSource::new(targets, signer, DeliverService::Orderer))
}

async fn block_at(source: &BlockSource, node: usize, number: BlockNumber) -> Option<SealedBlock> {
    let seek = Seek {
        best_effort: true,
        ..Seek::one(Position::Number(number))
    };
    source.reader(node).await.ok()?.one(seek, TIMEOUT).await.ok()
}

fn consenter_address(info: &ChannelInfo) -> Option<String> {
    own_address(info.consensus.as_ref()?).map(str::to_owned)
}

/// Returns `None` if the node refuses the request, as it does for a corrupt block, or if it runs Fabric 2.5.
async fn last_hash(
    node: &AdminClient,
    channel: &ChannelId,
    blocks: &Range<u64>,
) -> Result<Option<Hash>, AdminError> {
    match node
        .block(channel, BlockChoice::Number(blocks.end.saturating_sub(1)))
        .await
    {
        Err(AdminError::Refused { .. }) => Ok(None),
        block => Ok(Some(*block?.hash())),
    }
}

async fn find_copy(
    source: &BlockSource,
    node: usize,
    blocks: &Range<u64>,
    last_hash: Option<Hash>,
) -> Blocks {
    let Some(mut headers) = first_headers(source, node, blocks, last_hash).await else {
        return Blocks::Unknown;
    };
    loop {
        match headers.next().await {
            Ok(Some(_)) => {}
            Ok(None) => return Blocks::Present,
            Err(DeliverError::Refused { status: 404 }) => return Blocks::Pruned,
            Err(_) => return Blocks::Unknown,
        }
    }
}

/// Requests the first headers of `blocks`, if the node responds and its chain contains their last block.
async fn first_headers(
    source: &BlockSource,
    node: usize,
    blocks: &Range<u64>,
    last_hash: Option<Hash>,
) -> Option<DeliverStream> {
    let height = source.tip(node).await.ok()?.height;
    if height < blocks.end {
        return None;
    }
    if let Some(expected) = last_hash {
        let last = block_at(source, node, BlockNumber(blocks.end.checked_sub(1)?)).await;
        last.filter(|last| *last.hash() == expected)?;
    }
    let last = height
        .min(blocks.start.saturating_add(HEADERS_MAX))
        .checked_sub(1)?;
    let [first, last] = [blocks.start, last].map(|number| Position::Number(BlockNumber(number)));
    let seek = Seek {
        headers_only: true,
        best_effort: true,
        ..Seek::range(first, last)
    };
    Some(source.reader(node).await.ok()?.stream(seek, Resume::NEVER))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_complete_and_readable_ledger_is_a_copy() {
        let mut copies = Copies::default();
        let unmounted = json!({"firstBlock": 4, "archivedFrom": 0, "trouble": "the archive is not mounted"});
        for (node, status, height, retention) in [
            ("stale", "active", 9, json!(null)),
            ("current", "active", 10, json!(null)),
            ("removing", "failed", 10, json!(null)),
            ("unmounted", "active", 10, unmounted),
        ] {
            let info = json!({
                "name": "ch", "url": "", "consensusRelation": "follower",
                "status": status, "height": height, "retention": retention,
            });
            copies.add_report(node, &serde_json::from_value(info).unwrap(), &(1..10));
        }
        assert_eq!(copies.holders, ["current"]);
        assert_eq!(copies.pruned, ["unmounted"]);
    }
}
