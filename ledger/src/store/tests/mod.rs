mod embedded_records;

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::*;
use crate::disk::{Fault, SimDisk};
use crate::index::MemoryIndex;

const LIMITS: StoreLimits = StoreLimits {
    segment_bytes_max: 600,
    cache_bytes_max: 300,
};

/// Builds block `number` with `previous` as its previous hash.
fn block(number: u64, previous: &Hash) -> SealedBlock {
    let entry = Bytes::from(vec![7; 20 + usize::try_from(number % 5).unwrap() * 40]);
    SealedBlock::seal(&protos::block::next(BlockNumber(number), previous, vec![entry])).unwrap()
}

pub(crate) fn chain(count: u64) -> Vec<SealedBlock> {
    let mut previous = [0; 32];
    (0..count)
        .map(|number| {
            let block = block(number, &previous);
            previous = *block.hash();
            block
        })
        .collect()
}

fn channel() -> ChannelId {
    ChannelId::parse("one").unwrap()
}

fn try_open(disk: &SimDisk, index: &Arc<MemoryIndex>) -> Result<BlockStore, StoreError> {
    let root = disk.root();
    let folder = root.folder("one").unwrap();
    root.sync_dir().unwrap();
    BlockStore::open(&channel(), folder, Arc::clone(index) as Arc<dyn Index>, LIMITS)
}

fn open(disk: &SimDisk) -> BlockStore {
    try_open(disk, &Arc::default()).unwrap()
}

fn append_all(store: &mut BlockStore, blocks: &[SealedBlock]) {
    for block in blocks {
        store.append(block).unwrap();
    }
}

fn read_all(store: &BlockStore) -> Vec<SealedBlock> {
    store
        .reader()
        .iter(BlockNumber(0))
        .collect::<Result<_, _>>()
        .unwrap()
}

#[test]
fn a_block_is_seen_only_after_its_sync() {
    let disk = SimDisk::new(1);
    let mut store = open(&disk);
    let reader = store.reader();
    append_all(&mut store, &chain(3));
    assert_eq!(reader.height(), Height(0));
    assert_eq!(reader.get(BlockNumber(0)).unwrap(), None);
    assert_eq!(store.sync().unwrap(), Height(3));
    assert_eq!(reader.height(), Height(3));
    assert_eq!(read_all(&store), chain(3));
    assert_eq!(reader.tip().unwrap().unwrap(), chain(3)[2]);
    assert_eq!(reader.get(BlockNumber(3)).unwrap(), None);
}

#[test]
fn iterator_reads_blocks_of_mixed_sizes_up_to_the_durable_height() {
    let limits = StoreLimits {
        segment_bytes_max: 400_000,
        cache_bytes_max: 0,
    };
    let folder = SimDisk::new(1).root().folder("one").unwrap();
    let mut store = BlockStore::open(&channel(), folder, Arc::<MemoryIndex>::default(), limits).unwrap();
    let sizes = [[3000; 60].as_slice(), &[200_000, 10, 20_000, 10, 10]]
        .concat()
        .repeat(3);
    let (mut blocks, mut previous) = (Vec::new(), [0; 32]);
    for (number, size) in (0..).zip(sizes) {
        let block = protos::block::next(BlockNumber(number), &previous, vec![vec![7; size].into()]);
        let block = SealedBlock::seal(&block).unwrap();
        previous = *block.hash();
        blocks.push(block);
    }
    let (durable, unsynced) = blocks.split_at(150);
    append_all(&mut store, durable);
    store.sync().unwrap();
    append_all(&mut store, &unsynced[..2]);
    assert!(read_all(&store) == durable);
    append_all(&mut store, &unsynced[2..]);
    store.sync().unwrap();
    assert!(read_all(&store) == blocks);
}

