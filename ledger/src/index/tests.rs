use super::*;

/// Blocks per file, and the length of a record.
const FILE_BLOCKS: u64 = 150;
const LEN: u64 = 100;

fn channel() -> ChannelId {
    ChannelId::parse("one").unwrap()
}

fn location(number: u64) -> RecordLocation {
    RecordLocation {
        segment: BlockNumber(number / FILE_BLOCKS * FILE_BLOCKS),
        offset: number % FILE_BLOCKS * LEN,
        len: LEN,
    }
}

fn insert(index: &dyn Index, blocks: std::ops::Range<u64>) {
    let locations: Vec<_> = blocks.clone().map(location).collect();
    index
        .insert(&channel(), BlockNumber(blocks.start), &locations)
        .unwrap();
}

fn nearest(index: &dyn Index, number: u64) -> Option<u64> {
    let found = index.nearest(&channel(), BlockNumber(number)).unwrap();
    found.map(|(found, at)| {
        assert_eq!(at, location(found.0));
        found.0
    })
}

/// Returns the numbers of all indexed blocks.
fn entries(index: &dyn Index) -> Vec<u64> {
    let height = index.height(&channel()).unwrap().0;
    let mut entries: Vec<_> = (0..height).filter_map(|number| nearest(index, number)).collect();
    entries.dedup();
    entries
}

fn with_each_index(test: fn(&dyn Index)) {
    let folder = tempfile::tempdir().unwrap();
    test(&MemoryIndex::default());
    test(&SledIndex::open(folder.path()).unwrap());
}

#[test]
fn index_keeps_stride_segment_ends_and_tip() {
    with_each_index(|index| {
        assert_eq!((entries(index), nearest(index, 5)), (vec![], None));
        // The result does not depend on how the blocks are batched.
        for blocks in [0..1, 1..2, 2..150, 150..151, 151..290, 290..310] {
            insert(index, blocks.clone());
            assert_eq!(index.height(&channel()).unwrap(), Height(blocks.end));
        }
        assert_eq!(entries(index), [0, 64, 128, 149, 192, 256, 299, 309]);
        assert_eq!(nearest(index, 309), Some(309));
        assert_eq!(nearest(index, 308), Some(299));
    });
}

#[test]
fn reinserted_blocks_replace_old_entries() {
    with_each_index(|index| {
        let wrong = RecordLocation {
            segment: BlockNumber(0),
            offset: 1,
            len: 1,
        };
        for number in 0..40 {
            index
                .insert(&channel(), BlockNumber(number * 5), &[wrong])
                .unwrap();
        }
        insert(index, 0..100);
        assert_eq!(
            index.height(&channel()).unwrap(),
            Height(196),
            "it knows as much as before"
        );
        assert_eq!(nearest(index, 99), Some(99));
        insert(index, 100..200);
        assert_eq!(entries(index), [0, 64, 128, 149, 192, 199]);
    });
}

#[test]
fn a_forgotten_channel_has_no_entry_and_others_keep_theirs() {
    with_each_index(|index| {
        insert(index, 0..100);
        let other = ChannelId::parse("other").unwrap();
        index.insert(&other, BlockNumber(0), &[location(0)]).unwrap();
        index.forget(&channel()).unwrap();
        assert_eq!(entries(index), [0_u64; 0]);
        assert_eq!(index.height(&other).unwrap(), Height(1));
    });
}
