//! Each store on a disk that fills at varied offsets, stays full while the store frees space, and is then freed.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use bytes::Bytes;
use ledger::{AppendError, BlockStore, LedgerFactory, LedgerOptions, WriteError};
use protos::{BlockNumber, ChannelId, SealedBlock, block};
use tests::fixture::clients::until;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::member::Member;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::console::Page;
use tests::fixture::small_disk::{Filler, mount_small};

use super::{PAUSED, PROGRESS_ACKS, TIMEOUT, all_agree, votes_after_restart};

const LOG_FULL: &str = "the raft log disk is full";

#[derive(Clone, Copy, Debug)]
enum Store {
    Log,
    /// The blocks, their index and the archive's record.
    Ledger,
    Archive,
}

impl Store {
    const ALL: [Self; 3] = [Self::Log, Self::Ledger, Self::Archive];

    fn folder(self, member: &Member) -> PathBuf {
        match self {
            Self::Log => member.wal_folder(),
            Self::Ledger => member.data_folder(),
            Self::Archive => member.folder().join("archive"),
        }
    }

    /// Takes back the space that the log has allocated in advance, which not every file system supports. Small entries
    /// would need a long time to use it up.
    fn fill(self, member: &Member) -> Filler {
        member.node.pause();
        let files = fs::read_dir(member.wal_folder().join(".raft-engine")).expect("a log");
        let files = files.map(|file| file.expect("a file").path());
        for file in files.filter(|file| file.extension().is_some_and(|end| end == "raftlog")) {
            let dug = Command::new("fallocate").arg("--dig-holes").arg(file).status();
            assert!(dug.expect("fallocate should run").success());
        }
        let filler = Filler::start(&self.folder(member));
        member.node.resume();
        filler
    }

    async fn until_write_fails(self, cluster: &Cluster, node: usize) {
        let has_logged = |text| cluster.members[node].node.log().contains(text);
        match self {
            Self::Log => until("a failed log write", TIMEOUT, || has_logged(LOG_FULL)).await,
            Self::Ledger => until("a failed block write", TIMEOUT, || has_logged(PAUSED)).await,
            Self::Archive => {
                let has_failed = |retention: &node_api::participation::Retention| retention.trouble.is_some();
                cluster.until_retention(node, "a failed copy", has_failed).await;
            }
        }
    }
}

/// The load decides the offset at which a disk fills. Small entries free no page when their write fails.
async fn member_votes_after_each_store_was_full(spec: ClusterSpec) {
    let spec = spec
        .with_ledger("SegmentSize", "256 KB")
        .with_ledger("Retain", "100 blocks")
        .with_ledger("Archive", "archive");
    let (mut cluster, oracle) = (Cluster::new(&spec), oracle());
    let all = cluster.all();
    for member in &mut cluster.members {
        member.node.set_variable("ORDERER_GENERAL_DISKGUARD_MINFREE", "0");
        member
            .node
            .set_variable("ORDERER_GENERAL_BROADCAST_CUTWHENIDLE", "true");
        for store in Store::ALL {
            mount_small(&store.folder(member), "128m");
        }
    }
    cluster.launch(&all);
    cluster.join(&all).await;
    let rounds = [10, 9000]
        .into_iter()
        .flat_map(|bytes| Store::ALL.map(|store| (store, bytes)));
    for (round, (store, data_bytes)) in rounds.enumerate() {
        let node = (round + round / all.len()) % all.len();
        eprintln!("{store:?} of node {node}, with {data_bytes} bytes");
        let spec = LoadSpec {
            data_bytes,
            ..LoadSpec::default()
        };
        let load = Load::start(&cluster, &[(node + 1) % all.len()], &oracle, spec);
        load.wait_for_progress(PROGRESS_ACKS).await;
        let filler = store.fill(&cluster.members[node]);
        store.until_write_fails(&cluster, node).await;
        load.wait_for_progress(PROGRESS_ACKS).await;
        drop(filler);
        all_agree(&cluster, &oracle, load).await;
        if round.is_multiple_of(2) {
            cluster.stop(&[node]);
        }
        votes_after_restart(&mut cluster, node, &oracle).await;
    }
    cluster.outgrow_bft_history(0, &oracle).await;
    for node in all {
        let retention = cluster.until_pruned(node, 2).await;
        assert_eq!(retention.missing, []);
    }
}

pub(crate) async fn raft_member_votes_after_each_store_was_full() {
    member_votes_after_each_store_was_full(ClusterSpec::with_members(3)).await;
}

pub(crate) async fn bft_member_votes_after_each_store_was_full() {
    member_votes_after_each_store_was_full(ClusterSpec::bft(4)).await;
}

/// A data folder whose index is on a disk of its own, so that only the index can fail.
fn with_small_index_disk() -> (tempfile::TempDir, LedgerOptions) {
    let folder = tempfile::tempdir().expect("a folder");
    mount_small(&folder.path().join(ledger::factory::INDEX), "16m");
    let options = LedgerOptions {
        segment_bytes_max: 2000,
        ..LedgerOptions::at(folder.path())
    };
    (folder, options)
}