#[test]
fn newest_blocks_are_served_from_memory() {
    let mut store = open(&SimDisk::new(1));
    let reader = store.reader();
    let blocks = chain(20);
    append_all(&mut store, &blocks);
    assert_eq!(reader.recent(BlockNumber(0)), None, "not durable yet");
    store.sync().unwrap();
    assert_eq!(reader.recent(BlockNumber(19)).as_ref(), blocks.last());
    assert_eq!(reader.recent(BlockNumber(20)), None);
    assert_eq!(reader.recent(BlockNumber(0)), None, "only the disk has it");
}

#[test]
fn watchers_receive_each_new_height_once() {
    let mut store = open(&SimDisk::new(1));
    let received = Arc::new(AtomicU64::new(0));
    let sum = Arc::clone(&received);
    store.reader().on_height(Box::new(move |height| {
        sum.fetch_add(height.0 * 100 + 1, Ordering::Relaxed);
    }));
    append_all(&mut store, &chain(2));
    store.sync().unwrap();
    store.sync().unwrap();
    assert_eq!(received.load(Ordering::Relaxed), 201);
}

#[test]
fn only_the_next_linked_block_is_accepted() {
    let mut store = open(&SimDisk::new(1));
    let blocks = chain(3);
    store.append(&blocks[0]).unwrap();
    let gap = store.append(&blocks[2]).unwrap_err();
    assert!(matches!(
        gap,
        AppendError::NotNext {
            expected: BlockNumber(1),
            got: BlockNumber(2)
        }
    ));
    let fork = store.append(&block(1, &[9; 32])).unwrap_err();
    assert!(matches!(
        fork,
        AppendError::BrokenLink {
            number: BlockNumber(1)
        }
    ));
    store.append(&blocks[1]).unwrap();
    store.sync().unwrap();
    assert!(store.append(&block(2, &[9; 32])).is_err());
    store.append(&blocks[2]).unwrap();
}

#[test]
fn reopened_store_resumes_with_or_without_index() {
    let disk = SimDisk::new(1);
    let blocks = chain(40);
    let kept = Arc::new(MemoryIndex::default());
    for (done, index) in [(0, Arc::clone(&kept)), (20, kept), (30, Arc::default())] {
        let mut store = try_open(&disk, &index).unwrap();
        assert_eq!(store.height(), Height(done));
        let reread = if done == 30 { 30 } else { 0 };
        assert_eq!(store.recovery().reindexed, reread);
        let until = if done == 0 { 20 } else { done + 10 };
        append_all(
            &mut store,
            &blocks[usize::try_from(done).unwrap()..usize::try_from(until).unwrap()],
        );
        store.sync().unwrap();
        assert_eq!(read_all(&store), blocks[..usize::try_from(until).unwrap()]);
    }
}

#[test]
fn a_failed_write_poisons_writing_but_not_reading() {
    for fault in [Fault::Write, Fault::Sync] {
        let disk = SimDisk::new(1);
        let mut store = open(&disk);
        let blocks = chain(4);
        append_all(&mut store, &blocks[..2]);
        store.sync().unwrap();
        disk.inject(fault);
        let failed = store.append(&blocks[2]).is_err() || store.sync().is_err();
        assert!(failed, "{fault:?}");
        assert!(matches!(store.sync(), Err(WriteError::Poisoned { .. })));
        assert!(matches!(
            store.append(&blocks[2]),
            Err(AppendError::Write(WriteError::Poisoned { .. }))
        ));
        assert_eq!(read_all(&store), blocks[..2]);
        drop(store);
        let seen = read_all(&open(&disk));
        assert!(seen.starts_with(&blocks[..2]), "{fault:?}");
        disk.crash();
        assert_eq!(
            read_all(&open(&disk)),
            seen,
            "{fault:?}: shown to readers, then lost"
        );
    }
}

