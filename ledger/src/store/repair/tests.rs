use std::path::PathBuf;

use protos::ChannelId;

use super::*;
use crate::disk::SimDisk;
use crate::index::MemoryIndex;
use crate::segment;
use crate::store::StoreLimits;
use crate::store::tests::chain;

fn open(disk: &SimDisk, index: &Arc<MemoryIndex>) -> BlockStore {
    let limits = StoreLimits {
        segment_bytes_max: 900,
        cache_bytes_max: 1,
    };
    let channel = ChannelId::parse("one").unwrap();
    BlockStore::open(&channel, disk.root(), Arc::clone(index) as _, limits).unwrap()
}

fn filled(disk: &SimDisk, index: &Arc<MemoryIndex>, blocks: &[SealedBlock]) -> BlockStore {
    let mut store = open(disk, index);
    for block in blocks {
        store.append(block).unwrap();
        store.sync().unwrap();
    }
    store
}

/// Returns a copy of the block with another orderer's longer signatures.
fn with_other_signatures(block: &SealedBlock) -> SealedBlock {
    let mut copy = block.decode().unwrap();
    copy.metadata.get_or_insert_default().metadata = vec![vec![9; 77].into()];
    let copy = SealedBlock::seal(&copy).unwrap();
    assert_eq!(copy.hash(), block.hash());
    copy
}

/// Repairs the file that contains block `number`, and returns the gaps that were found.
fn repair(
    store: &mut BlockStore,
    number: u64,
    blocks: &[SealedBlock],
) -> Result<Vec<(u64, u64)>, RepairError> {
    let mut repair = store.begin_repair(BlockNumber(number))?;
    let mut gaps = Vec::new();
    while let Some(gap) = repair.next_gap()? {
        gaps.push((gap.first.0, gap.end.0));
        for missing in gap.first.0..gap.end.0 {
            repair.fill(&with_other_signatures(&blocks[usize::try_from(missing).unwrap()]))?;
        }
    }
    store.finish_repair(repair)?;
    Ok(gaps)
}

/// Returns the numbers of the unchanged blocks. All other blocks must be another orderer's copies.
fn originals(store: &BlockStore, blocks: &[SealedBlock]) -> Vec<u64> {
    let read: Vec<_> = store.reader().iter(BlockNumber(0)).map(Result::unwrap).collect();
    assert_eq!(read.len(), blocks.len());
    let mut same = Vec::new();
    for (read, written) in read.iter().zip(blocks) {
        if read == written {
            same.push(written.number().0);
        } else {
            assert_eq!(*read, with_other_signatures(written));
        }
    }
    same
}

/// Returns the file that contains block `number`, and the offset of the block's record.
fn record_location(store: &BlockStore, number: u64) -> (PathBuf, u64) {
    let number = BlockNumber(number);
    let start = store.shared.locator.find(number);
    let (_, start, _) = store.shared.locate(start, number).unwrap();
    (
        PathBuf::from("/sim").join(segment::file_name(start.segment)),
        start.offset,
    )
}

fn without(missing: &[u64], count: u64) -> Vec<u64> {
    (0..count).filter(|number| !missing.contains(number)).collect()
}

#[test]
fn rejected_blocks_are_replaced_in_file_cache_and_spare_copy() {
    let blocks = chain(20);
    let mut store = filled(&SimDisk::new(1), &Arc::default(), &blocks);
    store.store_spare_copy(&blocks[7]).unwrap();
    let rejected = [1, 6, 7, 8, 19];
    for segment in store.reader().segments() {
        let mut repair = store.begin_repair(segment.first).unwrap();
        let rejects = |block: &SealedBlock| rejected.contains(&block.number().0);
        while let Some(gap) = repair.next_gap_rejecting(rejects).unwrap() {
            for block in blocks
                .iter()
                .filter(|block| (gap.first..gap.end).contains(&block.number()))
            {
                repair.fill(&with_other_signatures(block)).unwrap();
            }
        }
        store.finish_repair(repair).unwrap();
    }
    assert_eq!(originals(&store, &blocks), without(&rejected, 20));
    assert_eq!(
        store.reader().copy(BlockNumber(7)),
        Some(with_other_signatures(&blocks[7]))
    );
}

#[test]
fn corrupt_block_is_replaced_by_longer_copy_without_other_changes() {
    let blocks = chain(20);
    for number in 0..20 {
        for at in [3, 40] {
            let (disk, index) = (SimDisk::new(1), Arc::default());
            let mut store = filled(&disk, &index, &blocks);
            let (file, offset) = record_location(&store, number);
            disk.flip_bit(&file, offset + at, 2).unwrap();
            let error = store.reader().check(BlockNumber(number)).unwrap_err();
            assert_eq!(error.block(), Some(BlockNumber(number)));
            assert_eq!(
                repair(&mut store, number, &blocks).unwrap(),
                [(number, number + 1)]
            );
            if number < 19 {
                // The newest block is cached in memory.
                assert_eq!(originals(&store, &blocks), without(&[number], 20));
            }
            drop(store);
            disk.crash();
            let store = open(&disk, &index);
            assert_eq!(
                (store.height(), store.recovery().reindexed),
                (Height(20), 0),
                "the index knows it"
            );
            assert_eq!(originals(&store, &blocks), without(&[number], 20));
            assert_eq!(store.recovery().damaged, []);
        }
    }
}

