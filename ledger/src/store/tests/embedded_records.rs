//! Envelopes that contain the ledger's own records must not influence recovery, reads or repairs.

use super::*;

/// Cuts the power while blocks 2 and 3 are not synced. Block `carrier` contains `payload`. Returns the seeds for which
/// the ledger does not open, and those for which it serves a block that was never appended.
fn power_failures(carrier: u64, payload: &[u8]) -> (Vec<u64>, Vec<u64>) {
    let mut previous = [0; 32];
    let blocks = (0..4).map(|number| {
        let payload = if number == carrier { payload } else { &[] };
        let entry = Bytes::from([&[7; 1000][..], payload, &[7; 1000]].concat());
        let block = protos::block::next(BlockNumber(number), &previous, vec![entry]);
        let block = SealedBlock::seal(&block).unwrap();
        previous = *block.hash();
        block
    });
    let blocks: Vec<_> = blocks.collect();
    let limits = StoreLimits {
        segment_bytes_max: 1 << 20,
        ..LIMITS
    };
    let (mut refused, mut forged) = (Vec::new(), Vec::new());
    for seed in 0..1000 {
        let disk = SimDisk::new(seed);
        let open = || {
            let folder = disk.root().folder("one").unwrap();
            disk.root().sync_dir().unwrap();
            BlockStore::open(&channel(), folder, Arc::<MemoryIndex>::default(), limits)
        };
        let mut store = open().unwrap();
        append_all(&mut store, &blocks[..2]);
        store.sync().unwrap();
        append_all(&mut store, &blocks[2..]);
        drop(store);
        disk.crash();
        match open() {
            Err(_) => refused.push(seed),
            Ok(store) if !blocks.contains(&store.reader().tip().unwrap().unwrap()) => forged.push(seed),
            Ok(_) => {}
        }
    }
    (refused, forged)
}

#[test]
fn ordinary_blocks_survive_power_failures() {
    assert_eq!(power_failures(2, b"plain"), (Vec::new(), Vec::new()));
}

#[test]
fn record_head_in_an_envelope_does_not_keep_the_ledger_closed() {
    let head = Head::for_block(BlockNumber(50), Height(50), b"").unwrap();
    let refused = [2, 3].map(|carrier| power_failures(carrier, &head.encode()).0.len());
    assert_eq!(refused, [0, 0], "of 1000 power failures");
}

#[test]
fn record_in_an_envelope_does_not_become_the_tip() {
    let inner = block(3, &[1; 32]);
    let head = Head::for_block(inner.number(), Height(3), inner.bytes()).unwrap();
    let (_, forged) = power_failures(2, &[&head.encode()[..], inner.bytes()].concat());
    assert_eq!(forged.len(), 0, "of 1000 power failures");
}

/// Builds a chain in which every envelope contains linked records of the next two blocks.
fn chain_of_imitations(count: u64) -> Vec<SealedBlock> {
    let mut previous = [0; 32];
    let blocks = (0..count).map(|number| {
        let first = block(number + 1, &previous);
        let second = block(number + 2, first.hash());
        let entry = [vec![7; 200], record_of(&first), record_of(&second)].concat();
        let block = protos::block::next(BlockNumber(number), &previous, vec![entry.into()]);
        let block = SealedBlock::seal(&block).unwrap();
        previous = *block.hash();
        block
    });
    blocks.collect()
}

fn erase(disk: &SimDisk, (file, offset): &(PathBuf, u64), bytes: usize) {
    let name = file.file_name().unwrap().to_str().unwrap();
    let file = disk.root().folder("one").unwrap().open(name).unwrap();
    file.write_at(*offset, &[&vec![0; bytes]]).unwrap();
}

