//! Checks a chain against the index, the raft log, and markers of joins and removals.
//!
//! Opening the index or the raft log modifies it, so the checks run on copies in a temporary folder.

use std::fs;
use std::path::{Path, PathBuf};

use cli::Failure;
use configtx::Bundle;
use configtx::join::check_join_block;
use consensus::stopped::{LedgerEnd, LogCheck};
use consensus::{ConsenterMetadata, Requirements, consenters};
use ledger::RecordLocation;
use ledger::factory::INDEX;
use ledger::index::{Index as _, SledIndex};
use prost::Message as _;
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, Height, SealedBlock};
use tempfile::TempDir;

use super::problem::{Problem, Report};
use crate::multichannel::consenters::StoppedLogs;
use crate::tools::ledger::folder::Folder;
use crate::tools::ledger::import::members::OwnKey;

pub(crate) const NEXT_INDEX: &str = "no data is lost: stop the node and delete the directory `index-v2`; the index will be rebuilt from the blocks \
     at the next startup. Then check the disk for other corruption";
const NEXT_RAFT_LOG: &str = "this member must not vote and runs as a follower: remove it from the channel's consenters and add it again; \
     a sole member starts a new log at startup (docs/operating/recover.md)";
const NEXT_BFT_LOG: &str = "start the node: it will vote again once the other consenters have ordered more blocks; if they have no quorum \
     without it, see docs/operating/recover.md#bft-members";
const NEXT_MARKER: &str =
    "delete the file, or replace it with a config block of the channel, before starting the node";

/// Suffix of unused files in a raft log.
const UNUSED_SUFFIX: &str = ".reserved";
const JOINS: &str = "pendingops/join";
const REMOVALS: &str = "pendingops/remove";

/// Returns the advice for data loss in the log of a channel with this config.
pub(crate) fn next_for_log(config: &Bundle) -> &'static str {
    if Requirements::for_config(config).listed_identities {
        NEXT_BFT_LOG
    } else {
        NEXT_RAFT_LOG
    }
}

/// Copies of the index and the raft log, and this node's identity.
pub(crate) struct Witnesses {
    index: Option<SledIndex>,
    logs: StoppedLogs,
    /// This node's keys, or `None` if the settings or the TLS certificate are unavailable.
    own: Option<OwnKey>,
    /// Declared last, so that the copies are deleted after they are closed.
    copies: Option<TempDir>,
}

impl Witnesses {
    /// Copies the index and the raft log, unless a node is running on the folder.
    pub(crate) fn gather(folder: &Folder, report: &mut Report) -> Result<Self, Failure> {
        let mut gathered = Self {
            index: None,
            logs: StoppedLogs::default(),
            own: None,
            copies: None,
        };
        if report.in_use {
            return Ok(gathered);
        }
        let copies = tempfile::tempdir().map_err(|error| {
            Failure::new(format!("cannot create a temporary directory: {error}")).hint("set TMPDIR")
        })?;
        gathered.index = open_index(&folder.location, copies.path(), report)?;
        match &folder.config {
            None => report
                .notes
                .push("raft logs were not checked: the check requires the node's orderer.yaml".to_owned()),
            Some(config) => {
                gathered.logs = StoppedLogs::open_copies(config, copies.path(), copy)?;
                gathered.own = OwnKey::read(&config.general).ok();
            }
        }
        gathered.copies = Some(copies);
        Ok(gathered)
    }

    /// Height up to which the index has durable blocks.
    pub(crate) fn indexed(&self, channel: &ChannelId) -> Height {
        let height = self.index.as_ref().map(|index| index.height(channel));
        height.and_then(Result::ok).unwrap_or(Height::EMPTY)
    }

    /// Returns true if the index records a different position for the block.
    pub(crate) fn is_indexed_elsewhere(
        &self,
        channel: &ChannelId,
        number: BlockNumber,
        location: &RecordLocation,
    ) -> bool {
        let known = self.index.as_ref().map(|index| index.nearest(channel, number));
        known.is_some_and(|known| match known {
            Ok(known) => known.is_some_and(|(nearest, known)| nearest == number && known != *location),
            Err(_) => true,
        })
    }

