//! Detects channels that are in the index but whose blocks are gone.

use protos::{ChannelId, Height, SealedBlock};

use super::{Channel, LedgerFactory, UNFINISHED_PREFIX};
use crate::index::IndexError;
use crate::segment;
use crate::spare;

impl LedgerFactory {
    /// Returns the indexed channels that no longer have any block on disk, each with its former height.
    pub fn lost_channels(&self) -> Vec<(ChannelId, Height)> {
        let known = self.index.channels().unwrap_or_default().into_iter();
        let known = known.filter(|channel| !self.has_files(channel));
        let heights = known.filter_map(|channel| Some((self.index.height(&channel).ok()?, channel)));
        heights
            .filter(|(height, _)| *height > Height::EMPTY)
            .map(|(height, channel)| (channel, height))
            .collect()
    }

    /// Returns the spare copy of the channel's newest config block.
    pub fn config_copy(&self, channel: &ChannelId) -> Option<SealedBlock> {
        let has_folder = self.chains.contains(channel.as_str()).is_ok_and(|found| found);
        let folder = has_folder.then(|| self.chains.folder(channel.as_str()).ok())??;
        spare::read(&*folder)
    }

    /// Returns true if the channel has files on disk. Also returns true for an unfinished import, a pending removal,
    /// and an unreadable folder.
    fn has_files(&self, channel: &ChannelId) -> bool {
        let unfinished = format!("{UNFINISHED_PREFIX}{channel}");
        let is_removed = matches!(self.lock_channels().get(channel), Some(Channel::HalfRemoved(_)));
        let is_importing = self.chains.contains(&unfinished).unwrap_or(true);
        let has_segments = || match self.chains.contains(channel.as_str()) {
            Ok(true) => {
                let folder = self.chains.folder(channel.as_str()).ok();
                folder.is_none_or(|folder| {
                    let files = segment::list(&*folder);
                    files.is_ok_and(|files| !files.segments.is_empty() || !files.kept.is_empty())
                        || spare::read(&*folder).is_some()
                })
            }
            Ok(false) => false,
            Err(_) => true,
        };
        is_removed || is_importing || has_segments()
    }

    /// Forgets which blocks of a channel were durable. The next open reads all blocks, and truncates unreadable ones at
    /// the end. Use only if other nodes have the channel's blocks.
    pub fn forget_index(&self, channel: &ChannelId) -> Result<(), IndexError> {
        self.index.forget(channel)
    }
}
