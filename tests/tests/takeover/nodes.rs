//! Switches nodes between the programs, and observes them through the interfaces that both have.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use client::crypto::KeyType;
use protos::ChannelId;
use protos::block::Hash;
use sdk::broadcast::Acknowledge;
use tempfile::TempDir;
use tests::fixture::cluster::check::TIMEOUT;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;
use tests::fixture::process::READY;
use tests::fixture::{binaries, variables};

pub(crate) const FENCE: &str = "chains/!Ordain-owns-this-directory--hand-it-back-first";
/// Fabric may drop an accepted envelope, so a check sends another one after this time.
const RESEND_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fabric {
    V2,
    V3,
}

impl Fabric {
    pub(crate) fn program(self) -> PathBuf {
        let variable = match self {
            Self::V2 => "ORDAIN_FABRIC_2_ORDERER",
            Self::V3 => "ORDAIN_FABRIC_ORDERER",
        };
        variables::path(variable).unwrap_or_else(|| panic!("{variable} should name Fabric's orderer"))
    }

    /// Adapts `spec` to this version, with a snapshot after a few blocks.
    pub(crate) fn spec(self, spec: ClusterSpec) -> ClusterSpec {
        let mut spec = spec.for_fabric();
        spec.key = KeyType::P256;
        spec.options.snapshot_interval_size = 4 << 10;
        let method = ("ORDERER_GENERAL_BOOTSTRAPMETHOD".to_owned(), "none".to_owned());
        spec.variables.push(method);
        if self == Self::V2 {
            spec.capability = "V2_0";
        }
        spec
    }

    pub(crate) fn start(self, cluster: &mut Cluster, nodes: &[usize]) {
        for node in nodes {
            cluster.members[*node].node.set_program(self.program());
        }
        cluster.launch(nodes);
    }
}

pub(crate) fn channel(name: &str) -> ChannelId {
    ChannelId::parse(name).expect("a channel name")
}

/// Starts Ordain with a value of the variable, and waits for `text`. Returns the log if the node exits first.
async fn start_with(cluster: &mut Cluster, node: usize, value: &str, text: &str) -> Result<(), String> {
    cluster.set_ledger(node, "FabricData", value);
    cluster.members[node]
        .node
        .set_program(binaries::orderer().to_owned());
    cluster.members[node].node.launch();
    let process = &cluster.members[node].node;
    let has_ended = async || (!process.is_running() || process.log().contains(text)).then_some(());
    cluster.wait_for_some(text, has_ended).await;
    let log = process.log();
    if log.contains(text) {
        return Ok(());
    }
    assert_eq!(
        cluster.members[node].node.wait_for_end(TIMEOUT).code(),
        Some(2),
        "{log}"
    );
    Err(log.lines().last().unwrap_or_default().to_owned())
}

pub(crate) async fn start_without_variable(cluster: &mut Cluster, node: usize) -> Result<(), String> {
    start_with(cluster, node, "", READY).await
}

/// Leaves the node running.
pub(crate) async fn take_over(cluster: &mut Cluster, node: usize) -> Result<(), String> {
    start_with(cluster, node, "take-over", READY).await
}

/// Leaves the node stopped.
pub(crate) async fn hand_back(cluster: &mut Cluster, node: usize) -> Result<(), String> {
    start_with(cluster, node, "hand-back", "Fabric can start now").await?;
    assert!(
        cluster.connect(node).await.is_err(),
        "gateways skip only a closed port"
    );
    ended_with(0, &cluster.orderer_tool(node, &["health"]));
    cluster.stop(&[node]);
    Ok(())
}

/// Runs `orderer ledger` on node 0, and checks its exit status and a part of its output.
#[track_caller]
pub(crate) fn assert_ledger_tool(cluster: &Cluster, arguments: &[&str], status: i32, text: &str) {
    let output = ended_with(status, &cluster.ledger_tool(0, arguments));
    assert!(output.contains(text), "no {text:?} in: {output}");
}

/// Waits until all `nodes` have a block that none of them has now.
pub(crate) async fn order_block(cluster: &Cluster, nodes: &[usize], channel: &ChannelId) {
    let heights = async || {
        let mut heights = Vec::new();
        for node in nodes {
            heights.push(cluster.info_of(*node, channel).await?.height);
        }
        Some((*heights.iter().min()?, *heights.iter().max()?))
    };
    let what = format!("a new block of {channel} at the nodes {nodes:?}");
    let (_, before) = cluster.wait_for_some(&what, &heights).await;
    let attempt = async || {
        for node in nodes {
            let envelope = cluster
                .signer_of(channel)
                .transaction(Bytes::from_static(b"probe"))
                .bytes;
            let _ = cluster.submit_at(*node, Acknowledge::Accepted, envelope).await;
        }
        let is_level = async || {
            heights()
                .await
                .filter(|(lowest, highest)| *lowest > before && lowest == highest)
        };
        tokio::time::timeout(RESEND_INTERVAL, cluster.wait_for_some(&what, is_level))
            .await
            .ok()
    };
    cluster.wait_for_some(&what, attempt).await;
}

