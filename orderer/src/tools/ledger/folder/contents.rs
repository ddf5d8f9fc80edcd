//! The channels and pending operations in a data directory, which has the same structure for Fabric and Ordain.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cli::Failure;
use ledger::disk::RealDisk;
use ledger::{BlockReader, FabricBlocks};
use protos::ChannelId;

use super::entries;
use crate::tools::ledger::damaged;
use crate::tools::ledger::sequence::Sequence;

pub(crate) const CHAINS: &str = "chains";
pub(crate) const JOINS: &str = "pendingops/join";
pub(crate) const REMOVALS: &str = "pendingops/remove";
const JOIN_SUFFIX: &str = ".join";

/// The contents of a data directory. Channels whose removal has begun are omitted.
pub(crate) struct Contents {
    pub(crate) ledgers: BTreeSet<ChannelId>,
    pub(crate) joins: BTreeSet<ChannelId>,
}

impl Contents {
    pub(crate) fn read(location: &Path) -> Result<Self, Failure> {
        let removed = channels_in(&location.join(REMOVALS), ".remove")?;
        let mut ledgers = &channels_in(&location.join(CHAINS), "")? - &removed;
        ledgers.retain(|channel| chain_folder(location, channel).is_dir());
        let joins = &channels_in(&location.join(JOINS), JOIN_SUFFIX)? - &removed;
        Ok(Self { ledgers, joins })
    }
}

/// Returns the channels that have an entry with this suffix in `folder`.
pub(crate) fn channels_in(folder: &Path, suffix: &str) -> Result<BTreeSet<ChannelId>, Failure> {
    let parse = |name: &String| ChannelId::parse(name.strip_suffix(suffix)?).ok();
    Ok(entries(folder)?.iter().filter_map(parse).collect())
}

pub(crate) fn chain_folder(location: &Path, channel: &ChannelId) -> PathBuf {
    location.join(CHAINS).join(channel.as_str())
}

pub(crate) fn join_file(location: &Path, channel: &ChannelId) -> PathBuf {
    location.join(JOINS).join(format!("{channel}{JOIN_SUFFIX}"))
}

/// Returns the blocks in Fabric's `folder` that follow `sequence`, or `None` if they do not continue it.
pub(crate) fn blocks_after(folder: &Path, sequence: &Sequence) -> Result<Option<FabricBlocks>, Failure> {
    let folder = RealDisk::at(folder);
    match sequence.newest() {
        None => Ok(Some(FabricBlocks::open(folder)?)),
        Some(newest) => FabricBlocks::after(folder, newest).map_err(damaged),
    }
}

/// Prepares to continue `copy` from Fabric's `folder`. Returns `None` if the copy is unreadable, or is not a prefix of
/// Fabric's chain.
pub(crate) fn resume(folder: &Path, copy: &BlockReader) -> Result<Option<(Sequence, FabricBlocks)>, Failure> {
    let Ok(sequence) = Sequence::after(copy) else {
        return Ok(None);
    };
    Ok(blocks_after(folder, &sequence)?.map(|blocks| (sequence, blocks)))
}
