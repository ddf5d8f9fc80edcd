//! A local index of a channel that maps transactions to blocks and summarizes each block.
//!
//! ```text
//! Deliver ──> BlockSummary::read ──> fill: batches ──> TransactionIndex ──> find, select
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `summary` | block summaries and envelope headers |
//! | `prefix` | abbreviated ids |
//! | `fill` | opening the index of a channel, and adding its blocks |
//!
//! The file is a cache, and is rebuilt from the blocks if lost. Several processes can use it concurrently, such as a
//! console and `ordain find`. The index starts at the node's first block and has no gaps.

#![warn(missing_docs)]

mod fill;
mod prefix;
mod summary;
#[cfg(test)]
mod tests;

use std::fs::{self, DirBuilder};
use std::io;
use std::io::ErrorKind::{QuotaExceeded, StorageFull};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use prost::Message as _;
use protos::TxId;
use protos::block::Hash;
use redb::{Builder, ConcurrencyMode, Database, ReadableDatabase as _, ReadableTable, TableDefinition};

pub use fill::{FillError, catch_up, default_folder, fill, first_served, open_for};
pub use prefix::{IdPrefix, IdPrefixError};
pub use summary::{BlockSummary, EnvelopeHead};

/// Only the user may read the index: access to blocks is subject to the policies of the channel.
const FOLDER_MODE: u32 = 0o700;
/// Size in bytes of the database page cache.
const CACHE_BYTES: usize = 24 << 20;

/// A transaction id or block hash.
type Id = [u8; 32];

/// Maps an id to a block number and a 1-based envelope index, or 0 for the block itself.
const LOCATIONS: TableDefinition<'_, &Id, (u64, u32)> = TableDefinition::new("places");
/// Maps each block number to its [`BlockSummary`].
const BLOCKS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("blocks");

/// The index of one channel.
#[derive(Debug)]
pub struct TransactionIndex {
    database: Database,
}

/// An error using the index.
#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    /// The file cannot be read or written.
    #[error("cannot open the index {}: {source}", path.display())]
    File {
        /// The file or its folder.
        path: PathBuf,
        /// The underlying database error.
        source: Box<redb::Error>,
    },
    /// Reading or writing failed after the file was opened.
    #[error("transaction index: {0}")]
    Database(Box<redb::Error>),
    /// A block does not link to the one before it in the index.
    #[error("block {number} does not contain the hash of the previous block")]
    BrokenLink {
        /// Number of the block.
        number: u64,
    },
    /// The index has a different block with this number.
    #[error("block {number} differs from the indexed block with that number")]
    Diverged {
        /// Number of the block.
        number: u64,
    },
    /// The file is corrupt.
    #[error("the transaction index is corrupt: delete its directory and try again")]
    Damaged,
}

macro_rules! from_database_errors {
    ($($error:ident),*) => {$(
        impl From<redb::$error> for IndexError {
            fn from(error: redb::$error) -> Self {
                Self::Database(Box::new(error.into()))
            }
        }
    )*};
}
from_database_errors!(StorageError, TableError, TransactionError, CommitError);

/// Position of a block or transaction in the channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location {
    /// Number of the block.
    pub block: u64,
    /// Index of the envelope, or `None` for the block itself.
    pub envelope: Option<u32>,
}

/// Result of a lookup by prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// No transaction id or block hash has the prefix.
    Missing,
    /// Exactly one id has the prefix.
    Unique(Location),
    /// Several ids have the prefix.
    Ambiguous,
}

/// A block to be added.
#[derive(Clone, Debug)]
pub struct IndexedBlock {
    /// Indexed fields.
    pub summary: BlockSummary,
    /// The block's transaction ids, each with its envelope index.
    pub ids: Vec<(u32, TxId)>,
}

/// Search criteria for blocks. A `None` field matches any block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// MSP id of a sender.
    pub organization: Option<String>,
    /// Type of an envelope, such as `transaction`.
    pub kind: Option<String>,
    /// Name of an invoked chaincode.
    pub chaincode: Option<String>,
}

