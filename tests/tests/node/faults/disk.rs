//! External changes to segments, the index and join files while the node is down.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use ledger::factory::INDEX;
use prost::Message as _;
use protos::wire::common::Status;
use protos::{BlockNumber, SealedBlock};
use sdk::deliver::{Position, Seek};
use sdk::participation::AdminError;
use tests::fixture::binaries;
use tests::fixture::bystander::{self, Bystander};
use tests::fixture::network::{ChannelSpec, Network, NetworkSpec};

use super::{TIMEOUT, assert_refused, fetch, noise, running, whole_chain};

/// Size of a record header (`ledger/src/segment/record.rs`).
const HEAD_BYTES: usize = 29;

/// Returns a gracefully stopped node with blocks on its channel and on a bystander channel, and the first channel's
/// chain.
async fn stopped() -> (Network, Vec<SealedBlock>) {
    let mut network = running(&NetworkSpec::default()).await;
    Bystander::join(&network).await.orders().await;
    bystander::orders(&network.connect().await, &network.signer()).await;
    let chain = whole_chain(&network).await;
    assert!(chain.len() >= 4, "{} blocks", chain.len());
    network.node.terminate();
    assert!(network.node.wait_for_end(TIMEOUT).success());
    (network, chain)
}

/// Returns the channel's only segment file.
fn segment(network: &Network) -> PathBuf {
    let folder = network
        .data_folder()
        .join("chains")
        .join(network.channel().as_str());
    folder.join("blocks-00000000000000000000.v1")
}

fn index(network: &Network) -> PathBuf {
    network.data_folder().join(INDEX)
}

/// Returns the offset of each record in a segment file.
fn records(file: &[u8]) -> Vec<usize> {
    let mut offsets = Vec::new();
    let mut at = 0;
    while at < file.len() {
        offsets.push(at);
        let len = file[at + 17..at + 21].try_into().expect("four bytes");
        at += HEAD_BYTES + u32::from_le_bytes(len) as usize;
    }
    offsets
}

/// Changes one byte of a block's data.
fn corrupt(network: &Network, block: usize) {
    let mut bytes = fs::read(segment(network)).expect("a segment");
    let at = records(&bytes)[block] + HEAD_BYTES + 60;
    bytes[at] ^= 0x10;
    fs::write(segment(network), bytes).expect("written");
}

fn cut_tail(network: &Network, bytes: u64) {
    let file = fs::File::options()
        .write(true)
        .open(segment(network))
        .expect("a segment");
    let len = file.metadata().expect("a length").len();
    file.set_len(len - bytes).expect("cut");
}

fn best_effort(start: u64, stop: u64) -> Seek {
    Seek {
        best_effort: true,
        fail_if_missing: true,
        ..Seek::range(
            Position::Number(BlockNumber(start)),
            Position::Number(BlockNumber(stop)),
        )
    }
}

/// Asserts that the channel rejects envelopes, reports the location of the corruption, and serves the preceding blocks
/// to best-effort readers. The bystander channel must keep ordering.
async fn assert_quarantined_at(network: &Network, chain: &[SealedBlock], damaged: usize) {
    let signer = network.signer();
    let envelope = signer.transaction(Bytes::from_static(b"x")).bytes;
    let text = format!("block {damaged} is corrupt in {}", segment(network).display());
    assert_refused(
        network,
        envelope.clone(),
        Status::ServiceUnavailable,
        "channel is quarantined: ",
    )
    .await;
    assert_refused(network, envelope, Status::ServiceUnavailable, &text).await;
    let (blocks, status) = fetch(network, &signer, best_effort(0, damaged as u64)).await;
    assert_eq!((&blocks[..], status), (&chain[..damaged], Some(Status::NotFound)));
    let strict = Seek::range(Position::Oldest, Position::Newest);
    let (blocks, status) = fetch(network, &signer, strict).await;
    assert_eq!((blocks.len(), status), (0, Some(Status::ServiceUnavailable)));
    let info = network
        .admin()
        .info(network.channel())
        .await
        .expect("the channel is listed");
    assert_eq!((info.status.as_str(), info.height), ("inactive", damaged as u64));
    assert_read_by_command(network, damaged);
    Bystander::existing(network).orders().await;
}

