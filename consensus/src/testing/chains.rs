//! Test helpers that submit to whole chains, wait for them and check outcomes.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures::StreamExt;
use protos::BlockNumber;
use tokio::time::timeout;

use crate::chain::{Chain, Submission};
use crate::ticket::Outcome;
use crate::wal::EngineLog;

/// Polling interval and maximum number of polls.
pub(crate) const WAIT: Duration = Duration::from_millis(5);
pub(crate) const WAITS_MAX: usize = 8000;
/// Timeout for operations that a chain guarantees to complete.
pub(crate) const IN_TIME: Duration = Duration::from_mins(1);

/// Submits envelopes in small batches, and waits for their outcomes.
pub(crate) async fn submit(chain: &dyn Chain, submissions: Vec<Submission>) -> Vec<Outcome> {
    let mut waiting = Vec::new();
    for call in submissions.chunks(64) {
        waiting.push(chain.enqueue_all(call.to_vec()).await.unwrap());
    }
    let outcomes = futures::stream::iter(waiting).flatten();
    timeout(IN_TIME, outcomes.collect()).await.unwrap()
}

pub(crate) fn names(stream: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{stream} {number:05}")).collect()
}

/// Asserts that each envelope is in the block that its outcome reports.
pub(crate) fn assert_found(blocks: &[Vec<String>], names: &[String], outcomes: &[Outcome]) {
    for (name, outcome) in names.iter().zip(outcomes) {
        let BlockNumber(number) = *outcome.as_ref().unwrap();
        let block = &blocks[usize::try_from(number).unwrap() - 1];
        assert!(block.contains(name), "{name} is not in block {number}");
    }
}

pub(crate) fn assert_exactly_once(blocks: &[Vec<String>], expected: usize) {
    let mut counts = BTreeMap::<&String, usize>::new();
    for name in blocks.iter().flatten() {
        *counts.entry(name).or_default() += 1;
    }
    let twice: Vec<_> = counts.iter().filter(|(_, count)| **count > 1).collect();
    assert!(twice.is_empty(), "{twice:?}");
    assert_eq!(counts.len(), expected);
}

/// Opens the log, waiting for the previous owner to release it.
#[expect(
    clippy::disallowed_methods,
    reason = "the test's own thread, on which no chain runs"
)]
pub(crate) fn open_log(folder: &Path) -> EngineLog {
    for _ in 0..WAITS_MAX {
        match EngineLog::open(&folder.join("wal"), &folder.join("snap")) {
            Err(error) if error.is_in_use() => std::thread::sleep(WAIT),
            opened => return opened.unwrap(),
        }
    }
    panic!(
        "timed out waiting for the log in {} to be released",
        folder.display()
    );
}

/// Polls `found` until it returns a value.
pub(crate) async fn until<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    for _ in 0..WAITS_MAX {
        if let Some(found) = found() {
            return found;
        }
        tokio::time::sleep(WAIT).await;
    }
    panic!("timed out waiting for {what}");
}
