//! Counts the admitted and the written log entries by level.
//!
//! Messages that the spec excludes are not counted: their log statements are disabled and cost nothing.

use std::sync::atomic::{AtomicU64, Ordering};

use tracing::Level;

/// The names of the levels in metrics, from the most to the least verbose.
const NAMES: [&str; 5] = ["payload", "debug", "info", "warn", "error"];

/// Log entry counts since the process started.
#[derive(Debug, Default)]
pub struct Entries {
    levels: [Counts; NAMES.len()],
}

#[derive(Debug, Default)]
struct Counts {
    checked: AtomicU64,
    written: AtomicU64,
}

/// The entry counts for one level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelCounts {
    pub level: &'static str,
    /// The number of entries enabled by the spec.
    pub checked: u64,
    pub written: u64,
}

impl Entries {
    pub fn counted(&self) -> impl Iterator<Item = LevelCounts> + '_ {
        let levels = NAMES.into_iter().zip(&self.levels);
        levels.map(|(level, counts)| LevelCounts {
            level,
            checked: counts.checked.load(Ordering::Relaxed),
            written: counts.written.load(Ordering::Relaxed),
        })
    }

    pub(super) fn count_checked(&self, level: Level) {
        self.for_level(level).checked.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn count_written(&self, level: Level) {
        self.for_level(level).written.fetch_add(1, Ordering::Relaxed);
    }

    fn for_level(&self, level: Level) -> &Counts {
        let position = match level {
            Level::TRACE => 0,
            Level::DEBUG => 1,
            Level::INFO => 2,
            Level::WARN => 3,
            Level::ERROR => 4,
        };
        &self.levels[position]
    }
}
