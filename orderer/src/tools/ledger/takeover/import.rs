//! Verifies the blocks of one of Fabric's channels, and keeps Ordain's copy of them up to date.

use std::path::PathBuf;

use cli::Failure;
use configtx::Bundle;
use consensus::{ConsenterMetadata, consenters};
use ledger::disk::RealDisk;
use ledger::{BlockStore, FabricBlocks, LedgerFactory};
use protos::block::{last_config, orderer_metadata};
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId};

use super::channel::Channel;
use super::{Takeover, megabytes};
use crate::tools::ledger::damaged;
use crate::tools::ledger::folder::contents::{blocks_after, chain_folder, resume};
use crate::tools::ledger::import::members::OwnKey;
use crate::tools::ledger::import::staging::SYNC_BYTES;
use crate::tools::ledger::sequence::Sequence;

const NEXT_CORRUPT: &str = "with Fabric stopped, replace the channel's block files with those of another node, \
    delete the directory `index`, and then start Fabric once; or remove the channel from this node and join it again";

pub(super) struct BlockImport<'a> {
    takeover: &'a Takeover<'a>,
    channel: &'a ChannelId,
    source: PathBuf,
    /// `None` in a dry run.
    copy: Option<BlockStore>,
    pub(super) sequence: Sequence,
}

impl<'a> BlockImport<'a> {
    /// Reads the blocks that the copy in `ledgers` lacks, or all blocks if there are no ledgers.
    pub(super) fn run(
        takeover: &'a Takeover<'a>,
        channel: &'a ChannelId,
        ledgers: Option<&LedgerFactory>,
    ) -> Result<Self, Failure> {
        let mut import = Self {
            takeover,
            channel,
            source: chain_folder(&takeover.fabric.location, channel),
            copy: None,
            sequence: Sequence::for_channel(Some(channel.clone())),
        };
        match ledgers
            .map(|ledgers| import.open_copy(ledgers))
            .transpose()?
            .flatten()
        {
            Some(blocks) => import.read(blocks)?,
            None => import.catch_up()?,
        };
        Ok(import)
    }

    /// Returns the blocks that follow an earlier copy, or `None` if the copy starts again. Fabric may have removed the
    /// channel and joined another one with the same name.
    fn open_copy(&mut self, ledgers: &LedgerFactory) -> Result<Option<FabricBlocks>, Failure> {
        match ledgers.open_channel(self.channel) {
            Err(error) if error.corruption().is_none() => return Err(error.into()),
            Ok(copy) if copy.recovery().damaged.is_empty() => {
                if let Some((sequence, blocks)) = resume(&self.source, &copy.reader())? {
                    (self.copy, self.sequence) = (Some(copy), sequence);
                    return Ok(Some(blocks));
                }
            }
            _ => {}
        }
        ledgers.remove(self.channel)?;
        self.takeover.check_space_for([self.channel])?;
        self.copy = Some(ledgers.open_channel(self.channel)?);
        Ok(None)
    }

    /// Reads the blocks that Fabric has written since the last call, and returns whether there were any.
    pub(super) fn catch_up(&mut self) -> Result<bool, Failure> {
        let blocks = blocks_after(&self.source, &self.sequence)?;
        self.read(blocks.ok_or_else(|| Failure::new("Fabric has replaced the blocks during the copy"))?)
    }

    /// Whether an earlier config listed this node's key under an ID that is no longer a consenter. Fabric's log does not
    /// name its owner.
    pub(super) fn was_removed(&self, channel: &Channel, own: &OwnKey) -> Result<bool, Failure> {
        let end = channel.end();
        let mut config = last_config(end.newest)?;
        while let Some(before) = config.0.checked_sub(1).map(BlockNumber) {
            let block = self.block(before)?;
            config = last_config(&block)?.min(before);
            let metadata =
                ConsenterMetadata(orderer_metadata(&block)?.unwrap_or_default().consenter_metadata);
            let members = consenters(None).members(&Bundle::from_block(&self.block(config)?)?, &metadata);
            if let Some(former) = own.find_in(&members.ok().flatten().unwrap_or_default()) {
                return Ok(end.members.iter().all(|member| member.id != former.id));
            }
        }
        Ok(false)
    }

    fn block(&self, number: BlockNumber) -> Result<Block, Failure> {
        let block = FabricBlocks::open(RealDisk::at(&self.source))?.read_at_or_before(number)?;
        Ok(block
            .ok_or_else(|| damaged(format!("block {number} is missing")))?
            .decode()?)
    }

    fn read(&mut self, mut blocks: FabricBlocks) -> Result<bool, Failure> {
        let (takeover, channel) = (self.takeover, self.channel);
        let total = blocks.bytes()?;
        let (mut bytes, mut synced) = (0, 0);
        let next = || {
            blocks
                .next()
                .transpose()
                .map_err(|error| damaged(error).hint(NEXT_CORRUPT))
        };
        self.sequence.verify(next, |job| {
            job.check().map_err(|failure| failure.hint(NEXT_CORRUPT))?;
            bytes += job.block.bytes().len();
            if let Some(copy) = &mut self.copy {
                copy.append(&job.block)?;
                if bytes - synced >= SYNC_BYTES {
                    copy.sync()?;
                    synced = bytes;
                }
            }
            takeover.report_progress(|| {
                let [done, total] = [bytes as u64, total.max(bytes as u64)].map(megabytes);
                format!(
                    "channel {channel}: verified {done} of {total}, up to block {}",
                    job.block.number()
                )
            });
            Ok(())
        })?;
        self.copy.as_mut().map(BlockStore::sync).transpose()?;
        Ok(bytes > 0)
    }
}
