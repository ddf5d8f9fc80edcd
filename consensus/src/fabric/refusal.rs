//! The states that cannot be converted safely.

use std::io;

/// Why a channel's log was not converted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    #[error("cannot read the log file {file}: {source}")]
    Unreadable { file: String, source: io::Error },
    #[error("the log file {file} has a corrupt record at byte {offset}")]
    Corrupt { file: String, offset: u64 },
    #[error("log entries are missing after entry {0}")]
    Gap(u64),
    #[error("the log contains {0}, which Ordain does not support")]
    Unsupported(&'static str),
    #[error("cannot read the consenter metadata of the newest block: {0}")]
    Metadata(String),
    #[error("this node is a consenter, but has no log for the channel's consensus type")]
    NoLog,
    #[error("the log is incomplete, or older than the blocks")]
    BehindLedger,
    #[error("the log refers to blocks that this node has not stored yet")]
    AheadOfLedger,
    #[error("this node's removal from the channel, or its return, is unfinished")]
    UnfinishedChange,
    /// The log is obsolete if the node was removed from the consenters, because Raft IDs are never reused.
    #[error("this node has a Raft log, but no consenter has its TLS key")]
    UnknownKey,
    #[error("a proposal is undecided during a view change")]
    ViewChange,
    #[error("the channel uses version 2 of the BFT protocol, and Ordain supports only versions 0 and 1")]
    OtherProtocol,
    #[error("this node is a consenter that does not vote yet")]
    NotVoting,
    #[error("{0}")]
    Lost(String),
}

impl Refusal {
    /// Returns what the operator must do before a retry. `program` names the program that wrote the log.
    pub fn next_step(&self, program: &str) -> String {
        match self {
            Self::Unreadable { .. } => "check the file's owner and permissions".to_owned(),
            Self::Corrupt { .. } | Self::Gap(_) | Self::Unsupported(_) => format!(
                "start {program}, and try again after it has ordered a block; if the error remains, remove this node \
                 from the consenters, delete the channel's directories in Consensus.WALDir and SnapDir, and add the \
                 node again"
            ),
            Self::NoLog => format!(
                "check Consensus.WALDir and the working directory, which Fabric uses if its orderer.yaml has no \
                 Consensus section, even with ORDERER_CONSENSUS_WALDIR; if they are correct, start {program}, and \
                 try again after it has ordered a block"
            ),
            Self::UnknownKey => format!(
                "check the TLS settings, or finish the certificate rotation under {program}; if this node was removed \
                 from the consenters, delete the channel's directories in Consensus.WALDir and SnapDir"
            ),
            Self::OtherProtocol => format!(
                "keep running {program} on this node; docs/operating/compatibility.md lists the supported releases"
            ),
            Self::NotVoting | Self::Lost(_) => {
                format!(
                    "start {program}, follow the advice of `ordain doctor`, and try again when the node votes; or \
                     remove the channel from this node"
                )
            }
            Self::Metadata(_)
            | Self::BehindLedger
            | Self::AheadOfLedger
            | Self::UnfinishedChange
            | Self::ViewChange => {
                format!("start {program}, and try again after it has caught up and stored a new block")
            }
        }
    }
}