fn append(store: &mut BlockStore, count: u64) -> Result<(), AppendError> {
    for _ in 0..count {
        let tip = store.height().tip().map(|tip| store.reader().get(tip));
        let tip = tip.and_then(|tip| tip.expect("the tip should be readable"));
        let previous = tip.as_ref().map_or(&[0; 32], SealedBlock::hash);
        let next = block::next(store.next_number(), previous, vec![vec![7; 300].into()]);
        store.append(&SealedBlock::seal(&next).expect("a block"))?;
        store.sync()?;
    }
    Ok(())
}

fn channel() -> ChannelId {
    ChannelId::parse("full").expect("a channel ID")
}

pub(crate) async fn block_index_resumes_after_full_disk() {
    for before in (1..200).step_by(23) {
        let (folder, options) = with_small_index_disk();
        let factory = LedgerFactory::open(options.clone()).expect("a data folder");
        let mut store = factory.open_channel(&channel()).expect("a ledger");
        append(&mut store, before).expect("free space");
        let filler = Filler::start(&folder.path().join(ledger::factory::INDEX));
        append(&mut store, 400).expect("the blocks do not depend on the index");
        drop(filler);
        append(&mut store, 20).expect("free space");
        drop((store, factory));

        let factory = LedgerFactory::open(options).expect("a data folder");
        let store = factory.open_channel(&channel()).expect("a ledger");
        assert_eq!((store.height().0, store.recovery().reindexed), (before + 420, 0));
        for number in (0..store.height().0).map(BlockNumber) {
            let block = store.reader().get(number).expect("the block should be readable");
            assert_eq!(block.map(|block| block.number()), Some(number));
        }
    }
}

/// An index that still lists the former blocks would report them as lost, or the shorter new chain as corrupt.
pub(crate) async fn channel_removed_on_full_disk_is_not_lost() {
    for (is_freed_first, is_joined_again) in [(false, false), (false, true), (true, false), (true, true)] {
        let folder = tempfile::tempdir().expect("a folder");
        mount_small(folder.path(), "16m");
        let options = LedgerOptions {
            segment_bytes_max: 2000,
            ..LedgerOptions::at(folder.path())
        };
        let factory = LedgerFactory::open(options.clone()).expect("a data folder");
        let mut store = factory.open_channel(&channel()).expect("a ledger");
        append(&mut store, 100).expect("free space");
        let mut filler = Some(Filler::start(folder.path()));
        let full = append(&mut store, 100).expect_err("the disk should be full");
        assert!(
            matches!(full, AppendError::Write(WriteError::DiskFull { .. })),
            "{full}"
        );
        drop(store);
        let other = ChannelId::parse("other").expect("a channel ID");
        let is_index_full = (0..1000).any(|_| {
            drop(factory.open_channel(&other));
            factory.forget_index(&other).is_err()
        });
        assert!(is_index_full, "a write to the index should fail");
        filler.take_if(|_| is_freed_first);
        let removed = factory.remove(&channel());
        assert!(
            !folder.path().join("chains/full").exists(),
            "the blocks should be deleted"
        );
        drop(filler);
        if removed.is_err() && !is_freed_first {
            factory.remove(&channel()).expect("the removal should resume");
        }
        let height = if is_joined_again { 3 } else { 0 };
        if is_joined_again {
            let mut store = factory.open_channel(&channel()).expect("a ledger");
            append(&mut store, height).expect("free space");
        }
        drop(factory);

        let factory = LedgerFactory::open(options).expect("a data folder");
        assert_eq!(factory.lost_channels(), []);
        let store = factory.open_channel(&channel()).expect("a ledger");
        assert_eq!(store.height().0, height);
    }
}

pub(crate) async fn console_resumes_indexing_after_full_disk() {
    let (cluster, oracle) = (Cluster::start(&ClusterSpec::with_members(1)).await, oracle());
    let connection = cluster.connection_file_of("all", &[0]);
    let cache = connection.with_file_name("cache");
    mount_small(&cache, "32m");
    let mut page = Page::open(&connection, &cache);
    let mut paths = Vec::new();
    for count in [10, 300, 1000] {
        let load = Load::start(&cluster, &[0], &oracle, LoadSpec::default());
        load.wait_for_progress(count).await;
        let filler = Filler::start(&cache);
        let has_failed = async || page.index_problem().await;
        cluster.wait_for_some("a failed index write", has_failed).await;
        load.stop().await;
        let envelope = cluster.signer().transaction(Bytes::from_static(b"no room"));
        cluster.submit(0, envelope.bytes).await.expect("ordered");
        paths.push(format!("/api/find?text={}", envelope.tx_id));
        drop(filler);
        for _ in 0..2 {
            for path in &paths {
                cluster.wait_for_some(path, async || page.get(path).await).await;
            }
            page = Page::open(&connection, &cache);
        }
    }
}
