//! Refuses a join with the genesis block that would order a channel again from its start, as after a lost disk, or that
//! would start a channel with a faulty config.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use client::genesis::FirstJoins;
use configtx::validator::consenters::{address, entries, quorum};
use configtx::{Bundle, known_good};
use futures::future::join_all;
use protos::wire::common::Consenter;
use protos::{ChannelId, SealedBlock};
use sdk::ConnectionFile;
use sdk::connection::Target;
use sdk::deliver::Position;
use sdk::participation::AdminClient;
use tokio::time::timeout;

use super::checks::{TIMEOUT, has_channel};
use super::record;
use crate::Failure;
use crate::config_block::{config_in_block, read_block, refuse_faults};
use crate::connect::{is_same_address, sdk_client, tls_for};
use crate::consenters::is_same_node;
use crate::files::SAVED_CONFIG;
use crate::lookup::history::fetch;
use crate::quorum::reports::Report;
use crate::survey::Survey;

/// A join of some nodes with a genesis block.
pub(crate) struct GenesisJoin {
    genesis: Bundle,
    /// The files that contain the block, beginning with the given one.
    copies: Vec<PathBuf>,
    records: Vec<FirstJoins>,
    file: Option<ConnectionFile>,
    consenters: Vec<JoiningNode>,
}

/// One of the joining nodes that the genesis block lists.
struct JoiningNode {
    admin_url: String,
    /// Identifies the node in the [`FirstJoins`].
    name: String,
    has_channel: bool,
}

impl GenesisJoin {
    /// Returns `None` unless `block`, which is stored at `path`, is a genesis block. The node reports invalid blocks.
    pub(crate) async fn survey(
        block: &Bytes,
        path: &Path,
        nodes: &[AdminClient],
        file: Option<&ConnectionFile>,
    ) -> Option<Self> {
        let block = SealedBlock::from_bytes(block.clone()).ok();
        let block = block.filter(|block| block.number().0 == 0)?;
        let genesis = config_in_block(&block).ok()?;
        let file = file.map(|file| file.for_channel(genesis.channel_id().as_str()));
        let mut copies = vec![path.to_owned()];
        copies.extend(file.as_ref().and_then(|file| file.genesis.clone()));
        copies
            .retain(|copy| copy.is_file() && read_block(copy).is_ok_and(|copy| copy.hash() == block.hash()));
        let consenters = join_all(nodes.iter().map(|node| as_consenter(node, &genesis))).await;
        Some(Self {
            records: copies
                .iter()
                .filter_map(|copy| FirstJoins::beside(copy, &block))
                .collect(),
            consenters: consenters.into_iter().flatten().collect(),
            genesis,
            copies,
            file,
        })
    }

    /// Fails if the channel is known to have run, no reachable consenter has its blocks, and the joining nodes would
    /// complete a quorum without them.
    pub(crate) async fn refuse_second_chain(&self) -> Result<(), Failure> {
        let recorded: Vec<_> = self.records.iter().flat_map(FirstJoins::nodes).collect();
        let returning = self.starting().find(|node| recorded.contains(&node.name));
        let later = self.later_config();
        let evidence = match (&later, returning) {
            (Some((config, saved)), _) => {
                format!(
                    "{} has a later config (sequence {})",
                    saved.display(),
                    config.sequence()
                )
            }
            (None, Some(node)) => format!("{} has joined it before", node.name),
            (None, None) => return Ok(()),
        };
        let newest = later.as_ref().map_or(&self.genesis, |(config, _)| config);
        let heights = self.heights(newest).await;
        let quorum = quorum(&self.genesis);
        // If a quorum has only the genesis block, an earlier join does not indicate further blocks.
        let is_unused = later.is_none() && heights.len() >= quorum;
        if is_unused || !starts_chain(self.starting().count(), &heights, quorum) {
            return Ok(());
        }
        Err(Failure::new(format!(
            "joining with the genesis block would start a second chain of {}: {evidence}, but no reachable node serves \
             the channel's blocks",
            self.genesis.channel_id()
        ))
        .hint(format!(
            "mount the nodes' disks, start a node that has the blocks, or follow \
             docs/operating/recover.md#restoring-all-members-from-a-backup. To abandon all blocks, run ordain channel \
             join --block {} --start-over",
            self.copies[0].display()
        )))
    }

    /// Fails if the join would start a channel whose config could halt its peers. A running channel must stay joinable.
    pub(crate) async fn refuse_faults(&self) -> Result<(), Failure> {
        let (faults, quorum) = (known_good::faults(&self.genesis), quorum(&self.genesis));
        if faults.is_empty()
            || !starts_chain(
                self.starting().count(),
                &self.heights(&self.genesis).await,
                quorum,
            )
        {
            return Ok(());
        }
        refuse_faults("the genesis block", &faults).map_err(|failure| {
            failure.and_hint(
                "if the channel already runs, join with -c and a file that lists its nodes, or with osnadmin",
            )
        })
    }