/// Asserts that the chains of `nodes` contain all `known` blocks and do not differ. Adds their new blocks to `known`.
pub(crate) async fn extend_known_chain(
    cluster: &Cluster,
    nodes: &[usize],
    channel: &ChannelId,
    known: &mut Vec<Hash>,
) {
    let (signer, height) = (cluster.signer_of(channel), known.len());
    for node in nodes {
        let read = async || {
            cluster
                .chain_of(*node, &signer)
                .await
                .ok()
                .filter(|chain| chain.len() >= height)
        };
        let chain = cluster
            .wait_for_some(&format!("{height} blocks of {channel} at node {node}"), read)
            .await;
        let hashes: Vec<_> = chain.iter().map(|block| *block.hash()).collect();
        assert!(
            known.iter().zip(&hashes).all(|(one, other)| one == other),
            "node {node} has forked {channel}"
        );
        known.extend(&hashes[known.len().min(hashes.len())..]);
    }
}

/// Returns Fabric's files on node 0, by their paths in the node's folder. A channel's block files are concatenated
/// under the path that their folder has while Fabric owns the volume.
pub(crate) fn fabric_files(cluster: &Cluster) -> BTreeMap<PathBuf, Vec<u8>> {
    let (member, mut files) = (&cluster.members[0], BTreeMap::<_, Vec<u8>>::new());
    for folder in [member.data_folder(), member.wal_folder(), member.snap_folder()] {
        for file in files_below(&folder) {
            let mut name = file
                .strip_prefix(member.folder())
                .expect("a relative path")
                .to_owned();
            if let Ok(rest) = name.strip_prefix("data/_fabric") {
                name = Path::new("data/chains").join(rest);
            }
            if name.to_string_lossy().contains("blockfile_") {
                name.pop();
            }
            files
                .entry(name)
                .or_default()
                .extend(fs::read(file).expect("a file"));
        }
    }
    files
}

/// Omits Ordain's files.
pub(crate) fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut entries = ledger::foreign::entries(folder).expect("a folder");
    entries.retain(|path| !path.ends_with("_ordain") && !path.ends_with(FENCE));
    let expand = |path: PathBuf| {
        if path.is_dir() {
            files_below(&path)
        } else {
            vec![path]
        }
    };
    entries.into_iter().flat_map(expand).collect()
}

/// Returns the hashes of the blocks in Fabric's files.
pub(crate) fn fabric_chain(cluster: &Cluster, node: usize, channel: &ChannelId) -> Vec<Hash> {
    let folder = cluster.members[node]
        .data_folder()
        .join("chains")
        .join(channel.as_str());
    let blocks = ledger::FabricBlocks::open(ledger::disk::RealDisk::at(&folder)).expect("a folder");
    blocks.map(|block| *block.expect("a block").hash()).collect()
}

pub(crate) fn truncate(file: &Path, length: impl FnOnce(&[u8]) -> usize) {
    let bytes = fs::read(file).expect("a file");
    fs::write(file, &bytes[..length(&bytes).min(bytes.len())]).expect("a writable file");
}

pub(crate) fn copy_folder(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("cp runs").success());
}

/// Replaces `folder` with a link to a copy on another file system, which exists until the result is dropped.
pub(crate) fn move_to_another_mount(folder: &Path) -> TempDir {
    let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
    let mut candidates = ["/dev/shm", env!("CARGO_TARGET_TMPDIR")]
        .map(Path::new)
        .into_iter();
    let other = candidates.find(|path| path.is_dir() && device(path) != device(folder));
    let other = TempDir::new_in(other.expect("a second file system")).expect("a folder");
    let copy = other.path().join("copy");
    copy_folder(folder, &copy);
    fs::remove_dir_all(folder).expect("a folder");
    symlink(copy, folder).expect("a link");
    other
}

/// Replaces the first occurrence of `old` in a node's `orderer.yaml`.
pub(crate) fn edit_settings(cluster: &Cluster, node: usize, old: &str, new: &str) {
    let file = cluster.members[node].folder().join("orderer.yaml");
    let text = fs::read_to_string(&file).expect("the settings");
    assert!(text.contains(old), "no {old:?} in: {text}");
    fs::write(file, text.replacen(old, new, 1)).expect("a writable file");
}
