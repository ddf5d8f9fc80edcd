//! Imports a chain by writing it to a temporary folder, which then atomically becomes the channel's folder.
//!
//! ```text
//! chains/.import-<channel>/   staging directory; after a crash, the next import of the channel resumes or deletes it
//!          └── rename ──> chains/<channel>/
//! ```
//!
//! Channel names never begin with a dot, so startup ignores unfinished imports.

use std::io;
use std::sync::Arc;

use protos::{BlockNumber, ChannelId, Height, SealedBlock};

use super::removal::{marked_channel, remove_folder};
use super::{Channel, LedgerFactory};
use crate::archive::Record;
use crate::disk::Directory;
use crate::index::forget_removed;
use crate::store::{AppendError, BlockStore, StoreError, WriteError};
use crate::{kept, segment};

/// The folder name prefix of an unfinished import.
pub const UNFINISHED_PREFIX: &str = ".import-";

/// An error from importing a chain.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The channel already has blocks.
    #[error("channel {channel} already exists")]
    Exists { channel: ChannelId },
    /// A removal of the channel has begun.
    #[error("channel {channel} is being removed; restart the node to complete the removal")]
    RemovalPending { channel: ChannelId },
    #[error("importing channel {channel}: {source}")]
    Disk { channel: ChannelId, source: io::Error },
    /// The folder of the new chain cannot be used.
    #[error("importing channel {channel}: {source}")]
    Store { channel: ChannelId, source: StoreError },
    #[error("importing channel {channel}: {source}")]
    Append { channel: ChannelId, source: AppendError },
    /// The blocks cannot be made durable.
    #[error("importing channel {channel}: {source}")]
    Write { channel: ChannelId, source: WriteError },
}

/// An unfinished import. Deleted if it is dropped before [`finish`](Self::finish), unless it is resumable.
#[derive(Debug)]
pub struct ChainImport<'a> {
    factory: &'a LedgerFactory,
    channel: ChannelId,
    store: Option<BlockStore>,
    is_resumable: bool,
}

impl LedgerFactory {
    /// Begins to import a channel that does not exist here. Deletes an earlier unfinished import of it.
    pub fn begin_import(&self, channel: &ChannelId) -> Result<ChainImport<'_>, ImportError> {
        self.begin_import_after(channel, &[], false)
    }

    /// Like [`begin_import`](Self::begin_import), but keeps the synced blocks of an earlier unfinished import, and
    /// leaves its own for the next one.
    pub fn resume_import(&self, channel: &ChannelId) -> Result<ChainImport<'_>, ImportError> {
        self.begin_import_after(channel, &[], true)
    }

    /// Creates a new channel in a pruned state. The channel contains the individual blocks `kept`, followed directly by
    /// the blocks `newest`. After a crash, the channel has either all of these blocks or none.
    ///
    /// The blocks must be verified and in ascending order, and `kept` must include those that [`BlockStore::prune`]
    /// keeps.
    pub fn create_pruned(
        &self,
        channel: &ChannelId,
        kept: &[SealedBlock],
        newest: &[SealedBlock],
    ) -> Result<Height, ImportError> {
        let mut incoming = self.begin_import_after(channel, kept, false)?;
        if let Some(store) = incoming.store() {
            for block in newest {
                store.append(block).map_err(|source| ImportError::Append {
                    channel: channel.clone(),
                    source,
                })?;
            }
        }
        incoming.finish()
    }

    fn begin_import_after(
        &self,
        channel: &ChannelId,
        kept: &[SealedBlock],
        is_resumable: bool,
    ) -> Result<ChainImport<'_>, ImportError> {
        let mut incoming = ChainImport {
            factory: self,
            channel: channel.clone(),
            store: None,
            is_resumable,
        };
        incoming.refuse_existing()?;
        let cleared = if is_resumable { Ok(()) } else { incoming.clear() };
        let folder = cleared.and_then(|()| {
            let folder = self.chains.folder(&incoming.name())?;
            self.chains.sync_dir()?;
            write_pruned(&*folder, kept)?;
            Ok(folder)
        });
        let folder = folder.map_err(|source| incoming.disk(source))?;
        let opened = BlockStore::open(channel, folder, Arc::clone(&self.index), self.options.limits());
        incoming.store = Some(opened.map_err(|source| ImportError::Store {
            channel: channel.clone(),
            source,
        })?);
        Ok(incoming)
    }
}

fn write_pruned(folder: &dyn Directory, blocks: &[SealedBlock]) -> io::Result<()> {
    let Some(tip) = blocks.last() else {
        return Ok(());
    };
    for block in blocks {
        kept::write(folder, block)?;
    }
    let first = tip.number().next();
    Record::unarchived_before(first).write(folder)?;
    folder.create(&segment::file_name(first))?;
    kept::mark(folder, BlockNumber::GENESIS, first)
}

