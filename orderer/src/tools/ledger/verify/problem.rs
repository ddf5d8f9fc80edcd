//! Findings of a check, as text and JSON.

use std::fmt;
use std::path::PathBuf;

use client::diagnostics::{Code, Finding};
use protos::{BlockNumber, ChannelId};
use serde::Serialize;

/// A finding with its exact position in the data directory.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Problem {
    /// The machine-readable kind: `record`, `missing-blocks`, `link`, `content`, `signatures`, `config`, `last-config`,
    /// `channel`, `raft-metadata`, `index`, `raft-log`, `marker` or `folder`.
    pub(crate) kind: &'static str,
    pub(crate) channel: Option<String>,
    pub(crate) file: Option<PathBuf>,
    /// Offset in the file, in bytes.
    pub(crate) offset: Option<u64>,
    /// The first affected block.
    pub(crate) block: Option<u64>,
    pub(crate) last_block: Option<u64>,
    #[serde(flatten)]
    pub(crate) finding: Finding,
}

impl Problem {
    pub(crate) fn new(kind: &'static str, what: impl fmt::Display, next: impl fmt::Display) -> Self {
        Self {
            kind,
            channel: None,
            file: None,
            offset: None,
            block: None,
            last_block: None,
            finding: Finding::problem(Code::Reported(kind.to_owned()), "", what.to_string())
                .with_next(next.to_string()),
        }
    }

    pub(crate) fn in_channel(self, channel: &ChannelId) -> Self {
        Self {
            channel: Some(channel.to_string()),
            ..self
        }
        .with_place()
    }

    pub(crate) fn at(self, file: PathBuf, offset: Option<u64>) -> Self {
        Self {
            file: Some(file),
            offset,
            ..self
        }
        .with_place()
    }

    pub(crate) fn blocks(self, first: BlockNumber, last: BlockNumber) -> Self {
        Self {
            block: Some(first.0),
            last_block: Some(last.0),
            ..self
        }
        .with_place()
    }

    fn with_place(mut self) -> Self {
        let parts = [
            self.channel.as_ref().map(|channel| format!("channel {channel}")),
            self.block.map(|first| match self.last_block {
                Some(last) if last != first => format!("blocks {first} to {last}"),
                _ => format!("block {first}"),
            }),
            self.file.as_ref().map(|file| file.display().to_string()),
            self.offset.map(|offset| format!("byte {offset}")),
        ];
        self.finding.place = parts.into_iter().flatten().collect::<Vec<_>>().join(", ");
        self
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Finding {
            place, what, next, ..
        } = &self.finding;
        let separator = if place.is_empty() { "" } else { ": " };
        write!(
            f,
            "{place}{separator}{what}\n    next: {}",
            next.as_deref().unwrap_or_default()
        )
    }
}

/// The result for one channel.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct ChannelReport {
    pub(crate) channel: String,
    /// Number of consecutive blocks starting at block 0.
    pub(crate) height: u64,
    /// Number of valid blocks, including those after gaps.
    pub(crate) blocks: u64,
    pub(crate) bytes: u64,
    pub(crate) config_blocks: u64,
    pub(crate) seconds: f64,
    /// Number of the newest valid block.
    pub(crate) newest_block: Option<u64>,
    pub(crate) newest_hash: Option<String>,
    pub(crate) problems: Vec<Problem>,
    /// Informational notes.
    pub(crate) notes: Vec<String>,
}

/// The result for a data folder.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Report {
    pub(crate) location: PathBuf,
    /// Whether a node was running on the folder.
    pub(crate) in_use: bool,
    pub(crate) sound: bool,
    pub(crate) channels: Vec<ChannelReport>,
    pub(crate) problems: Vec<Problem>,
    pub(crate) notes: Vec<String>,
}

impl Report {
    /// Number of faults.
    pub(crate) fn problems(&self) -> usize {
        let channel_counts = self.channels.iter().map(|channel| channel.problems.len());
        self.problems.len() + channel_counts.sum::<usize>()
    }
}