impl Filter {
    /// Whether the filter matches every block.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn accepts(&self, block: &BlockSummary) -> bool {
        fn has<'a>(wanted: Option<&str>, names: impl IntoIterator<Item = &'a String>) -> bool {
            wanted.is_none_or(|wanted| names.into_iter().any(|name| name.eq_ignore_ascii_case(wanted)))
        }
        has(self.organization.as_deref(), &block.organizations)
            && has(self.chaincode.as_deref(), &block.chaincodes)
            && has(self.kind.as_deref(), block.types.keys())
    }
}

/// Matching blocks, newest first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Selection {
    /// The matching blocks.
    pub blocks: Vec<BlockSummary>,
    /// Number of blocks searched.
    pub searched: u64,
    /// The `before` argument for the next page, or `None` on the last page.
    pub next: Option<u64>,
}

fn location((block, envelope): (u64, u32)) -> Location {
    Location {
        block,
        envelope: envelope.checked_sub(1),
    }
}

impl TransactionIndex {
    /// Opens or creates the file at `path`. A corrupt file is replaced.
    pub fn open(path: &Path) -> Result<Self, IndexError> {
        let failed = |source: redb::Error| IndexError::File {
            path: path.to_owned(),
            source: Box::new(source),
        };
        match Self::try_open(path) {
            Ok(index) => Ok(index),
            Err(error @ (redb::Error::DatabaseAlreadyOpen | redb::Error::LockProtocolMismatch)) => {
                Err(failed(error))
            }
            // The file is intact, and other processes may be using it.
            Err(redb::Error::Io(error)) if matches!(error.kind(), StorageFull | QuotaExceeded) => {
                Err(failed(error.into()))
            }
            Err(_) => {
                remove(path).map_err(|error| failed(error.into()))?;
                Self::try_open(path).map_err(failed)
            }
        }
    }

    fn try_open(path: &Path) -> Result<Self, redb::Error> {
        if let Some(folder) = path.parent() {
            let mut builder = DirBuilder::new();
            builder.recursive(true).mode(FOLDER_MODE).create(folder)?;
        }
        let database = Builder::new()
            .set_cache_size(CACHE_BYTES)
            .set_concurrency_mode(ConcurrencyMode::MultiWriter)
            .create(path)?;
        let write = database.begin_write()?;
        write.open_table(LOCATIONS)?;
        write.open_table(BLOCKS)?;
        write.commit()?;
        Ok(Self { database })
    }

    /// Returns the half-open range of indexed block numbers, or `None` if the index is empty.
    pub fn range(&self) -> Result<Option<(u64, u64)>, IndexError> {
        let blocks = self.database.begin_read()?.open_table(BLOCKS)?;
        let first = blocks.first()?.map(|(number, _)| number.value());
        let newest = blocks.last()?.map(|(number, _)| number.value());
        Ok(first.zip(newest).map(|(first, newest)| (first, newest + 1)))
    }

    /// Adds consecutive blocks, up to the first one that does not fit the indexed chain. Skips blocks that are already indexed.
    pub fn append(&self, blocks: &[IndexedBlock]) -> Result<(), IndexError> {
        let write = self.database.begin_write()?;
        let mut outcome = Ok(());
        {
            let mut known = write.open_table(BLOCKS)?;
            let mut tip = newest(&known)?;
            let mut new_locations: Vec<(Id, (u64, u32))> = Vec::new();
            for IndexedBlock { summary, ids } in blocks {
                match is_new(&known, tip.as_ref(), summary) {
                    Ok(true) => {}
                    Ok(false) => continue,
                    Err(error) => {
                        outcome = Err(error);
                        break;
                    }
                }
                known.insert(summary.number, &summary.encode_to_vec()[..])?;
                new_locations
                    .extend(Hash::try_from(&summary.hash[..]).map(|hash| (hash, (summary.number, 0))));
                new_locations
                    .extend(ids.iter().map(|(index, tx_id)| {
                        (*tx_id.as_bytes(), (summary.number, index.saturating_add(1)))
                    }));
                tip = Some((summary.number, summary.hash.clone()));
            }
            // Insert in key order, because adjacent keys share a database page.
            new_locations.sort_unstable();
            let mut locations = write.open_table(LOCATIONS)?;
            for (id, location) in new_locations {
                // For duplicate transaction ids, the first occurrence wins.
                if locations.get(&id)?.is_none() {
                    locations.insert(&id, location)?;
                }
            }
        }
        write.commit()?;
        outcome
    }