impl ChainImport<'_> {
    /// The store to append blocks to. `None` only after [`finish`](Self::finish) has failed.
    pub fn store(&mut self) -> Option<&mut BlockStore> {
        self.store.as_mut()
    }

    /// Syncs the import and installs it as the channel's chain. The operation is atomic across crashes.
    pub fn finish(mut self) -> Result<Height, ImportError> {
        let Some(mut store) = self.store.take() else {
            return Err(self.disk(io::ErrorKind::NotFound.into()));
        };
        let height = store.sync().map_err(|source| ImportError::Write {
            channel: self.channel.clone(),
            source,
        })?;
        // Flushes the last locations to the index.
        drop(store);
        let chains = &self.factory.chains;
        let moved = self.remove_empty_folder().and_then(|()| {
            chains.rename(&self.name(), self.channel.as_str())?;
            chains.sync_dir()
        });
        moved.map_err(|source| self.disk(source))?;
        let mut channels = self.factory.lock_channels();
        channels.insert(self.channel.clone(), Channel::Present);
        Ok(height)
    }

    /// An empty folder with the channel's name is not a conflict.
    fn refuse_existing(&self) -> Result<(), ImportError> {
        let channel = self.channel.clone();
        let markers = self.factory.markers.list().map_err(|source| self.disk(source))?;
        let is_marked = |name: &str| marked_channel(name).is_some_and(|marked| marked == channel);
        if markers.iter().any(|entry| is_marked(&entry.name)) {
            return Err(ImportError::RemovalPending { channel });
        }
        match self.is_empty() {
            Ok(true) => Ok(()),
            Ok(false) => Err(ImportError::Exists { channel }),
            Err(source) => Err(self.disk(source)),
        }
    }

    fn is_empty(&self) -> io::Result<bool> {
        let chains = &self.factory.chains;
        if !chains.contains(self.channel.as_str())? {
            return Ok(true);
        }
        Ok(chains.folder(self.channel.as_str())?.list()?.is_empty())
    }

    fn remove_empty_folder(&self) -> io::Result<()> {
        let chains = &self.factory.chains;
        if chains.contains(self.channel.as_str())? {
            chains.remove_folder(self.channel.as_str())?;
        }
        Ok(())
    }

    fn name(&self) -> String {
        format!("{UNFINISHED_PREFIX}{}", self.channel)
    }

    /// Deletes the unfinished chain, and its entries in the index.
    fn clear(&self) -> io::Result<()> {
        let forgotten = forget_removed(&*self.factory.index, &self.channel);
        remove_folder(&self.factory.chains, &self.name()).and(forgotten)
    }

    fn disk(&self, source: io::Error) -> ImportError {
        ImportError::Disk {
            channel: self.channel.clone(),
            source,
        }
    }
}

impl Drop for ChainImport<'_> {
    fn drop(&mut self) {
        if self.store.take().is_some() && !self.is_resumable {
            // The next import deletes any leftovers.
            let _ = self.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::disk::SimDisk;
    use crate::factory::LedgerOptions;
    use crate::index::MemoryIndex;
    use crate::store::tests::chain;

    fn channel() -> ChannelId {
        ChannelId::parse("one").unwrap()
    }

    fn factory(disk: &SimDisk, index: &Arc<MemoryIndex>) -> LedgerFactory {
        let options = LedgerOptions {
            segment_bytes_max: 600,
            ..LedgerOptions::at("")
        };
        LedgerFactory::open_on(&disk.root(), Arc::clone(index) as _, options).unwrap()
    }

    fn import(factory: &LedgerFactory, count: u64) -> Result<Height, ImportError> {
        let mut incoming = factory.begin_import(&channel())?;
        for block in chain(count) {
            incoming.store().unwrap().append(&block).unwrap();
        }
        incoming.finish()
    }

    #[test]
    fn imported_chain_is_opened_and_indexed() {
        let (disk, index) = (SimDisk::new(1), Arc::default());
        {
            let factory = factory(&disk, &index);
            assert_eq!(import(&factory, 20).unwrap(), Height(20));
            assert_eq!(factory.channels(), [channel()]);
        }
        let factory = factory(&disk, &index);
        let store = factory.open_channel(&channel()).unwrap();
        assert_eq!((store.height(), store.recovery().reindexed), (Height(20), 0));
        let read: Vec<_> = store.reader().iter(BlockNumber(0)).map(Result::unwrap).collect();
        assert_eq!(read, chain(20));
    }

    #[test]
    fn import_requires_absent_or_empty_channel() {
        let (disk, index) = (SimDisk::new(1), Arc::default());
        let factory = factory(&disk, &index);
        factory.chains.folder("one").unwrap();
        import(&factory, 3).unwrap();
        assert!(matches!(import(&factory, 3), Err(ImportError::Exists { .. })));
        factory.markers.create("one.remove").unwrap();
        assert!(matches!(
            import(&factory, 3),
            Err(ImportError::RemovalPending { .. })
        ));
    }

    #[test]
    fn unfinished_import_leaves_nothing() {
        let (disk, index) = (SimDisk::new(1), Arc::default());
        let factory = factory(&disk, &index);
        let mut incoming = factory.begin_import(&channel()).unwrap();
        incoming.store().unwrap().append(&chain(1)[0]).unwrap();
        drop(incoming);
        assert!(factory.chains.list().unwrap().is_empty());
        assert!(factory.channels().is_empty());
    }

    #[test]
    fn import_is_atomic_and_retryable_after_crash() {
        let (mut whole, mut nothing) = (0, 0);
        for seed in 0..300 {
            let (disk, index) = (SimDisk::new(seed), Arc::default());
            drop(factory(&disk, &index));
            disk.stop_after(1 + seed % 60);
            let finished = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                import(&factory(&disk, &index), 20)
            }));
            let finished = finished.is_ok_and(|imported| imported.is_ok());
            disk.crash();
            let factory = factory(&disk, &index);
            if factory.channels().is_empty() {
                assert!(!finished, "seed {seed}: finished and lost");
                assert_eq!(import(&factory, 20).unwrap(), Height(20));
                nothing += 1;
            } else {
                whole += 1;
            }
            let store = factory.open_channel(&channel()).unwrap();
            assert_eq!(store.height(), Height(20), "seed {seed}");
        }
        assert!(whole > 10 && nothing > 10, "{whole} whole, {nothing} nothing");
    }
}
