//! Errors of fetching lost or recent blocks from other orderers.

use configtx::chain_verify::ChainError;
use consensus::WriteError;
use protos::BlockNumber;
use protos::block::{Hash, MetadataError, SealError};
use sdk::history::HistoryError;

use crate::cluster::NEXT;
use crate::cluster::catchup::plan::SourceError;
use crate::cluster::tls_key::TlsKeyError;

/// Why blocks were not fetched. A `report` lists the orderers, each with its failure.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("there is no other orderer to ask")]
    NoOthers,
    #[error("no orderer gives block 0: {report}")]
    NoGenesis { report: String },
    #[error("other orderers have another block 0")]
    OtherGenesis,
    #[error("{report}")]
    Stalled { report: String },
    #[error("no orderer has sent block {0}")]
    NotSent(BlockNumber),
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error(
        "block {at} is older than the join block {join}{NEXT}name a later block, or join with an earlier config block"
    )]
    BeforeJoinBlock { at: BlockNumber, join: BlockNumber },
    #[error(
        "no recent block is proven{report}{NEXT}{next}. If the orderers have other addresses by now, join with the newest config block"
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
    #[error("it sent block {got} for block {due}")]
    WrongBlock { due: BlockNumber, got: BlockNumber },
    #[error("its {blocks} exceed {mebibytes_max} MiB: join without --recent")]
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
    #[error("its newest block is {newest}, before block {needed}")]
    Behind {
        newest: BlockNumber,
        needed: BlockNumber,
    },
    #[error("the join block is not among its config blocks")]
    NoJoinBlock,
    #[error("its block {number} has hash {}", hex::encode(.hash))]
    OtherHash { number: BlockNumber, hash: Hash },
    #[error("only {agreeing} of {consenters} consenters confirm its block {number} with hash {} ({report})", hex::encode(.hash))]
    NoMajority {
        agreeing: usize,
        consenters: usize,
        number: BlockNumber,
        hash: Hash,
        report: String,
    },
    #[error(transparent)]
    Certificate(#[from] TlsKeyError),
    #[error("its address is not valid")]
    Address,
    #[error("it has another block")]
    OtherBlock,
    #[error("it shows another TLS key than the config has")]
    OtherKey,
}