    /// Removes everything.
    pub fn clear(&self) -> Result<(), IndexError> {
        let write = self.database.begin_write()?;
        write.delete_table(LOCATIONS)?;
        write.delete_table(BLOCKS)?;
        write.open_table(LOCATIONS)?;
        write.open_table(BLOCKS)?;
        write.commit()?;
        Ok(())
    }

    /// Finds a transaction by its id, or a block by its hash.
    pub fn find(&self, wanted: &[u8; 32]) -> Result<Option<Location>, IndexError> {
        let locations = self.database.begin_read()?.open_table(LOCATIONS)?;
        let found = locations.get(wanted)?;
        Ok(found.map(|stored| location(stored.value())))
    }

    /// Finds the transaction or block whose id starts with `prefix`, in the blocks below `height`.
    ///
    /// Pass the height that [`catch_up`] or [`fill`] reported: later blocks may belong to a chain that was replaced.
    pub fn find_prefix(&self, prefix: &IdPrefix, height: u64) -> Result<Lookup, IndexError> {
        let locations = self.database.begin_read()?.open_table(LOCATIONS)?;
        let keys = prefix.keys();
        let mut lookup = Lookup::Missing;
        for entry in locations.range(keys.start()..=keys.end())? {
            let found = location(entry?.1.value());
            if found.block >= height {
                continue;
            }
            if lookup != Lookup::Missing {
                return Ok(Lookup::Ambiguous);
            }
            lookup = Lookup::Unique(found);
        }
        Ok(lookup)
    }

    /// The header hash of an indexed block.
    fn hash(&self, number: u64) -> Result<Option<Vec<u8>>, IndexError> {
        hash_in(&self.database.begin_read()?.open_table(BLOCKS)?, number)
    }

    /// Returns the newest `count` blocks before `before` that match `filter`. Scans at most `searched_max` blocks.
    pub fn select(
        &self,
        before: u64,
        filter: &Filter,
        count: usize,
        searched_max: u64,
    ) -> Result<Selection, IndexError> {
        let blocks = self.database.begin_read()?.open_table(BLOCKS)?;
        let mut selection = Selection::default();
        for entry in blocks.range(..before)?.rev() {
            if selection.blocks.len() >= count || selection.searched >= searched_max {
                return Ok(selection);
            }
            let (number, block) = entry?;
            selection.searched += 1;
            selection.next = Some(number.value());
            let block = BlockSummary::decode(block.value()).unwrap_or_default();
            if filter.accepts(&block) {
                selection.blocks.push(block);
            }
        }
        selection.next = None;
        Ok(selection)
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Returns the number and hash of the newest block.
fn newest(blocks: &impl ReadableTable<u64, &'static [u8]>) -> Result<Option<(u64, Vec<u8>)>, IndexError> {
    let newest = blocks.last()?;
    Ok(newest.map(|(number, block)| {
        let block = BlockSummary::decode(block.value()).unwrap_or_default();
        (number.value(), block.hash)
    }))
}

fn hash_in(
    blocks: &impl ReadableTable<u64, &'static [u8]>,
    number: u64,
) -> Result<Option<Vec<u8>>, IndexError> {
    let block = blocks.get(number)?;
    Ok(block.map(|block| BlockSummary::decode(block.value()).unwrap_or_default().hash))
}

fn is_new(
    known: &impl ReadableTable<u64, &'static [u8]>,
    tip: Option<&(u64, Vec<u8>)>,
    block: &BlockSummary,
) -> Result<bool, IndexError> {
    let Some((newest, hash)) = tip else {
        return Ok(true);
    };
    if block.number <= *newest {
        return match hash_in(known, block.number)? {
            Some(hash) if hash != block.hash => Err(IndexError::Diverged { number: block.number }),
            _ => Ok(false),
        };
    }
    if block.number != newest + 1 || block.previous_hash != *hash {
        return Err(IndexError::BrokenLink { number: block.number });
    }
    Ok(true)
}
