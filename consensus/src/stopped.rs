//! Access to the consensus logs of a stopped node, for offline tools.

use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId};

use crate::consenter::ConsenterMetadata;
use crate::member::Member;
use crate::wal::{Cause, EngineLog, LogError, StoppedWal};

/// A consensus type's log for all channels of a node. Performs blocking I/O.
pub trait StoppedLog {
    /// Checks the log against a channel's complete ledger.
    fn check(&self, end: &LedgerEnd<'_>) -> LogCheck;

    /// Durably starts a new log after the end of the ledger, and returns its first index. Safe only if *all* members of
    /// the channel are stopped, have the same blocks, and never use their old logs again.
    fn reset(&self, end: &LedgerEnd<'_>) -> Result<u64, RepairError>;

    /// Durably accepts a copied log as the original for all channels, so that the node votes again. Safe only if the
    /// copy is up to date. Returns the channels that were marked as copied.
    fn accept_copy(&self) -> Result<Vec<ChannelId>, RepairError>;

    /// Durably replaces a missing or incomplete log by one that starts after the ledger, so that the member votes again. The
    /// operator vouches that no member has a later block. Returns false if the log is complete, or if the consensus type cannot
    /// be repaired this way.
    fn accept_loss(&self, _end: &LedgerEnd<'_>) -> Result<bool, RepairError> {
        Ok(false)
    }

    /// Durably lets a member vote although it may have forgotten votes and entries. The operator vouches that the other
    /// members have every committed entry. Returns false if the member needs no permission.
    fn allow_vote(&self, _end: &LedgerEnd<'_>) -> Result<bool, RepairError> {
        Ok(false)
    }

    /// Returns the unsigned blocks in the log, in order, whether or not they are known to be committed.
    fn blocks(&self, _channel: &ChannelId) -> Result<Vec<Block>, RepairError> {
        Ok(Vec::new())
    }

    /// Like [`reset`](Self::reset), for a member that has a new id. Returns false, and changes nothing, if the member has
    /// already started a log under that id.
    fn start_under_new_id(&self, _end: &LedgerEnd<'_>) -> Result<bool, RepairError> {
        Ok(false)
    }
}

/// Why the log of a stopped node was not changed.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error("the node has no {name}")]
    NoLog { name: &'static str },
    #[error("cannot open the {name}: {source}")]
    Open { name: &'static str, source: LogError },
    #[error("this node is not a consenter")]
    NotMember,
    /// The consensus type cannot use the end of the ledger.
    #[error(transparent)]
    Ledger(Cause),
    #[error(transparent)]
    Log(#[from] LogError),
}

/// `name` is the consensus type's term for the log in error messages.
pub(crate) fn open_log<'a>(wal: &'a StoppedWal, name: &'static str) -> Result<&'a EngineLog, RepairError> {
    let log = Option::as_ref(wal).ok_or(RepairError::NoLog { name })?;
    log.as_ref().map_err(|error| RepairError::Open {
        name,
        source: error.clone(),
    })
}

/// The end of a channel's ledger, with its members.
#[derive(Clone, Copy, Debug)]
pub struct LedgerEnd<'a> {
    pub channel: &'a ChannelId,
    pub newest: &'a Block,
    /// The latest non-empty consenter metadata in the ledger.
    pub metadata: &'a ConsenterMetadata,
    /// The members according to the latest config.
    pub members: &'a [Member],
    /// This node's entry in `members`, if any.
    pub own: Option<&'a Member>,
}

impl LedgerEnd<'_> {
    /// Number of the newest block.
    pub fn number(&self) -> BlockNumber {
        BlockNumber(self.newest.header.as_ref().map_or(0, |header| header.number))
    }
}

/// The result of checking a log against a ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogCheck {
    Good,
    /// The log matches the ledger, with a note for the operator.
    Note(String),
    /// The log is missing state on which other members may rely.
    Loss(String),
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::bft::ledger_only::StoppedBft;
    use crate::raft::ledger_only::StoppedRaft;

    #[test]
    fn repair_errors_mention_raft_only_for_raft_logs() {
        let end = LedgerEnd {
            channel: &ChannelId::parse("ch").unwrap(),
            newest: &Block::default(),
            metadata: &ConsenterMetadata::default(),
            members: &[],
            own: None,
        };
        let error = |log: &dyn StoppedLog| log.reset(&end).unwrap_err().to_string();
        let missing = StoppedWal::new(None);
        assert_eq!(error(&StoppedBft(Arc::clone(&missing))), "the node has no log");
        assert_eq!(error(&StoppedRaft(missing)), "the node has no raft log");

        let broken = StoppedWal::new(Some(Err(LogError::failed("wal", "denied"))));
        let (bft, raft) = (StoppedBft(Arc::clone(&broken)), StoppedRaft(broken));
        assert_eq!(error(&bft), "cannot open the log: wal: denied");
        assert_eq!(bft.accept_copy().unwrap_err().to_string(), error(&bft));
        assert_eq!(error(&raft), "cannot open the raft log: wal: denied");
    }
}