#[test]
fn corrupt_blocks_truncated_and_missing_files_are_repaired() {
    let blocks = chain(60);
    let (disk, index) = (SimDisk::new(1), Arc::<MemoryIndex>::default());
    let store = filled(&disk, &index, &blocks);
    let files = segment::list(&*disk.root()).unwrap().segments;
    let (file, offset) = record_location(&store, 0);
    disk.flip_bit(&file, offset + 50, 0).unwrap();
    let (file, offset) = record_location(&store, 1);
    disk.flip_bit(&file, offset + 1, 0).unwrap();
    drop(store);
    let cut = disk.root().open(&segment::file_name(files[3])).unwrap();
    cut.truncate(cut.len().unwrap() - 5).unwrap();
    disk.root().remove_file(&segment::file_name(files[6])).unwrap();
    let mut store = open(&disk, &index);
    let damaged: Vec<_> = store
        .recovery()
        .damaged
        .iter()
        .map(|corruption| corruption.block.0)
        .collect();
    let last_truncated = files[4].0 - 1;
    assert_eq!(damaged, [0, last_truncated, files[6].0], "one for each gap");
    assert_eq!(repair(&mut store, 0, &blocks).unwrap(), [(0, 2)]);
    assert_eq!(
        repair(&mut store, last_truncated, &blocks).unwrap(),
        [(last_truncated, files[4].0)]
    );
    assert_eq!(
        repair(&mut store, files[6].0, &blocks).unwrap(),
        [(files[6].0, files[7].0)]
    );
    let replaced: Vec<_> = [0, 1, last_truncated]
        .into_iter()
        .chain(files[6].0..files[7].0)
        .collect();
    assert_eq!(originals(&store, &blocks), without(&replaced, 60));
}

#[test]
fn folder_at_segment_path_counts_as_missing_file() {
    let blocks = chain(20);
    let (disk, index) = (SimDisk::new(1), Arc::<MemoryIndex>::default());
    drop(filled(&disk, &index, &blocks));
    let files = segment::list(&*disk.root()).unwrap().segments;
    let name = segment::file_name(files[1]);
    disk.root().remove_file(&name).unwrap();
    disk.root().folder(&name).unwrap();
    let mut store = open(&disk, &index);
    let (first, end) = (files[1].0, files[2].0);
    assert_eq!(repair(&mut store, first, &blocks).unwrap(), [(first, end)]);
    let replaced: Vec<_> = (first..end).collect();
    assert_eq!(originals(&store, &blocks), without(&replaced, 20));
}

#[test]
fn longer_segment_file_from_another_member_is_accepted() {
    let blocks = chain(20);
    let (disk, index) = (SimDisk::new(1), Arc::<MemoryIndex>::default());
    drop(filled(&disk, &index, &blocks));
    let files = segment::list(&*disk.root()).unwrap().segments;
    let file = disk.root().open(&segment::file_name(files[0])).unwrap();
    let mut offset = 0;
    for block in &blocks {
        let block = with_other_signatures(block);
        let head = Head::for_block(block.number(), Height(block.number().0), block.bytes()).unwrap();
        file.write_at(offset, &[&head.encode(), block.bytes()]).unwrap();
        offset += head.record_bytes();
    }
    let store = open(&disk, &index);
    assert_eq!(
        (store.height(), &store.recovery().damaged[..]),
        (Height(20), &[][..])
    );
    assert_eq!(originals(&store, &blocks), (files[1].0..20).collect::<Vec<_>>());
}

#[test]
fn missing_first_file_is_recreated() {
    let blocks = chain(20);
    let (disk, index) = (SimDisk::new(1), Arc::<MemoryIndex>::default());
    drop(filled(&disk, &index, &blocks));
    let files = segment::list(&*disk.root()).unwrap().segments;
    disk.root().remove_file(&segment::file_name(files[0])).unwrap();
    let mut store = open(&disk, &index);
    assert_eq!(repair(&mut store, 0, &blocks).unwrap(), [(0, files[1].0)]);
    assert_eq!(originals(&store, &blocks), (files[1].0..20).collect::<Vec<_>>());
}

