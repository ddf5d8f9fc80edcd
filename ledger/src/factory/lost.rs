//! What the index still knows of channels whose blocks are gone.

use protos::{ChannelId, Height, SealedBlock};

use super::removal::has_entry;
use super::{Channel, LedgerFactory, UNFINISHED_PREFIX};
use crate::index::IndexError;
use crate::segment;
use crate::spare;

impl LedgerFactory {
    /// The channels that the index knows and that have no block on disk any more, each with the height that it had.
    pub fn lost_channels(&self) -> Vec<(ChannelId, Height)> {
        let known = self.index.channels().unwrap_or_default().into_iter();
        let known = known.filter(|channel| !self.has_files(channel));
        let heights = known.filter_map(|channel| Some((self.index.height(&channel).ok()?, channel)));
        heights
            .filter(|(height, _)| *height > Height::EMPTY)
            .map(|(height, channel)| (channel, height))
            .collect()
    }

    /// The second copy of the channel's newest config block.
    pub fn config_copy(&self, channel: &ChannelId) -> Option<SealedBlock> {
        let has_folder = has_entry(&*self.chains, channel.as_str()).is_ok_and(|found| found);
        let folder = has_folder.then(|| self.chains.folder(channel.as_str()).ok())??;
        spare::read(&*folder)
    }

    /// True also for an import that is not finished, a removal, and a folder that cannot be read.
    fn has_files(&self, channel: &ChannelId) -> bool {
        let unfinished = format!("{UNFINISHED_PREFIX}{channel}");
        let is_removed = matches!(self.lock_channels().get(channel), Some(Channel::HalfRemoved(_)));
        let is_importing = has_entry(&*self.chains, &unfinished).unwrap_or(true);
        let has_segments = || match has_entry(&*self.chains, channel.as_str()) {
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

    /// Forgets which blocks of a channel were durable. The next opening reads all of them, and cuts the newest ones off that
    /// cannot be read: only for a channel whose blocks others have.
    pub fn forget_index(&self, channel: &ChannelId) -> Result<(), IndexError> {
        self.index.forget(channel)
    }
}