#[test]
fn appending_resumes_after_full_disk_is_freed() {
    for capacity in 0..2000 {
        let disk = SimDisk::new(capacity);
        let blocks = chain(14);
        disk.set_capacity(Some(capacity));
        let mut store = open(&disk);
        let mut refused = 0;
        while store.next_number() < BlockNumber(14) {
            let next = usize::try_from(store.next_number().0).unwrap();
            if let Err(error) = store.append(&blocks[next]) {
                assert!(error.is_disk_full(), "{error}");
                refused += 1;
                assert!(store.sync().is_ok());
                disk.set_capacity((refused < 3).then_some(capacity));
            }
        }
        assert!(refused == 3, "capacity {capacity}");
        assert_eq!(store.sync().unwrap(), Height(14));
        drop(store);
        disk.crash();
        assert_eq!(read_all(&open(&disk)), blocks, "capacity {capacity}");
    }
}

fn location_of(store: &BlockStore, number: u64) -> (PathBuf, u64) {
    let number = BlockNumber(number);
    let nearest = store.shared.locator.find(number);
    let (_, start, _) = store.shared.locate(nearest, number).unwrap();
    let file = PathBuf::from("/sim/one").join(segment::file_name(start.segment));
    (file, start.offset)
}

#[test]
fn damage_before_tail_is_reported_with_location() {
    for number in 0..19 {
        let disk = SimDisk::new(1);
        let mut store = open(&disk);
        for block in &chain(20) {
            store.append(block).unwrap();
            store.sync().unwrap();
        }
        let (file, offset) = location_of(&store, number);
        drop(store);
        for at in [0, 10, 28, 29, 60] {
            disk.flip_bit(&file, offset + at, 3).unwrap();
            let store = open(&disk);
            let [corruption] = &store.recovery().damaged[..] else {
                panic!("block {number}, byte {at}: {:?}", store.recovery());
            };
            assert_eq!((&corruption.file, corruption.offset), (&file, offset));
            assert_eq!(corruption.block, BlockNumber(number));
            for (other, block) in (0..).zip(chain(20)) {
                let read = store.reader().check(BlockNumber(other));
                assert_eq!(
                    read.ok(),
                    (other != number).then(|| block.bytes().len()),
                    "block {other}"
                );
            }
            drop(store);
            disk.flip_bit(&file, offset + at, 3).unwrap();
        }
        assert_eq!(read_all(&open(&disk)), chain(20));
    }
}

#[test]
fn damaged_last_block_is_detected_through_index() {
    let disk = SimDisk::new(1);
    let index = Arc::new(MemoryIndex::default());
    let mut store = try_open(&disk, &index).unwrap();
    append_all(&mut store, &chain(5));
    store.sync().unwrap();
    let (file, offset) = location_of(&store, 4);
    drop(store);
    disk.flip_bit(&file, offset + 40, 0).unwrap();
    let expected = format!("block 4 is corrupt in {} at byte {offset}: ", file.display());
    for start in 0..3 {
        let error = try_open(&disk, &index).unwrap_err();
        assert!(error.to_string().starts_with(&expected), "start {start}: {error}");
    }
}

#[test]
fn truncated_durable_blocks_are_reported_on_every_open() {
    let disk = SimDisk::new(1);
    let index = Arc::new(MemoryIndex::default());
    let mut store = try_open(&disk, &index).unwrap();
    append_all(&mut store, &chain(5));
    store.sync().unwrap();
    let (file, offset) = location_of(&store, 4);
    drop(store);
    let name = file.file_name().unwrap().to_string_lossy().into_owned();
    let cut = disk.root().folder("one").unwrap().open(&name).unwrap();
    cut.truncate(offset + 20).unwrap();
    for start in 0..3 {
        match try_open(&disk, &index) {
            Err(StoreError::Damaged(corruption)) => {
                assert_eq!(corruption.block, BlockNumber(4), "start {start}");
            }
            other => panic!("start {start}: {other:?}"),
        }
    }
}