#[test]
fn lost_head_affects_only_its_own_block() {
    let blocks = chain_of_imitations(200);
    let limits = StoreLimits {
        segment_bytes_max: 100_000,
        ..LIMITS
    };
    // Blocks 3 and 64 are in a closed file. An erasure of 200 bytes includes the block's header.
    let cases = [
        (3, 200, false),
        (3, 200, true),
        (64, 200, true),
        (180, 200, true),
        (195, 200, true),
        (180, 29, false),
        (180, 200, false),
        (198, 200, false),
    ];
    for (lost, bytes, is_indexed) in cases {
        let (disk, index) = (SimDisk::new(1), Arc::<MemoryIndex>::default());
        let folder = disk.root().folder("one").unwrap();
        let open = || BlockStore::open(&channel(), folder.clone(), index.clone(), limits).unwrap();
        let mut store = open();
        for block in &blocks {
            store.append(block).unwrap();
            store.sync().unwrap();
        }
        erase(&disk, &location_of(&store, lost), bytes);
        drop(store);
        if !is_indexed {
            index.forget(&channel()).unwrap();
        }
        let (mut store, lost) = (open(), BlockNumber(lost));
        for block in &blocks {
            let read = store.shared.read(block.number()).ok();
            assert_eq!(read.as_ref(), (block.number() != lost).then_some(block), "{lost}");
        }
        let inspected = crate::Inspection::open(folder.clone())
            .unwrap()
            .filter_map(|found| match found.unwrap() {
                crate::InspectedRecord::Block { block, .. } => Some(block),
                _ => None,
            });
        assert!(
            inspected.eq(blocks.iter().filter(|block| block.number() != lost).cloned()),
            "{lost}"
        );
        let gap = store.begin_repair(lost).unwrap().next_gap().unwrap().unwrap();
        assert_eq!((gap.first, gap.end), (lost, lost.next()));
    }
}

#[test]
fn unreachable_records_are_saved_before_truncation() {
    let (disk, blocks) = (SimDisk::new(1), chain(41));
    let [first, third, last] = [0, 2, 40].map(|number| record_of(&blocks[number]));
    let tail = [&[0; 40][..], &last, &third].concat();
    let folder = disk.root().folder("one").unwrap();
    let file = folder.create(&segment::file_name(BlockNumber(0))).unwrap();
    file.write_at(0, &[&first, &tail]).unwrap();
    let mut store = open(&disk);
    let saved = store.recovery().saved_tail.clone().unwrap();
    append_all(&mut store, &blocks[1..]);
    store.sync().unwrap();
    drop(store);
    disk.crash();
    assert_eq!(read_all(&open(&disk)), blocks);
    let name = saved.file_name().unwrap().to_str().unwrap();
    let saved = disk.root().folder("one").unwrap().open(name).unwrap();
    let mut content = vec![0; 2 * tail.len()];
    let count = saved.read_at(0, &mut content).unwrap();
    assert_eq!(content[..count], tail);
}

#[test]
fn eight_corrupt_bytes_never_look_like_a_torn_tail() {
    let blocks = chain_of_imitations(5);
    let records: Vec<_> = blocks.iter().map(record_of).collect();
    for at in 0..records[1].len() {
        let mut content = records.concat();
        content[records[0].len() + at..][..8].fill(0xaa);
        let disk = SimDisk::new(1);
        let folder = disk.root().folder("one").unwrap();
        let file = folder.create(&segment::file_name(BlockNumber(0))).unwrap();
        file.write_at(0, &[&content]).unwrap();
        assert_eq!(
            open(&disk).reader().tip().unwrap().as_ref(),
            blocks.last(),
            "byte {at}"
        );
    }
}

#[test]
fn corrupt_anchor_does_not_affect_a_torn_tail() {
    let blocks = chain_of_imitations(3);
    for bit in 0..56 * 8_u32 {
        let disk = SimDisk::new(1);
        let mut store = open(&disk);
        append_all(&mut store, &blocks);
        store.sync().unwrap();
        let newest = location_of(&store, 2);
        drop(store);
        erase(&disk, &newest, 200);
        let anchor = newest.0.with_file_name("newest.anchor");
        disk.flip_bit(&anchor, (bit / 8).into(), bit % 8).unwrap();
        assert_eq!(read_all(&open(&disk)), blocks[..2], "bit {bit}");
    }
}

#[test]
fn node_and_tools_report_corruption_in_the_last_synced_group() {
    let disk = SimDisk::new(1);
    let mut store = open(&disk);
    append_all(&mut store, &chain(3));
    store.sync().unwrap();
    erase(&disk, &location_of(&store, 1), 29);
    drop(store);
    let mut inspection = crate::Inspection::open(disk.root().folder("one").unwrap()).unwrap();
    assert_eq!(inspection.by_ref().count(), 3);
    assert_eq!(inspection.known_durable(), Height(2));
    assert_eq!(open(&disk).recovery().damaged.len(), 1);
}
