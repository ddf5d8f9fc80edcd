//! Findings of a check, as text and JSON.

use std::fmt;
use std::path::PathBuf;

use client::diagnostics::{Code, Finding};
use protos::{BlockNumber, ChannelId};
use serde::Serialize;

/// A finding with its exact position in the data directory.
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
    #[serde(flatten)]
    pub(super) finding: Finding,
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
            finding: Finding::problem(Code::Reported(kind.to_owned()), "", what.to_string())
                .with_next(next.to_string()),
        }
    }

    pub(super) fn in_channel(self, channel: &ChannelId) -> Self {
        Self {
            channel: Some(channel.to_string()),
            ..self
        }
        .with_place()
    }

    pub(super) fn at(self, file: PathBuf, offset: Option<u64>) -> Self {
        Self {
            file: Some(file),
            offset,
            ..self
        }
        .with_place()
    }

    pub(super) fn blocks(self, first: BlockNumber, last: BlockNumber) -> Self {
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