    /// Deletes the config that clients have saved from the abandoned chain.
    pub(crate) fn start_over(&self) -> Result<(), Failure> {
        self.copies.iter().try_for_each(|copy| record::start_over(copy))
    }

    pub(crate) fn channel(&self) -> &ChannelId {
        self.genesis.channel_id()
    }

    /// Records that `node` has the channel.
    pub(crate) fn record(&self, node: &AdminClient) {
        for joined in self.consenters.iter().filter(|one| one.admin_url == node.url()) {
            self.records.iter().for_each(|record| record.add(&joined.name));
        }
    }

    fn starting(&self) -> impl Iterator<Item = &JoiningNode> {
        self.consenters.iter().filter(|node| !node.has_channel)
    }

    async fn heights(&self, newest: &Bundle) -> Vec<u64> {
        match &self.file {
            Some(file) => consenter_heights(file, &self.genesis, newest).await,
            None => Vec::new(),
        }
    }

    /// Returns a later config that clients have saved beside the genesis block, and its file.
    fn later_config(&self) -> Option<(Arc<Bundle>, PathBuf)> {
        self.copies.iter().find_map(|copy| {
            let file = ConnectionFile {
                genesis: Some(copy.clone()),
                ..self.file.clone()?
            };
            let saved = sdk_client(&file).ok()?.starting_config()?;
            (saved.sequence() > self.genesis.sequence())
                .then(|| (saved, copy.with_added_extension(SAVED_CONFIG)))
        })
    }
}

/// `heights` belong to the consenters that have the channel. Those with only the genesis block vote with the `starting` ones.
fn starts_chain(starting: usize, heights: &[u64], quorum: usize) -> bool {
    starting > 0 && heights.iter().all(|height| *height <= 1) && starting + heights.len() >= quorum
}

/// Returns `None` unless the node is a consenter of `genesis`. A node that does not report its keys may be one, and any
/// node orders a solo channel.
async fn as_consenter(node: &AdminClient, genesis: &Bundle) -> Option<JoiningNode> {
    let name = match (timeout(TIMEOUT, node.keys()).await, entries(genesis)) {
        (_, consenters) if consenters.is_empty() => FirstJoins::SOLO_NODE.to_owned(),
        (Ok(Ok(keys)), consenters) => {
            let own = Consenter {
                identity: keys.enrolment.into(),
                server_tls_cert: keys.server_in_use.unwrap_or_default().into(),
                ..Consenter::default()
            };
            address(consenters.iter().find(|entry| is_same_node(entry, &own))?)
        }
        _ => node.url().to_owned(),
    };
    Some(JoiningNode {
        admin_url: node.url().to_owned(),
        name,
        has_channel: has_channel(node, genesis.channel_id()).await,
    })
}

/// Returns the heights of the reachable consenters, from their listeners or else through Deliver.
async fn consenter_heights(file: &ConnectionFile, genesis: &Bundle, later: &Bundle) -> Vec<u64> {
    let reports = Survey::new(file, genesis.channel_id()).await.reports().await;
    let mut others: BTreeSet<_> = [entries(genesis), entries(later)]
        .iter()
        .flatten()
        .map(address)
        .collect();
    let endpoints = later
        .roster()
        .sources()
        .into_iter()
        .map(|source| source.address.to_string());
    for node in endpoints.chain(file.orderers.iter().map(|node| node.address.clone())) {
        if !others.iter().any(|known| is_same_address(known, &node)) {
            others.insert(node);
        }
    }
    others.retain(|node| reports.of_node(node).is_none());
    let height = async |node: &String| {
        let (address, tls) = (node.parse().ok()?, tls_for(file, later).ok()?);
        let connection = Target { address, tls }.connect().await.ok()?;
        let newest = fetch(&connection, &file.signer().ok()?, Position::Newest, true).await;
        Some(newest.ok()?.number().0.saturating_add(1))
    };
    let delivered = join_all(others.iter().map(|node| timeout(TIMEOUT, height(node)))).await;
    let reported = reports.nodes.iter().filter(|report| report.role.is_consenter());
    let reported = reported.map(Report::height);
    reported
        .chain(delivered.into_iter().flatten().flatten())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_chain_needs_a_quorum_without_the_blocks() {
        for (case, starting, heights, quorum, expected) in [
            ("a sole node", 1, &[][..], 1, true),
            ("all three nodes", 3, &[], 2, true),
            ("one of two or three", 1, &[], 2, false),
            ("the second of three", 1, &[1], 2, true),
            ("another node has the blocks", 2, &[9], 2, false),
            ("a follower, or a repeated command", 0, &[1], 1, false),
        ] {
            assert_eq!(starts_chain(starting, heights, quorum), expected, "{case}");
        }
    }
}
