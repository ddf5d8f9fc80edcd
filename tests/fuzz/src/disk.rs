//! A small ledger on a simulated disk.

use std::sync::Arc;

use bytes::Bytes;
use ledger::disk::{Directory, EntryKind, SimDisk};
use ledger::index::MemoryIndex;
use ledger::{BlockStore, LedgerFactory, LedgerOptions};
use protos::block::{self, Hash};
use protos::{BlockNumber, ChannelId, SealedBlock};

pub const HEIGHT: u64 = 10;
/// Enough for three blocks.
const SEGMENT_BYTES: u64 = 450;

pub fn channel() -> ChannelId {
    ChannelId::parse("channel").unwrap()
}

/// The directory of the channel's ledger.
pub fn folder(disk: &SimDisk) -> Arc<dyn Directory> {
    let chains = disk.root().folder("chains").unwrap();
    chains.folder(channel().as_str()).unwrap()
}

/// Opens the ledger the way a node does when it starts without an index.
pub fn factory(disk: &SimDisk) -> LedgerFactory {
    let options = LedgerOptions {
        segment_bytes_max: SEGMENT_BYTES,
        cache_bytes_max: 0,
        ..LedgerOptions::at("unused")
    };
    LedgerFactory::open_on(&disk.root(), Arc::new(MemoryIndex::default()), options).unwrap()
}

pub fn block(number: BlockNumber, previous: &Hash) -> SealedBlock {
    let mut block = block::next(number, previous, vec![Bytes::from_static(b"entry")]);
    let value = block::orderer_metadata_value(BlockNumber::GENESIS, Bytes::new());
    block::set_signatures(&mut block, BlockNumber::GENESIS, value, Vec::new());
    SealedBlock::seal(&block).unwrap()
}

/// Creates the channel with [`HEIGHT`] blocks.
pub fn fill(factory: &LedgerFactory) -> BlockStore {
    let (mut store, mut previous) = (factory.open_channel(&channel()).unwrap(), Hash::default());
    for number in 0..HEIGHT {
        let block = block(BlockNumber(number), &previous);
        store.append(&block).unwrap();
        store.sync().unwrap();
        previous = *block.hash();
    }
    store
}

/// Creates or replaces a file. Ignores names that no file system allows.
pub fn write(folder: &dyn Directory, name: &str, content: &[u8]) {
    if !matches!(name, "" | "." | "..") && !name.contains(['/', '\0']) {
        let _ = folder.remove_file(name);
        folder.create(name).unwrap().write_at(0, &[content]).unwrap();
    }
}

/// Returns the name and content of each file.
pub fn read_all(folder: &dyn Directory) -> Vec<(String, Bytes)> {
    let read = |name: String| {
        let file = folder.open(&name).unwrap();
        let mut content = vec![0; file.len().unwrap() as usize];
        file.read_at(0, &mut content).unwrap();
        (name, content.into())
    };
    let entries = folder.list().unwrap().into_iter();
    let files = entries.filter(|entry| entry.kind == EntryKind::File);
    files.map(|entry| read(entry.name)).collect()
}
