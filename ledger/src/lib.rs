//! An append-only block store on an abstract disk.
//!
//! ```text
//!            append, sync                      on_height
//! writer ---> BlockStore ---> segment files      ^
//!                  |  durable height, newest     |
//!                  v  blocks, locations          |
//!               shared <-------------------- BlockReader ---> cursor steps ---> deliver streams
//!                  |
//!                  v  locations in batches
//!                index (sled; a rebuildable cache)
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`disk`] | the disk interface ([`disk::Directory`], [`disk::File`]) with real and simulated implementations |
//! | [`segment`] | rolling files of checksummed records; recovery after a crash |
//! | [`store`] | [`BlockStore`]: a channel's single writer, which also replaces unreadable blocks and prunes old blocks |
//! | [`reader`] | [`BlockReader`]: reads from any thread |
//! | [`archive`] | external copies of closed segments, from which pruned blocks are read |
//! | [`index`] | number -> location |
//! | [`cursor`] | splits a Deliver request into steps |
//! | [`notify`] | notifications of height changes and unreadable blocks |
//! | [`factory`] | [`LedgerFactory`]: the data folder, with all channels |
//! | [`inspect`] | reads a channel's whole folder, continuing past corruption |
//! | [`foreign`] | detects Fabric's data folders |
//! | [`mod@fabric`] | reads and extends Fabric's block files |
//! | `suite` | with the feature `testing`: conformance tests for disk implementations |
//!
//! Invariants, which also hold across crashes:
//!
//! - Blocks below the height that [`BlockStore::sync`] returned survive any crash. Readers see no other blocks.
//! - The stored blocks form a chain without gaps: numbers are consecutive, and each block has the hash of its
//!   predecessor. A pruned chain begins at [`BlockReader::first`], and has individual blocks before that.
//! - A durable block that is corrupted on disk causes an error with its location, and is never silently truncated.
//!   Later blocks remain readable, and the block can be replaced with a copy.
//! - An error in one channel does not affect the others.
//!
//! The crate uses no clocks, threads, async runtimes or signatures, and reads only a block's header and last config
//! index.

// Modules with submodules use NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod archive;
pub mod cursor;
pub mod disk;
pub mod fabric;
pub mod factory;
pub mod foreign;
pub mod index;
pub mod inspect;
pub mod notify;
pub mod reader;
pub mod segment;
pub mod store;
#[cfg(feature = "testing")]
pub mod suite;

mod cache;
mod kept;
mod locator;
mod spare;

pub use cursor::{Cursor, SeekStatus, Step};
pub use fabric::{FabricAppender, FabricBlocks, FabricError, FabricPosition, FabricTip};
pub use factory::{
    ChainImport, FactoryError, HookError, ImportError, IndexState, LedgerFactory, LedgerOptions, OpenError,
    RemovalHook, RemoveError,
};
pub use inspect::{DamagedPart, InspectedRecord, Inspection};
pub use notify::{CorruptionWatcher, HeightWatcher, UnreadableBlock};
pub use reader::{BlockReader, Blocks, ReadError, Segment};
pub use segment::record::RecordFault;
pub use segment::recover::{CorruptRecord, TornTail};
pub use segment::{FolderFault, RecordLocation};
pub use store::{
    AppendError, BlockStore, Gap, PruneError, Recovery, RepairError, SegmentRepair, StoreError, SyncError,
    WriteError,
};
