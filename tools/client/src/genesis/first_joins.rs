//! Records which consenters have joined with a genesis block, in a file beside that block.
//!
//! A recorded consenter that lacks the channel has lost it. Each line has the block's hash and the node's name, so the
//! record of a replaced block does not count.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use protos::SealedBlock;

const EXTENSION: &str = "joined";

/// The record of one genesis block.
#[derive(Debug)]
pub struct FirstJoins {
    path: PathBuf,
    hash: String,
}

impl FirstJoins {
    /// The name of a solo channel's node, which the config does not list. Other nodes are named by their consenter address.
    pub const SOLO_NODE: &str = "a solo node";

    /// Returns `None` if `block_file` is not a regular file.
    pub fn beside(block_file: &Path, genesis: &SealedBlock) -> Option<Self> {
        Some(Self {
            path: record_path(block_file)?,
            hash: hex::encode(genesis.hash()),
        })
    }

    /// Deletes the record of a channel that has no blocks to lose. A record that stays only causes a refusal.
    pub fn forget(block_file: &Path) {
        let _ = record_path(block_file).map(fs::remove_file);
    }

    /// Returns the names of the nodes that have joined.
    pub fn nodes(&self) -> Vec<String> {
        let text = input::file::read_to_string(&self.path).unwrap_or_default();
        let names = text
            .lines()
            .filter_map(|line| line.strip_prefix(&self.hash)?.strip_prefix(' '));
        names.map(str::to_owned).collect()
    }

    /// Only warns about a failure, because the node has already joined.
    pub fn add(&self, node: &str) {
        if !self.nodes().iter().any(|known| known == node) {
            self.append(node);
        }
    }

    /// Like [`add`](Self::add), for an entry whose position matters.
    pub fn append(&self, node: &str) {
        if self.nodes().last().is_some_and(|last| last == node) {
            return;
        }
        let file = OpenOptions::new().create(true).append(true).open(&self.path);
        let line = format!("{} {node}\n", self.hash);
        if let Err(error) =
            file.and_then(|mut file| file.write_all(line.as_bytes()).and_then(|()| file.sync_all()))
        {
            cli::output::warn(&[format!(
                "cannot record the join in {}, so a join after a lost disk could start a second chain: {error}",
                self.path.display()
            )]);
        }
    }
}

fn record_path(block_file: &Path) -> Option<PathBuf> {
    let file = block_file.canonicalize().ok().filter(|file| file.is_file())?;
    Some(file.with_added_extension(EXTENSION))
}