#[test]
fn blocks_before_damage_are_readable_regardless_of_index() {
    for knows in [true, false] {
        for damaged in [0, 4, 19] {
            let disk = SimDisk::new(1);
            let index = Arc::new(MemoryIndex::default());
            let mut store = try_open(&disk, &index).unwrap();
            append_all(&mut store, &chain(20));
            store.sync().unwrap();
            let (file, offset) = location_of(&store, damaged);
            drop(store);
            if !knows {
                index.forget(&channel()).unwrap();
            }
            disk.flip_bit(&file, offset + 40, 0).unwrap();
            let folder = disk.root().folder("one").unwrap();
            let shared = read_before(&channel(), folder, index, BlockNumber(damaged), 300).unwrap();
            let reader = BlockReader::new(shared);
            assert_eq!(reader.height(), Height(damaged));
            let read: Result<Vec<_>, _> = reader.iter(BlockNumber(0)).collect();
            assert_eq!(read.unwrap(), chain(damaged), "index: {knows}");
        }
    }
}

#[test]
fn torn_tail_is_truncated_once_on_open() {
    let disk = SimDisk::new(1);
    let mut store = open(&disk);
    append_all(&mut store, &chain(3));
    store.sync().unwrap();
    let (file, offset) = location_of(&store, 2);
    drop(store);
    let folder = disk.root().folder("one").unwrap();
    let name = file.file_name().unwrap().to_string_lossy().into_owned();
    let torn = folder.open(&name).unwrap();
    let len = torn.len().unwrap();
    torn.truncate(len - 1).unwrap();
    let store = open(&disk);
    let expected = TornTail {
        file,
        offset,
        bytes: len - 1 - offset,
    };
    assert_eq!(store.recovery().torn, Some(expected));
    assert_eq!(read_all(&store), chain(2));
    drop(store);
    assert_eq!(open(&disk).recovery().torn, None);
}

#[test]
fn reads_do_not_need_the_index() {
    let disk = SimDisk::new(1);
    let index = Arc::new(MemoryIndex::default());
    let mut store = try_open(&disk, &index).unwrap();
    append_all(&mut store, &chain(30));
    store.sync().unwrap();
    store.shared.locator.flush_to_index();
    index.forget(&channel()).unwrap();
    assert_eq!(read_all(&store), chain(30));
    let wrong = RecordLocation {
        segment: BlockNumber(0),
        offset: 3,
        len: 90,
    };
    index.insert(&channel(), BlockNumber(0), &[wrong; 30]).unwrap();
    assert_eq!(read_all(&store), chain(30));
}

#[test]
fn damaged_record_affects_only_its_own_block() {
    let limits = StoreLimits {
        segment_bytes_max: 1 << 20,
        ..LIMITS
    };
    let blocks = chain(200);
    for damaged in [0, 3, 63, 64, 100, 127, 198] {
        let disk = SimDisk::new(1);
        let folder = disk.root().folder("one").unwrap();
        let mut store = BlockStore::open(&channel(), folder, Arc::<MemoryIndex>::default(), limits).unwrap();
        append_all(&mut store, &blocks);
        store.sync().unwrap();
        let (file, offset) = location_of(&store, damaged);
        store.shared.locator.flush_to_index();
        disk.flip_bit(&file, offset + 5, 0).unwrap();
        for (number, block) in (0..).zip(&blocks) {
            let read = store.shared.read(BlockNumber(number));
            if number != damaged {
                assert_eq!(read.unwrap(), *block);
                continue;
            }
            let text = format!(
                "block {damaged} is corrupt in {} at byte {offset}",
                file.display()
            );
            let error = read.unwrap_err().to_string();
            assert!(error.starts_with(&text), "{error}");
        }
    }
}

/// Blocks 0 to 4 in one file. Block 2 contains a forged record of block 3, as a client could submit it.
fn chain_with_forged_record() -> (Vec<SealedBlock>, StoreLimits) {
    let forged = block(3, &[1; 32]);
    let head = Head::for_block(forged.number(), Height(3), forged.bytes()).unwrap();
    let forged = Bytes::from([&head.encode()[..], forged.bytes()].concat());
    let mut previous = [0; 32];
    let blocks = (0..5).map(|number| {
        let entry = if number == 2 {
            &forged
        } else {
            &Bytes::from_static(b"x")
        };
        let block = protos::block::next(BlockNumber(number), &previous, vec![entry.clone()]);
        let block = SealedBlock::seal(&block).unwrap();
        previous = *block.hash();
        block
    });
    let limits = StoreLimits {
        segment_bytes_max: 1 << 20,
        ..LIMITS
    };
    (blocks.collect(), limits)
}