/// Asserts that `ordain deliver` reads this many blocks without waiting, and reports that there may be more.
fn assert_read_by_command(network: &Network, blocks: usize) {
    let mut deliver = Command::new(binaries::ordain());
    deliver.args(["deliver", "--json", "--timeout", "20s", "-c"]);
    let output = deliver.arg(network.connection_file()).output();
    let output = output.expect("ordain should run");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(4), "{stderr}");
    assert!(stderr.contains("there may be newer"), "{stderr}");
    assert_eq!(output.stdout.split(|byte| *byte == b'\n').count() - 1, blocks);
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_durable_block_quarantines_channel_at_every_start() {
    let (mut network, chain) = stopped().await;
    cut_tail(&network, 10);
    for _ in 0..2 {
        network.node.start();
        assert_quarantined_at(&network, &chain, chain.len() - 1).await;
        network.node.terminate();
        assert!(network.node.wait_for_end(TIMEOUT).success());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unconfirmed_torn_tail_is_truncated_and_ordering_continues() {
    let (mut network, chain) = stopped().await;
    cut_tail(&network, 10);
    fs::remove_dir_all(index(&network)).expect("removed");
    network.node.start();
    network.node.wait_for("of an incomplete write from", TIMEOUT);
    assert_eq!(whole_chain(&network).await, chain[..chain.len() - 1]);
    bystander::orders(&network.connect().await, &network.signer()).await;
    Bystander::existing(&network).orders().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn corruption_found_at_startup_is_reported_and_ordering_continues() {
    let (mut network, chain) = stopped().await;
    corrupt(&network, 2);
    fs::remove_dir_all(index(&network)).expect("removed");
    network.node.start();
    let info = network
        .admin()
        .info(network.channel())
        .await
        .expect("the channel should exist");
    let reason = info.reason.expect("the corruption should be reported");
    assert!(
        reason.starts_with("block 2 cannot be read on this node: block 2 is corrupt in"),
        "{reason}"
    );
    assert_eq!(
        (info.status.as_str(), info.height),
        ("active", chain.len() as u64)
    );
    let envelope = network.signer().transaction(Bytes::from_static(b"x")).bytes;
    assert_eq!(
        super::submit(&network, envelope)
            .await
            .expect("the envelope should be ordered"),
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn corruption_found_by_reader_fails_only_its_stream() {
    let (mut network, chain) = stopped().await;
    corrupt(&network, 2);
    network.node.start();
    let (blocks, status) = fetch(&network, &network.signer(), best_effort(0, 3)).await;
    assert_eq!(
        (&blocks[..], status),
        (&chain[..2], Some(Status::InternalServerError))
    );
    network
        .node
        .wait_for("cannot deliver block 2: block 2 is corrupt in", TIMEOUT);
    let (blocks, status) = fetch(&network, &network.signer(), best_effort(3, 3)).await;
    assert_eq!((&blocks[..], status), (&chain[3..4], None));
    let envelope = network.signer().transaction(Bytes::from_static(b"x")).bytes;
    assert_eq!(
        super::submit(&network, envelope)
            .await
            .expect("the envelope should be ordered"),
        1
    );
    Bystander::existing(&network).orders().await;
}

fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(from).expect("a folder") {
        let entry = entry.expect("the folder entry should be readable");
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("copied");
        }
    }
}

/// A fault to apply to a stopped node's index. The second argument is an earlier copy of the index.
type IndexFault = fn(&Network, &Path);

#[tokio::test(flavor = "multi_thread")]
async fn stale_missing_or_unreadable_index_is_rebuilt() {
    let (mut network, mut chain) = stopped().await;
    let stale = network.node.folder().join("stale");
    copy_folder(&index(&network), &stale);
    let faults: [(&str, IndexFault, &str); 3] = [
        (
            "stale",
            |network, stale| {
                fs::remove_dir_all(index(network)).expect("removed");
                copy_folder(stale, &index(network));
            },
            "blocks to the index",
        ),
        (
            "missing",
            |network, _| fs::remove_dir_all(index(network)).expect("removed"),
            "blocks to the index",
        ),
        (
            "unreadable",
            |network, _| fs::write(index(network).join("db"), noise(1, 100_000)).expect("written"),
            "the block index was rebuilt from the blocks",
        ),
    ];
    for (what, faults, text) in faults {
        network.node.start();
        assert_eq!(whole_chain(&network).await, chain, "{what}");
        bystander::orders(&network.connect().await, &network.signer()).await;
        chain = whole_chain(&network).await;
        network.node.terminate();
        assert!(network.node.wait_for_end(TIMEOUT).success());
        let count = network.node.stderr().matches(text).count();
        faults(&network, &stale);
        network.node.start();
        assert!(
            network.node.stderr().matches(text).count() > count,
            "{what}: no {text:?}"
        );
        assert_eq!(whole_chain(&network).await, chain, "{what}");
        Bystander::existing(&network).orders().await;
        network.node.kill();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mismatched_join_file_quarantines_channel_until_removed() {
    let (mut network, chain) = stopped().await;
    let other = network.first_block(&ChannelSpec::named("fixture"));
    let file = network.data_folder().join("pendingops/join/fixture.join");
    fs::write(&file, other.encode_to_vec()).expect("written");
    network.node.start();
    let envelope = network.signer().transaction(Bytes::from_static(b"x")).bytes;
    let text = "quarantined: join file: cannot join: the channel's ledger starts with a different block";
    assert_refused(&network, envelope, Status::ServiceUnavailable, text).await;
    let again = network.join_with(network.genesis()).await;
    assert!(
        matches!(again, Err(AdminError::Refused { status: 405, .. })),
        "{again:?}"
    );
    Bystander::existing(&network).orders().await;
    network.node.kill();
    // Both the original join file and a missing one are accepted.
    fs::write(&file, network.genesis().encode_to_vec()).expect("written");
    network.node.start();
    assert_eq!(whole_chain(&network).await, chain);
    assert!(!file.exists());
    bystander::orders(&network.connect().await, &network.signer()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_join_file_is_ignored_if_blocks_exist() {
    let (mut network, chain) = stopped().await;
    let file = network.data_folder().join("pendingops/join/fixture.join");
    fs::write(&file, noise(1, 300)).expect("written");
    network.node.start();
    assert!(network.node.stderr().contains("is corrupt and can be deleted"));
    assert_eq!(whole_chain(&network).await, chain);
    bystander::orders(&network.connect().await, &network.signer()).await;
}
