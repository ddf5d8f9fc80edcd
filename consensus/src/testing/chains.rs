//! Whole chains in tests: what is submitted to them, what must come of it, and waiting for it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures::StreamExt;
use protos::BlockNumber;
use tokio::time::timeout;

use crate::chain::{Chain, Submission};
use crate::ticket::Outcome;
use crate::wal::EngineLog;

/// Between two looks at something that is waited for, and how many there are at most.
pub(crate) const WAIT: Duration = Duration::from_millis(5);
pub(crate) const WAITS_MAX: usize = 8000;
/// For everything that a chain promises.
pub(crate) const IN_TIME: Duration = Duration::from_mins(1);

/// Submits a few at a time, and waits for their outcomes.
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

/// Checks that each name is where its outcome says.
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

/// Waits until whoever had the log open before has let go of it.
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
    panic!("nobody lets go of the log in {}", folder.display());
}

/// Waits until `found` finds something.
pub(crate) async fn until<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    for _ in 0..WAITS_MAX {
        if let Some(found) = found() {
            return found;
        }
        tokio::time::sleep(WAIT).await;
    }
    panic!("waited too long for {what}");
}
