//! Reads one of Ordain's ledgers for a hand-back, or for its dry run beside a running node.

use cli::Failure;
use configtx::Bundle;
use consensus::ConsenterMetadata;
use ledger::{BlockReader, Inspection};
use protos::block::{last_config, orderer_metadata};
use protos::{BlockNumber, ChannelId, SealedBlock};

use super::Takeover;
use super::channel::Channel;
use crate::tools::ledger::damaged;
use crate::tools::ledger::export::archived::ArchivedBlocks;
use crate::tools::ledger::folder::Folder;
use crate::tools::ledger::folder::durable_reader::DurableReader;
use crate::tools::ledger::import::members::OwnKey;
use crate::tools::ledger::sequence::Sequence;

const NEXT_PRUNED: &str = "Fabric needs every block: set FileLedger.Archive to an archive that has them, or remove the \
    channel from this node and join it again without --recent";
const NEXT_CORRUPT: &str =
    "start Ordain, which repairs the block, and try again: docs/operating/recover.md#corrupt-blocks";

type Blocks = Box<dyn Iterator<Item = Result<SealedBlock, Failure>>>;

pub(super) struct OwnLedger {
    pub(super) name: ChannelId,
    folder: Folder,
    /// `None` beside a running node, whose files are read sequentially instead.
    reader: Option<BlockReader>,
}

impl OwnLedger {
    pub(super) fn new(takeover: &Takeover<'_>, name: &ChannelId, reader: Option<BlockReader>) -> Self {
        Self {
            name: name.clone(),
            folder: Folder::from_config(takeover.config.clone()),
            reader,
        }
    }

    fn inspect(&self) -> Result<Inspection, Failure> {
        Ok(Inspection::open(self.folder.chain(&self.name)?)?)
    }

    /// Returns the first block that is not pruned.
    pub(super) fn first(&self) -> Result<BlockNumber, Failure> {
        Ok(self.inspect()?.first())
    }

    /// Returns `None` for an empty ledger.
    pub(super) fn end(&self, own: &OwnKey) -> Result<Option<Channel>, Failure> {
        if let Some(reader) = &self.reader {
            return Channel::after(&Sequence::after(reader)?, own);
        }
        let mut inspection = self.inspect()?;
        // The newest file can be empty.
        let newest_file = inspection.seek_file(BlockNumber(u64::MAX));
        let (mut newest, mut metadata) = (None, ConsenterMetadata::default());
        for block in self.local_blocks(BlockNumber(newest_file.0.saturating_sub(1)))? {
            let block = newest.insert(block?.decode().map_err(damaged)?);
            let found = orderer_metadata(block)?.unwrap_or_default().consenter_metadata;
            if !found.is_empty() {
                metadata = ConsenterMetadata(found);
            }
        }
        let Some(newest) = newest else { return Ok(None) };
        let number = last_config(&newest)?;
        let config = if inspection.kept().contains(&number) {
            Some(inspection.read_kept(number)?)
        } else {
            self.block(number)?
        };
        let config = config.ok_or_else(|| damaged(format!("config block {number} is missing")))?;
        let config = Bundle::from_block(&config.decode()?)?;
        Channel::new(config.into(), newest, metadata, own).map(Some)
    }

    pub(super) fn block(&self, number: BlockNumber) -> Result<Option<SealedBlock>, Failure> {
        self.blocks(number)?.next().transpose()
    }

    /// Returns the blocks from `first` on. Fails unless the archive has all pruned ones among them.
    pub(super) fn blocks(&self, first: BlockNumber) -> Result<Blocks, Failure> {
        let inspection = self.inspect()?;
        let archived = ArchivedBlocks::open(&self.folder, &self.name, &inspection, first, None);
        let mut archived = archived.map_err(|failure| failure.hint(NEXT_PRUNED))?;
        let archived = std::iter::from_fn(move || archived.as_mut()?.next_block().transpose());
        Ok(Box::new(
            archived.chain(self.local_blocks(first.max(inspection.first()))?),
        ))
    }

    fn local_blocks(&self, first: BlockNumber) -> Result<Blocks, Failure> {
        if let Some(reader) = &self.reader {
            return Ok(Box::new(reader.iter(first).map(|block| block.map_err(corrupt))));
        }
        let mut inspection = self.inspect()?;
        inspection.seek_file(first);
        let mut reader = DurableReader::new(inspection, false);
        let blocks = std::iter::from_fn(move || reader.next_block().map_err(corrupt).transpose());
        let is_earlier =
            move |block: &Result<SealedBlock, _>| block.as_ref().is_ok_and(|one| one.number() < first);
        Ok(Box::new(blocks.skip_while(is_earlier)))
    }

    /// A node can have more channels than file descriptors.
    pub(super) fn close_files(&self) {
        if let Some(reader) = &self.reader {
            reader.close_files();
        }
    }
}

fn corrupt(error: impl std::fmt::Display) -> Failure {
    damaged(error).hint(NEXT_CORRUPT)
}
