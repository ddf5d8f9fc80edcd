//! Append-only block store over a disk seam.
//!
//! ```text
//!            append, sync                      on_height
//! writer ---> BlockStore ---> segment files      ^
//!                  |  durable height, newest     |
//!                  v  blocks, locations          |
//!               shared <-------------------- BlockReader ---> cursor steps ---> deliver streams
//!                  |
//!                  v  locations in batches
//!                index (sled; only ever saves time)
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`disk`] | the seam to the disk: [`disk::Directory`], [`disk::File`]; the real and the simulated one |
//! | [`segment`] | rolling files of checksummed records; recovery after a crash |
//! | [`store`] | [`BlockStore`]: the one writer of a channel; replaces blocks that cannot be read; prunes the oldest ones |
//! | [`reader`] | [`BlockReader`]: reads from any thread |
//! | [`archive`] | copies of closed segments elsewhere, from which pruned blocks are read |
//! | [`index`] | number -> location |
//! | [`cursor`] | a deliver request as steps |
//! | [`notify`] | watchers of the height, and of blocks that cannot be read |
//! | [`factory`] | [`LedgerFactory`]: the data folder, with all channels |
//! | [`inspect`] | reads a channel's folder to its end, whatever is damaged in it |
//! | [`foreign`] | tells data folders of the reference implementation |
//! | [`mod@reference`] | reads the block files of the reference implementation, for import |
//! | [`suite`] | the tests any disk must pass |
//!
//! What holds at any time, crash or not:
//!
//! - What [`BlockStore::sync`] has answered is there after any crash, and is what readers see at most.
//! - What is there is a chain without a gap: numbers follow each other and each block names the hash before it. A pruned one
//!   begins with [`BlockReader::first`], and has single blocks before that.
//! - A durable block that was changed on disk is an error with its place, and never silently cut off. Others behind it can
//!   be read, and a copy can be put in its place.
//! - One channel's error is that channel's alone.
//!
//! Not here: clocks, threads, async runtimes, signatures, and what is in a block beyond its header and the number of its config.

// A module with parts is NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod archive;
pub mod cursor;
pub mod disk;
pub mod factory;
pub mod foreign;
pub mod index;
pub mod inspect;
pub mod notify;
pub mod reader;
pub mod reference;
pub mod segment;
pub mod store;
pub mod suite;

mod cache;
mod kept;
mod locator;
mod spare;

pub use cursor::{Cursor, SeekStatus, Step};
pub use factory::{
    ChainImport, FactoryError, HookError, ImportError, IndexState, LedgerFactory, LedgerOptions, OpenError,
    RemovalHook, RemoveError,
};
pub use inspect::{DamagedPart, InspectedRecord, Inspection};
pub use notify::{DamageWatcher, HeightWatcher, UnreadableBlock};
pub use reader::{BlockReader, Blocks, ReadError, Segment};
pub use reference::{ReferenceBlocks, ReferenceError};
pub use segment::record::RecordFault;
pub use segment::recover::{Damage, TornTail};
pub use segment::{FolderFault, RecordLocation};
pub use store::{
    AppendError, BlockStore, Gap, PruneError, Recovery, RepairError, SegmentRepair, StoreError, SyncError,
    WriteError,
};
