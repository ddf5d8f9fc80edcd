//! Read access to a channel's ledger and current config.

use bytes::Bytes;
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, ConfigSeq, Height};

use crate::member::Member;
use crate::support::{BatchConfig, BlockReadError, ConsenterSupport, find_block};

/// The part of [`ConsenterSupport`] that startup and queries read. The simulation implements it too, and so runs the
/// same code as a node.
pub trait ChannelState {
    fn channel_id(&self) -> &ChannelId;
    fn height(&self) -> Height;
    fn config_seq(&self) -> ConfigSeq;
    fn batch_config(&self) -> BatchConfig;
    fn consensus_type(&self) -> String;
    fn consensus_metadata(&self) -> Bytes;
    /// Returns this node's index in `members`, if any.
    fn own_index(&self, members: &[Member]) -> Option<usize>;
    /// Returns a durable block, or `None` if the ledger does not have it.
    fn find_block(&self, number: BlockNumber) -> Result<Option<Block>, BlockReadError>;

    /// Reads a block that must exist.
    fn read_block(&self, number: BlockNumber) -> Result<Block, BlockReadError> {
        self.find_block(number)?.ok_or(BlockReadError::Missing(number))
    }
}

impl ChannelState for dyn ConsenterSupport + '_ {
    fn channel_id(&self) -> &ChannelId {
        ConsenterSupport::channel_id(self)
    }

    fn height(&self) -> Height {
        ConsenterSupport::height(self)
    }

    fn config_seq(&self) -> ConfigSeq {
        crate::Revalidate::config_seq(self)
    }

    fn batch_config(&self) -> BatchConfig {
        ConsenterSupport::batch_config(self)
    }

    fn consensus_type(&self) -> String {
        ConsenterSupport::consensus_type(self)
    }

    fn consensus_metadata(&self) -> Bytes {
        ConsenterSupport::consensus_metadata(self)
    }

    fn own_index(&self, members: &[Member]) -> Option<usize> {
        ConsenterSupport::own_place(self, members)
    }

    fn find_block(&self, number: BlockNumber) -> Result<Option<Block>, BlockReadError> {
        find_block(self, number)
    }
}
