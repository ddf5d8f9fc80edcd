//! Frees the old files of the engine.
//!
//! The engine moves live data out of an old file, unless its group has more than 32 old entries. It returns such a group
//! for compaction instead, and keeps all later files. But a channel cannot compact data that it still needs.

use raft_engine::internals::LogQueue;

use super::batch::SAVES;
use super::files::Engine;

/// The engine moves the data of a group in the tenth consecutive purge that returns the group.
const PURGES_MAX: usize = 10;
/// A Raft or BFT log is worth moving if it keeps this many files, which are several times its usual size.
const FILES_PER_LOG: u64 = 4;

/// Purges until the engine has moved the data that must not keep old files.
pub(super) fn old_files(engine: &Engine) -> raft_engine::Result<()> {
    for _ in 0..PURGES_MAX {
        let remaining = engine.purge_expired_files()?;
        if !must_move(engine, &remaining) {
            break;
        }
    }
    Ok(())
}

/// Saves can wait for any length of time. The logs of many busy channels fill the files themselves and are soon
/// compacted, so moving them would only write everything twice.
fn must_move(engine: &Engine, groups: &[u64]) -> bool {
    let (first, last) = engine.file_span(LogQueue::Append);
    let are_few = (1..=(last - first + 1) / FILES_PER_LOG).contains(&(groups.len() as u64));
    are_few || groups.iter().any(|group| *group >= SAVES)
}
