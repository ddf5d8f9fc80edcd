//! Errors that occur while fetching lost or recent blocks from other orderers.

use configtx::chain_verify::ChainError;
use consensus::WriteError;
use input::advice::NEXT;
use protos::BlockNumber;
use protos::block::{Hash, MetadataError, SealError};
use sdk::history::HistoryError;

use crate::cluster::catchup::plan::SourceError;
use crate::cluster::tls_key::TlsKeyError;

/// An error from fetching blocks. The `report` fields list each orderer and its failure.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("there is no other orderer to fetch blocks from")]
    NoOthers,
    #[error("cannot fetch block 0 from any orderer: {report}")]
    NoGenesis { report: String },
    #[error("other orderers have a different block 0")]
    OtherGenesis,
    #[error("{report}")]
    Stalled { report: String },
    #[error("no orderer has sent block {0}")]
    NotSent(BlockNumber),
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error(
        "block {at} is older than the join block {join}{NEXT}specify a later block, or join with an earlier \
         config block"
    )]
    BeforeJoinBlock { at: BlockNumber, join: BlockNumber },
    #[error(
        "cannot verify any recent block{report}{NEXT}{next}. If the orderers' addresses have changed, join \
         with the newest config block"
    )]
    Unproven { report: String, next: &'static str },
}

/// Why the recent blocks of one orderer are not usable.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProofError {
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error("block {number}: {source}")]
    Block {
        number: BlockNumber,
        source: SourceError,
    },
    #[error("blocks {first} to {last}: {source}")]
    Range {
        first: u64,
        last: u64,
        source: SourceError,
    },
    #[error("the orderer sent block {got}, expected block {expected}")]
    WrongBlock { expected: BlockNumber, got: BlockNumber },
    #[error("the orderer's {blocks} exceed {mebibytes_max} MiB: join without --recent")]
    TooLarge {
        blocks: &'static str,
        mebibytes_max: usize,
    },
    #[error("block {number}: {source}")]
    Undecodable { number: BlockNumber, source: SealError },
    #[error("block {number}: {source}")]
    Metadata {
        number: BlockNumber,
        source: MetadataError,
    },
    #[error("block 0 has no config")]
    NoConfig,
    #[error(transparent)]
    Chain(#[from] ChainError),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    #[error("the orderer's newest block is {newest}, but block {needed} is required")]
    Behind {
        newest: BlockNumber,
        needed: BlockNumber,
    },
    #[error("the join block was not found among the orderer's config blocks")]
    NoJoinBlock,
    #[error("the orderer's block {number} has hash {}", hex::encode(.hash))]
    OtherHash { number: BlockNumber, hash: Hash },
    #[error("only {agreeing} of {consenters} consenters confirm the orderer's block {number} with hash {} ({report})", hex::encode(.hash))]
    Unconfirmed {
        agreeing: usize,
        consenters: usize,
        number: BlockNumber,
        hash: Hash,
        report: String,
    },
    #[error(transparent)]
    Certificate(#[from] TlsKeyError),
    #[error("the consenter's address is invalid")]
    Address,
    #[error("the consenter has a different block")]
    OtherBlock,
    #[error("the consenter's TLS key does not match the channel config")]
    OtherKey,
}
