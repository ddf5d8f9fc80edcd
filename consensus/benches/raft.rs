//! Measures the per-envelope cost of a single-member Raft channel and of a solo channel with the same support. The Raft
//! log is on disk; blocks are created and hashed, but not stored.
//!
//! Run with `cargo bench -p consensus --bench raft`. Append `-- 5` for five times as many envelopes.
#![expect(clippy::disallowed_methods, reason = "benchmarks must read the clock")]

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

/// Submits [`CALL_LEN`] envelopes per call from one caller, then waits for all tickets.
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
        run("solo, 64 a call", &SoloConsenter::default(), envelopes).await;
        run("raft of one member, 64 a call", &raft, envelopes).await;
    });
    println!("{} syncs of the raft log", log.syncs());
}