    /// Compares the Raft log against a gap-free chain.
    pub(crate) fn check_log(
        &self,
        channel: &ChannelId,
        newest: &SealedBlock,
        bundle: &Bundle,
        metadata: &ConsenterMetadata,
    ) -> LogCheck {
        let members = consenters(None).members(bundle, metadata).ok().flatten();
        let log = self.logs.for_type(&bundle.orderer().consensus_type.kind);
        let (Some(members), Some(log), Ok(newest)) = (members, log, newest.decode()) else {
            return LogCheck::Good; // an undecodable block is reported with the other block problems
        };
        log.check(&LedgerEnd {
            channel,
            newest: &newest,
            metadata,
            members: &members,
            own: self.own.as_ref().and_then(|own| own.find_in(&members)),
        })
    }
}

fn open_index(location: &Path, copies: &Path, report: &mut Report) -> Result<Option<SledIndex>, Failure> {
    let (from, to) = (location.join(INDEX), copies.join(INDEX));
    if !from.is_dir() {
        report
            .notes
            .push("there is no index; it will be built from the blocks at the next startup".to_owned());
        return Ok(None);
    }
    copy(&from, &to)?;
    match SledIndex::open(&to) {
        Ok(index) => Ok(Some(index)),
        Err(error) => {
            report
                .problems
                .push(Problem::new("index", error, NEXT_INDEX).at(from, None));
            Ok(None)
        }
    }
}

/// Copies a folder and its subfolders.
fn copy(from: &Path, to: &Path) -> Result<(), Failure> {
    try_copy(from, to).map_err(|error| {
        Failure::new(format!(
            "cannot copy {} to {}: {error}",
            from.display(),
            to.display()
        ))
        .hint("set TMPDIR to a directory on a disk with enough space")
    })
}

fn try_copy(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            try_copy(&entry.path(), &target)?;
        } else if !entry.file_name().to_string_lossy().ends_with(UNUSED_SUFFIX) {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Reports pending joins and removals, and foreign files.
pub(crate) fn markers(folder: &Folder, report: &mut Report) -> Result<(), Failure> {
    for name in folder.entries(REMOVALS)? {
        let channel = name.strip_suffix(".remove").unwrap_or(&name);
        report.notes.push(format!(
            "the removal of channel {channel} is incomplete and will be finished at the next startup"
        ));
    }
    for name in folder.entries(JOINS)? {
        check_join_file(folder.location.join(JOINS).join(&name), &name, report);
    }
    let (unfinished, foreign) = folder.non_channel_entries()?;
    for name in unfinished {
        report.notes.push(format!(
            "chains/{name} is an incomplete import: import the channel again, or delete the directory"
        ));
    }
    for name in foreign {
        report
            .notes
            .push(format!("skipped chains/{name}: not a valid channel name"));
    }
    Ok(())
}

fn check_join_file(path: PathBuf, name: &str, report: &mut Report) {
    let Some(channel) = name.strip_suffix(".join") else {
        let note = format!(
            "{} is incomplete and will be deleted at the next startup",
            path.display()
        );
        return report.notes.push(note);
    };
    let block = input::file::read(&path).map_err(|error| error.to_string());
    let block = block.and_then(|bytes| {
        Block::decode(&*bytes).map_err(|error| format!("cannot decode the block: {error}"))
    });
    let joined = block.and_then(|block| check_join_block(&block).map_err(|error| error.to_string()));
    let what = match joined {
        Err(error) => format!("the channel cannot be joined with this file: {error}"),
        Ok(bundle) if bundle.channel_id().as_str() != channel => {
            format!("the file's block belongs to channel {}", bundle.channel_id())
        }
        Ok(_) => {
            return report.notes.push(format!(
                "a join of channel {channel} is pending and will resume at the next startup"
            ));
        }
    };
    report
        .problems
        .push(Problem::new("marker", what, NEXT_MARKER).at(path, None));
}
