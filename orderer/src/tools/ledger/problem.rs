//! Findings of a check, as text and JSON.

use std::fmt::{self, Write as _};
use std::path::PathBuf;

use protos::{BlockNumber, ChannelId};
use serde::Serialize;

/// A problem, with its location and advice.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Problem {
    /// The machine-readable kind: `record`, `missing-blocks`, `link`, `content`, `signatures`, `config`, `last-config`,
    /// `channel`, `raft-metadata`, `index`, `raft-log`, `marker` or `folder`.
    pub(super) kind: &'static str,
    pub(super) channel: Option<String>,
    pub(super) file: Option<PathBuf>,
    /// Offset in the file, in bytes.
    pub(super) offset: Option<u64>,
    /// The first affected block.
    pub(super) block: Option<u64>,
    pub(super) last_block: Option<u64>,
    pub(super) what: String,
    pub(super) next: String,
}

impl Problem {
    pub(super) fn new(kind: &'static str, what: impl fmt::Display, next: impl fmt::Display) -> Self {
        Self {
            kind,
            channel: None,
            file: None,
            offset: None,
            block: None,
            last_block: None,
            what: what.to_string(),
            next: next.to_string(),
        }
    }

    pub(super) fn in_channel(self, channel: &ChannelId) -> Self {
        Self {
            channel: Some(channel.to_string()),
            ..self
        }
    }

    pub(super) fn at(self, file: PathBuf, offset: Option<u64>) -> Self {
        Self {
            file: Some(file),
            offset,
            ..self
        }
    }

    pub(super) fn blocks(self, first: BlockNumber, last: BlockNumber) -> Self {
        Self {
            block: Some(first.0),
            last_block: Some(last.0),
            ..self
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut location = String::new();
        if let Some(channel) = &self.channel {
            let _ = write!(location, "channel {channel}, "); // writing to a `String` cannot fail
        }
        match (self.block, self.last_block) {
            (Some(first), Some(last)) if first != last => {
                let _ = write!(location, "blocks {first} to {last}, ");
            }
            (Some(block), _) => {
                let _ = write!(location, "block {block}, ");
            }
            _ => {}
        }
        if let Some(file) = &self.file {
            let _ = write!(location, "{}, ", file.display());
        }
        if let Some(offset) = self.offset {
            let _ = write!(location, "byte {offset}, ");
        }
        let location = location.trim_end_matches(", ");
        if location.is_empty() {
            write!(f, "{}\n    next: {}", self.what, self.next)
        } else {
            write!(f, "{location}: {}\n    next: {}", self.what, self.next)
        }
    }
}

/// The result for one channel.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct ChannelReport {
    pub(super) channel: String,
    /// Number of consecutive blocks starting at block 0.
    pub(super) height: u64,
    /// Number of valid blocks, including those after gaps.
    pub(super) blocks: u64,
    pub(super) bytes: u64,
    pub(super) config_blocks: u64,
    pub(super) seconds: f64,
    /// Number of the newest valid block.
    pub(super) newest_block: Option<u64>,
    pub(super) newest_hash: Option<String>,
    pub(super) problems: Vec<Problem>,
    /// Informational notes.
    pub(super) notes: Vec<String>,
}

/// The result for a data folder.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Report {
    pub(super) location: PathBuf,
    /// Whether a node was running on the folder.
    pub(super) in_use: bool,
    pub(super) sound: bool,
    pub(super) channels: Vec<ChannelReport>,
    pub(super) problems: Vec<Problem>,
    pub(super) notes: Vec<String>,
}

impl Report {
    /// Number of faults.
    pub(super) fn problems(&self) -> usize {
        let channel_counts = self.channels.iter().map(|channel| channel.problems.len());
        self.problems.len() + channel_counts.sum::<usize>()
    }
}