#[test]
fn forged_record_inside_damaged_block_is_ignored() {
    let (blocks, limits) = chain_with_forged_record();
    let disk = SimDisk::new(1);
    let folder = disk.root().folder("one").unwrap();
    let open = || {
        BlockStore::open(
            &channel(),
            Arc::clone(&folder),
            Arc::<MemoryIndex>::default(),
            limits,
        )
        .unwrap()
    };
    let mut store = open();
    for block in &blocks {
        store.append(block).unwrap();
        store.sync().unwrap();
    }
    let (file, offset) = location_of(&store, 2);
    drop(store);
    disk.flip_bit(&file, offset + 40, 0).unwrap();
    let store = open();
    assert_eq!(store.height(), Height(5));
    let damaged = store.recovery().damaged.iter().map(|corruption| corruption.block);
    assert_eq!(damaged.collect::<Vec<_>>(), [BlockNumber(2)]);
    assert_eq!(
        store.reader().get(BlockNumber(3)).unwrap().as_ref(),
        Some(&blocks[3])
    );
}

#[test]
fn forged_record_inside_torn_block_is_ignored() {
    let (blocks, limits) = chain_with_forged_record();
    let disk = SimDisk::new(1);
    let folder = disk.root().folder("one").unwrap();
    let open = || {
        BlockStore::open(
            &channel(),
            Arc::clone(&folder),
            Arc::<MemoryIndex>::default(),
            limits,
        )
        .unwrap()
    };
    let mut store = open();
    append_all(&mut store, &blocks[..3]);
    store.sync().unwrap();
    drop(store);
    let file = folder.open(&segment::file_name(BlockNumber::GENESIS)).unwrap();
    file.truncate(file.len().unwrap() - 1).unwrap();
    assert_eq!(read_all(&open()), blocks[..2]);
}

/// A pruned chain of five blocks without an index, whose only segment file holds `content`.
fn pruned_chain(disk: &SimDisk, content: &[u8]) -> Arc<dyn Directory> {
    let folder = disk.root().folder("one").unwrap();
    kept::write(&*folder, &chain(5)[4]).unwrap();
    let file = folder.create(&segment::file_name(BlockNumber(5))).unwrap();
    file.write_at(0, &[content]).unwrap();
    kept::mark(&*folder, BlockNumber::GENESIS, BlockNumber(5)).unwrap();
    folder
}

fn record_of(block: &SealedBlock) -> Vec<u8> {
    let head = Head::for_block(block.number(), Height(block.number().0), block.bytes()).unwrap();
    [&head.encode()[..], block.bytes()].concat()
}

#[test]
fn unreadable_kept_tip_is_reported_and_nothing_is_deleted() {
    let name = kept::file_name(BlockNumber(4));
    let torn = &record_of(&chain(6)[5])[..50];
    for (content, is_missing) in [(&[][..], false), (&[], true), (torn, false), (torn, true)] {
        let disk = SimDisk::new(1);
        let folder = pruned_chain(&disk, content);
        // An interrupted pruning has left another copy of the block.
        let leftover = folder.create(&segment::file_name(BlockNumber(4))).unwrap();
        leftover.write_at(0, &[&record_of(&chain(5)[4])]).unwrap();
        let file = folder.path().join(&name);
        let cause = if is_missing {
            folder.remove_file(&name).unwrap();
            "the file is missing"
        } else {
            disk.flip_bit(&file, 40, 0).unwrap();
            "block checksum mismatch"
        };
        let files = || (folder.list().unwrap().len(), disk.used());
        let before = files();
        let Err(StoreError::Damaged(corruption)) = try_open(&disk, &Arc::default()) else {
            panic!("no damage reported with {} bytes: {cause}", content.len());
        };
        let expected = format!("block 4 is corrupt in {} at byte 0: {cause}", file.display());
        assert_eq!(corruption.to_string(), expected);
        assert_eq!(files(), before);
    }
}

