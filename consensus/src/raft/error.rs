//! Errors in the stored state of a Raft chain.

use configtx::bundle::BundleError;
use configtx::consensus_metadata::ConsensusMetadataError;
use protos::BlockNumber;

use crate::support::BlockReadError;
use crate::wal::LogError;

/// Why a Raft chain cannot use its config, ledger or log.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error("the channel's consensus type is {0}")]
    OtherType(String),
    #[error(transparent)]
    Config(#[from] Box<BundleError>),
    #[error(transparent)]
    ConfigMetadata(#[from] ConsensusMetadataError),
    /// The Raft library rejects the configured options.
    #[error(transparent)]
    Options(#[from] raft::Error),
    #[error("the config has {consenters} consenters, but the block metadata has {ids} consenter ids")]
    IdCount { consenters: usize, ids: usize },
    #[error(transparent)]
    Read(#[from] BlockReadError),
    #[error("block {0} has no header")]
    NoHeader(BlockNumber),
    #[error(transparent)]
    BlockMetadata(#[from] protos::block::MetadataError),
    #[error(transparent)]
    Decode(#[from] prost::DecodeError),
    #[error("block {number}: {source}")]
    InBlock { number: BlockNumber, source: Box<Self> },
    #[error(transparent)]
    Log(#[from] LogError),
}
