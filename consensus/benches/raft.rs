//! What a raft channel of one member costs an envelope, beside a solo channel over the same support. The raft log is
//! on the disk; blocks are made and hashed, and kept nowhere.
//!
//! `cargo bench -p consensus --bench raft`, or `-- 5` for five times as many envelopes.
#![expect(
    clippy::disallowed_methods,
    reason = "a benchmark is the one place here that reads a clock"
)]

use std::sync::Arc;
use std::time::{Duration, Instant};

use consensus::raft::{RaftConsenter, RaftNode};
use consensus::solo::SoloConsenter;
use consensus::wal::{EngineLog, SharedWal};
use consensus::{Consenter, ConsenterMetadata};
use futures::StreamExt;
use support::{CALL_LEN, Tip, report, run_on_one_thread, scaled, submission};

mod support;

const ENVELOPES: usize = 300_000;

/// One caller that gathers [`CALL_LEN`] submissions a call and waits for all tickets at the end.
async fn run(what: &str, consenter: &dyn Consenter, envelopes: usize) {
    let chain = consenter
        .handle_chain(Arc::new(Tip::new(true)), ConsenterMetadata::default())
        .expect("a chain");
    chain.start();
    let calls: Vec<Vec<_>> = (0..envelopes / CALL_LEN)
        .map(|call| {
            (0..CALL_LEN)
                .map(|one| submission(call * CALL_LEN + one))
                .collect()
        })
        .collect();
    let started = Instant::now();
    let mut waiting = Vec::new();
    for submissions in calls {
        waiting.push(chain.enqueue_all(submissions).await.expect("a running chain"));
    }
    chain.halt().await;
    for tickets in waiting {
        assert!(tickets.all(|outcome| async move { outcome.is_ok() }).await);
    }
    report(what, envelopes, started);
}

fn main() {
    let envelopes = scaled(ENVELOPES);
    let folder = tempfile::tempdir().expect("a folder");
    let log = EngineLog::open(&folder.path().join("wal"), &folder.path().join("snap")).expect("a log");
    let log = Arc::new(log);
    let raft = RaftConsenter::new(RaftNode {
        wal: SharedWal::new(Arc::clone(&log) as _),
        tick_override: None,
        eviction_suspicion: Duration::from_mins(10),
        leader_wait: None,
    });
    run_on_one_thread(async {
        run("solo, 64 a call", &SoloConsenter, envelopes).await;
        run("raft of one member, 64 a call", &raft, envelopes).await;
    });
    println!("{} syncs of the raft log", log.syncs());
}