#[test]
fn appends_continue_during_repair_of_active_file() {
    let blocks = chain(12);
    let (disk, index) = (SimDisk::new(1), Arc::default());
    let mut store = filled(&disk, &index, &blocks[..6]);
    let (file, offset) = record_location(&store, 4);
    disk.flip_bit(&file, offset + 40, 2).unwrap();
    let mut repair = store.begin_repair(BlockNumber(4)).unwrap();
    store.append(&blocks[6]).unwrap();
    store.sync().unwrap();
    assert!(repair.next_gap().unwrap().is_some());
    assert!(matches!(
        repair.fill(&blocks[5]),
        Err(RepairError::NotNext { .. })
    ));
    repair.fill(&with_other_signatures(&blocks[4])).unwrap();
    assert_eq!(repair.next_gap().unwrap(), None);
    store.append(&blocks[7]).unwrap();
    store.finish_repair(repair).unwrap();
    for block in &blocks[8..] {
        store.append(block).unwrap();
    }
    store.sync().unwrap();
    assert_eq!(originals(&store, &blocks), without(&[4], 12));
    drop(store);
    assert_eq!(originals(&open(&disk, &index), &blocks), without(&[4], 12));
}

#[test]
fn damaged_block_is_read_from_spare_and_reported() {
    let blocks = chain(12);
    let (disk, index) = (SimDisk::new(1), Arc::default());
    let store = filled(&disk, &index, &blocks);
    for copied in [5, 3] {
        store.store_spare_copy(&blocks[copied]).unwrap();
        assert_eq!(store.copied(), Some(BlockNumber(copied as u64)));
    }
    let (file, offset) = record_location(&store, 3);
    disk.flip_bit(&file, offset + 40, 2).unwrap();
    let reported = Arc::new(std::sync::Mutex::new(Vec::new()));
    let seen = Arc::clone(&reported);
    store
        .reader()
        .on_corruption(Box::new(move |block| seen.lock().unwrap().push(block.number.0)));
    assert_eq!(originals(&store, &blocks), without(&[], 12));
    assert_eq!(*reported.lock().unwrap(), [3]);
    assert_eq!(store.reader().copy(BlockNumber(3)), Some(blocks[3].clone()));
    assert!(store.reader().check(BlockNumber(3)).is_err());
    assert_eq!(store.reader().copy(BlockNumber(5)), None);
}

#[test]
fn repaired_file_is_synced_before_finishing() {
    for seed in 0..20 {
        let (disk, index) = (SimDisk::new(seed), Arc::default());
        let mut store = filled(&disk, &index, &chain(5));
        let mut repair = store.begin_repair(BlockNumber(0)).unwrap();
        assert_eq!(repair.next_gap().unwrap(), None);
        disk.root().sync_dir().unwrap();
        disk.crash();
        let len = |name: &str| disk.root().open(name).unwrap().len().unwrap();
        assert_eq!(
            len(UNFINISHED),
            len(&segment::file_name(repair.segment)),
            "seed {seed}"
        );
    }
}

#[test]
fn incomplete_repair_replaces_nothing() {
    let blocks = chain(5);
    let (disk, index) = (SimDisk::new(1), Arc::default());
    let mut store = filled(&disk, &index, &blocks);
    let mut repair = store.begin_repair(BlockNumber(2)).unwrap();
    assert!(matches!(
        store.begin_repair(BlockNumber(5)),
        Err(RepairError::NoSuchBlock(_))
    ));
    let (file, offset) = record_location(&store, 2);
    disk.flip_bit(&file, offset + 40, 2).unwrap();
    assert!(repair.next_gap().unwrap().is_some());
    assert!(store.finish_repair(repair).is_err());
    disk.flip_bit(&file, offset + 40, 2).unwrap();
    assert_eq!(originals(&store, &blocks), without(&[], 5));
}

#[test]
fn crash_during_repair_loses_no_other_block() {
    let (mut repaired, mut damaged) = (0, 0);
    let blocks = chain(20);
    for seed in 0..400 {
        let (disk, index) = (SimDisk::new(seed), Arc::default());
        let mut store = filled(&disk, &index, &blocks);
        let number = seed % 19;
        let (file, offset) = record_location(&store, number);
        disk.flip_bit(&file, offset + 40, 2).unwrap();
        disk.stop_after(seed / 19);
        let finished = repair(&mut store, number, &blocks).is_ok();
        drop(store);
        disk.crash();
        disk.heal();
        // A lost index makes recovery read everything.
        let mut store = open(&disk, &if seed % 2 == 0 { index } else { Arc::default() });
        assert_eq!(store.height(), Height(20), "seed {seed}");
        if store.reader().check(BlockNumber(number)).is_err() {
            assert!(!finished, "seed {seed}: the repair is lost");
            damaged += 1;
            repair(&mut store, number, &blocks).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        } else {
            repaired += 1;
        }
        assert_eq!(originals(&store, &blocks), without(&[number], 20), "seed {seed}");
    }
    assert!(
        repaired > 50 && damaged > 50,
        "{repaired} repaired, {damaged} damaged"
    );
}
