//! Reads the blocks of a pruned channel that exist only in its archive.

use std::collections::VecDeque;
use std::ops::Range;

use cli::Failure;
use ledger::Inspection;
use ledger::archive::ChannelArchive;
use protos::{BlockNumber, ChannelId, SealedBlock};

use crate::server;
use crate::tools::ledger::folder::Folder;

/// Iterates in order over the archived blocks from a given block up to the first block on disk.
pub(crate) struct ArchivedBlocks {
    archive: ChannelArchive,
    remaining: Range<BlockNumber>,
    read: VecDeque<SealedBlock>,
}

impl ArchivedBlocks {
    /// Returns `None` if block `from` is on disk. Fails unless the archive contains all pruned blocks in the requested
    /// range.
    pub(crate) fn open(
        folder: &Folder,
        channel: &ChannelId,
        inspection: &Inspection,
        from: BlockNumber,
        to: Option<u64>,
    ) -> Result<Option<Self>, Failure> {
        let first = inspection.first();
        if from >= first {
            return Ok(None);
        }
        let pruned = format!("channel {channel} is pruned on this node and starts at block {first}");
        let Some(location) = folder
            .config
            .as_ref()
            .and_then(|config| config.ledger.archive.as_ref())
        else {
            return Err(
                Failure::new(format!("{pruned}, and no archive is configured")).hint(format!(
                    "pass --config with a file that sets FileLedger.Archive, or export the available blocks \
                     with --from {first}"
                )),
            );
        };
        let unreadable = |error: &dyn std::fmt::Display| {
            Failure::new(format!("{pruned}: {error}"))
                .hint(format!("pass --from {first} to export without the archive"))
        };
        let archive =
            server::archive::open(location, &settings::environment()).map_err(|error| unreadable(&error))?;
        let archive = archive.channel(channel.clone());
        archive
            .list_inspected(inspection)
            .map_err(|error| unreadable(&error))?;
        let end = to.map_or(first, |to| BlockNumber(to).next().min(first));
        let containing = archive
            .segments()
            .into_iter()
            .find(|segment| (segment.first..segment.end).contains(&from));
        let gap = containing.map_or(from, |segment| archive.contiguous_range(segment.first).end);
        if gap < end {
            let oldest = archive.contiguous_range(first).start;
            let before = if gap > from {
                format!("--to {}, and ", gap.0 - 1)
            } else {
                String::new()
            };
            let failure = Failure::new(format!("{pruned}, and block {gap} is missing from the archive"));
            return Err(failure.hint(format!(
                "export the available blocks with {before}--from {oldest}"
            )));
        }
        Ok(Some(Self {
            archive,
            remaining: from..first,
            read: VecDeque::new(),
        }))
    }

    pub(crate) fn next_block(&mut self) -> Result<Option<SealedBlock>, Failure> {
        if self.remaining.is_empty() {
            return Ok(None);
        }
        if self.read.is_empty() {
            self.read = self
                .archive
                .read(self.remaining.start, usize::MAX)
                .map_err(Failure::new)?
                .into();
        }
        self.remaining.start = self.remaining.start.next();
        Ok(self.read.pop_front())
    }
}
