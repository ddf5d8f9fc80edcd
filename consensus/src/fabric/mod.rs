//! Converts the consensus logs of Fabric's orderer to Ordain's, and back (`docs/spec/takeover.md`).
//!
//! ```text
//! LogFiles ── import_log ──> LogWrite          LogState ── export_log ──> Files
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `frames` | reads padded records, and distinguishes a torn write from corruption |
//! | `raft_files`, `bft_files` | the file formats |
//! | `raft`, `bft` | the conversions, and the states that they refuse |
//!
//! All functions are pure. A conversion keeps every term, vote, signature and acknowledged entry, or is refused.

use std::collections::BTreeMap;
use std::io::{self, Read};

use configtx::consensus_metadata::{BFT, ETCDRAFT};
use protos::BlockNumber;

use crate::bft::ledger_only::is_raft_log;
use crate::stopped::LedgerEnd;
use crate::wal::{LogState, LogWrite};

mod bft;
mod bft_files;
mod frames;
mod raft;
mod raft_files;
mod refusal;
#[cfg(test)]
mod tests;

pub use raft::complete_snapshot;
pub(crate) use raft::with_stored_block;
pub use refusal::Refusal;

/// The file name suffix of a log file, which belongs in `Consensus.WALDir`.
pub const LOG_SUFFIX: &str = ".wal";
/// The file name suffix of a snapshot, which belongs in `Consensus.SnapDir`.
pub const SNAPSHOT_SUFFIX: &str = ".snap";

/// The log files and snapshots of one channel.
pub trait LogFiles {
    /// Returns the file names in ascending order.
    fn names(&self) -> Vec<&str>;
    fn open(&self, name: &str) -> io::Result<Box<dyn Read + '_>>;
}

/// The contents of files, by name.
pub type Files = BTreeMap<String, Vec<u8>>;

impl LogFiles for Files {
    fn names(&self) -> Vec<&str> {
        self.keys().map(String::as_str).collect()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(
            self.get(name).ok_or(io::ErrorKind::NotFound)?.as_slice(),
        ))
    }
}

/// Converts Fabric's log of a channel with the consensus type `kind`. Returns the write that creates Ordain's log, or
/// `None` if the node needs only the blocks.
pub fn import_log(
    kind: &str,
    files: &dyn LogFiles,
    end: &LedgerEnd<'_>,
) -> Result<Option<LogWrite>, Refusal> {
    match kind {
        ETCDRAFT => raft::import(files, end),
        BFT => bft::import(files, end),
        _ => Ok(None),
    }
}

/// Converts Ordain's log of a channel with the consensus type `kind`. Returns the files that replace Fabric's, or
/// `None` if Fabric's files stay. `snapshot_bytes` is a Raft channel's `SnapshotIntervalSize`. Pass the files to
/// [`complete_snapshot`].
pub fn export_log(
    kind: &str,
    log: &LogState,
    end: &LedgerEnd<'_>,
    snapshot_bytes: usize,
) -> Result<Option<Files>, Refusal> {
    let id = log.identity.as_ref().map(|identity| identity.id);
    // The channel has not started on this node, and Fabric starts it from the genesis block.
    if id.is_none() && end.number() == BlockNumber::GENESIS {
        return Ok(None);
    }
    // During a certificate rotation, the config lists the member's ID with a key that the node does not have yet.
    let is_member = end.own.is_some() || end.members.iter().any(|member| Some(member.id) == id);
    match kind {
        ETCDRAFT | BFT if is_member => check_voter(log)?,
        ETCDRAFT if raft::is_needed_for_removal(log, end) => return Err(Refusal::UnfinishedChange),
        _ => return Ok(export_inactive_log(log, Some(end.number()))),
    }
    if kind == BFT {
        bft::export(log, end).map(Some)
    } else {
        raft::export(log, end, snapshot_bytes).map(Some)
    }
}

/// Performs the checks of [`export_log`] that need no log.
pub fn check_ledger_end(kind: &str, end: &LedgerEnd<'_>) -> Result<(), Refusal> {
    if kind == ETCDRAFT && end.own.is_some() {
        raft::check_consenter_ids(end)?;
    }
    Ok(())
}

/// Like [`export_log`], for a channel in which the node does not vote. Fabric resumes the log if the node returns to
/// the channel. `tip` is the ledger's newest block. A lost log yields no files.
pub fn export_inactive_log(log: &LogState, tip: Option<BlockNumber>) -> Option<Files> {
    Some(if log.identity.as_ref()?.lost.is_some() {
        Files::new()
    } else if is_raft_log(log) {
        raft::inactive_files(log, tip)
    } else {
        bft::inactive_files(log)
    })
}

/// Fabric has no state for a member that must not vote.
fn check_voter(log: &LogState) -> Result<(), Refusal> {
    let identity = log.identity.as_ref().ok_or(Refusal::NotVoting)?;
    match &identity.lost {
        Some(loss) => Err(Refusal::Lost(loss.to_string())),
        None if identity.votes_from != 0 || log.retired.is_some() => Err(Refusal::NotVoting),
        None => Ok(()),
    }
}

/// Parses a number in a file name.
fn parse_hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16)
}
