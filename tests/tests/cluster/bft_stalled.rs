//! Tests the last-resort procedure in `docs/operating/bft.md` for a stalled view change.

use consensus::bft::records::Record;
use consensus::wal::EngineLog;
use consensus::wal::{EntryKind, LogEntry, LogWrite, Wal as _};
use prost::Message as _;
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, Proposal, ViewMetadata};
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;

/// The view that the members have left. The first member leads the next view.
const VIEW: u64 = 11;

/// Builds a lock on proposal `name` in [`VIEW`].
fn lock(name: &'static str, sequence: u64) -> Vec<Record> {
    let metadata = ViewMetadata {
        view_id: VIEW,
        latest_sequence: sequence,
        ..ViewMetadata::default()
    };
    let proposal = Proposal {
        header: name.into(),
        metadata: metadata.encode_to_vec().into(),
        ..Proposal::default()
    };
    let (view, seq, digest) = (VIEW, sequence, consensus::bft::proposal::digest(&proposal));
    let pre_prepare = PrePrepare {
        view,
        seq,
        proposal: Some(proposal),
        prev_commit_signatures: Vec::new(),
    };
    let prepare = Prepare {
        view,
        seq,
        digest: digest.clone(),
        assist: false,
    };
    let commit = Commit {
        view,
        seq,
        digest,
        ..Commit::default()
    };
    vec![Record::Proposed { pre_prepare, prepare }, Record::Commit(commit)]
}

/// Appends `records` to a stopped member's log, and makes the member leave [`VIEW`].
fn leave_view(cluster: &Cluster, node: usize, mut records: Vec<Record>) {
    records.push(Record::ViewChange { next_view: VIEW });
    let member = &cluster.members[node];
    let log = EngineLog::open(&member.wal_folder(), &member.snap_folder()).expect("the log");
    let stored = log.load(cluster.channel()).expect("its records").entries;
    let next = stored.last().expect("a record").index + 1;
    let entries = (next..).zip(records).map(|(index, record)| LogEntry {
        index,
        term: VIEW,
        kind: EntryKind::Normal,
        data: record.encode(),
    });
    let write = LogWrite {
        entries: entries.collect(),
        ..LogWrite::default()
    };
    log.write(&[(cluster.channel().clone(), write)]).expect("a write");
}

/// A Byzantine leader can leave conflicting locks on members that finish proposals without Prepares.
pub(crate) async fn conflicting_locks_of_one_view_are_cleared_by_an_operator() {
    let mut cluster = Cluster::start(&ClusterSpec::bft(4)).await;
    let (all, remaining, oracle) = (cluster.all(), [0, 1, 2], oracle());
    cluster.orders(&[0], &oracle).await;
    let height = cluster.equal_heights(&all, cluster.channel()).await;
    cluster.stop(&all);
    for (node, records) in [(0, lock("a", height)), (1, lock("b", height)), (2, Vec::new())] {
        leave_view(&cluster, node, records);
    }
    cluster.launch(&remaining);
    let has_failed = async || {
        let info = cluster.channel_info(2, cluster.channel());
        let waits_for = |view: u64| info.contains(&format!("to start view {view},"));
        (VIEW + 2..VIEW + 100).any(waits_for).then_some(())
    };
    cluster
        .wait_for_some("a view change has failed", has_failed)
        .await;

    cluster.stop(&remaining);
    let channel = cluster.channel().as_str();
    ended_with(
        0,
        &cluster.ledger_tool(0, &["export", channel, "-o", "chain.blocks"]),
    );
    let planned = ended_with(
        0,
        &cluster.ledger_tool(0, &["import", "chain.blocks", "--dry-run"]),
    );
    let mut words = planned
        .split_whitespace()
        .skip_while(|word| *word != "--all-stopped-at");
    let stopped_at = words.nth(1).expect("the value for all members");
    for node in remaining {
        let member = &cluster.members[node];
        let ledger = member.data_folder().join("chains").join(channel);
        std::fs::rename(ledger, member.folder().join("stalled")).expect("the ledger is moved");
        let import = ["import", "chain.blocks", "--all-stopped-at", stopped_at];
        ended_with(0, &cluster.ledger_tool(node, &import));
    }
    cluster.launch(&remaining);
    cluster.assert_converged(&remaining, &oracle).await;
}