#[test]
fn corrupt_kept_tip_is_linked_through_its_spare_copy() {
    let (disk, blocks) = (SimDisk::new(1), chain(6));
    let folder = pruned_chain(&disk, &[]);
    spare::write(&*folder, &blocks[4]).unwrap();
    let file = folder.path().join(kept::file_name(BlockNumber(4)));
    disk.flip_bit(&file, 40, 0).unwrap();
    let mut store = open(&disk);
    assert_eq!(store.reader().tip().unwrap().as_ref(), Some(&blocks[4]));
    let fork = store.append(&block(5, &[9; 32]));
    assert!(matches!(fork, Err(AppendError::BrokenLink { .. })), "{fork:?}");
    store.append(&blocks[5]).unwrap();
}

#[test]
fn pruned_chain_with_readable_tip_opens_without_kept_block() {
    let (disk, blocks) = (SimDisk::new(1), chain(6));
    let folder = pruned_chain(&disk, &record_of(&blocks[5]));
    folder.remove_file(&kept::file_name(BlockNumber(4))).unwrap();
    assert_eq!(open(&disk).reader().tip().unwrap().as_ref(), blocks.last());
}

/// Writes three blocks, plus a later segment file that begins with block `first` and holds `content`.
fn chain_with_gap(disk: &SimDisk, first: u64, content: &[u8]) -> Arc<dyn Directory> {
    let mut store = open(disk);
    append_all(&mut store, &chain(3));
    store.sync().unwrap();
    let folder = disk.root().folder("one").unwrap();
    let file = folder.create(&segment::file_name(BlockNumber(first))).unwrap();
    file.write_at(0, &[content]).unwrap();
    folder
}

#[test]
fn missing_blocks_are_reported_but_not_indexed() {
    let (disk, index) = (SimDisk::new(1), Arc::default());
    let tip = block(10_000, &[1; 32]);
    chain_with_gap(&disk, 10_000, &record_of(&tip));
    for start in 0..2 {
        let store = try_open(&disk, &index).unwrap();
        let damaged = store
            .recovery()
            .damaged
            .iter()
            .map(|corruption| corruption.block.0);
        assert_eq!(damaged.collect::<Vec<_>>(), [3], "start {start}");
        let reader = store.reader();
        drop(store);
        assert_eq!(reader.tip().unwrap().as_ref(), Some(&tip));
        assert_eq!(reader.get(BlockNumber(2)).unwrap().as_ref(), chain(3).last());
        let error = reader.get(BlockNumber(5_000)).unwrap_err();
        assert_eq!(error.block(), Some(BlockNumber(3)));
        let (indexed, _) = index.nearest(&channel(), BlockNumber(9_999)).unwrap().unwrap();
        assert_eq!(indexed, BlockNumber(2));
    }
}

#[test]
fn chain_opens_again_after_stray_segment_file_is_removed() {
    let (disk, index) = (SimDisk::new(1), Arc::default());
    let folder = chain_with_gap(&disk, 10_000, &[]);
    assert!(matches!(try_open(&disk, &index), Err(StoreError::Damaged(_))));
    let stray = segment::file_name(BlockNumber(10_000));
    folder.remove_file(&stray).unwrap();
    assert_eq!(read_all(&try_open(&disk, &index).unwrap()), chain(3));
}

#[test]
fn transient_read_errors_on_open_delete_no_block() {
    for failures in 1..10 {
        let (disk, blocks) = (SimDisk::new(1), chain(2));
        let mut store = open(&disk);
        for block in &blocks {
            store.append(block).unwrap();
            store.sync().unwrap();
        }
        drop(store);
        for _ in 0..failures {
            disk.inject(Fault::Read);
        }
        drop(try_open(&disk, &Arc::default()));
        disk.heal();
        assert_eq!(read_all(&open(&disk)), blocks, "{failures} read errors");
    }
}
