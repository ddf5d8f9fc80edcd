//! Archives that are missing, replaced or incomplete.

use super::*;

/// A ledger of 60 blocks whose first 40 are pruned into an archive.
struct Pruned {
    disk: SimDisk,
    stored: SimDisk,
    store: BlockStore,
    blocks: Vec<SealedBlock>,
    segments: Vec<Segment>,
}

impl Pruned {
    fn new() -> Self {
        let (disk, stored, blocks) = (SimDisk::new(1), SimDisk::new(2), chain(60, &[], 1));
        let mut store = store_with(&disk, &blocks[..40]);
        let segments = closed(&store.reader());
        archive_and_prune(&mut store, &archive_on(&stored), usize::MAX).unwrap();
        for block in &blocks[40..] {
            store.append(block).unwrap();
        }
        store.sync().unwrap();
        assert!(segments.len() > 7);
        Self {
            disk,
            stored,
            store,
            blocks,
            segments,
        }
    }

    /// The state left by a version that wrote no record or marker.
    fn without_record() -> Self {
        let pruned = Self::new();
        pruned.chain_folder().remove_file("archive.v1").unwrap();
        pruned.delete("archive-", ".id");
        pruned
    }

    fn chain_folder(&self) -> Arc<dyn crate::disk::Directory> {
        self.disk.root().folder("chains").unwrap().folder("one").unwrap()
    }

    fn name(&self, prefix: &str, suffix: &str) -> String {
        let mut names = FolderStore(self.stored.root())
            .list(&channel())
            .unwrap()
            .into_iter();
        names
            .find(|name| name.starts_with(prefix) && name.ends_with(suffix))
            .unwrap()
    }

    fn prefix(&self, segment: usize) -> String {
        format!("{:020}-", self.segments[segment].first.0)
    }

    fn delete(&self, prefix: &str, suffix: &str) {
        let folder = self.stored.root().folder("one").unwrap();
        folder.remove_file(&self.name(prefix, suffix)).unwrap();
    }

    fn corrupt(&self, segment: usize, suffix: &str) {
        let path = Path::new("/sim/one").join(self.name(&self.prefix(segment), suffix));
        self.stored.flip_bit(&path, 0, 0).unwrap();
    }

    fn ranges(&self, segments: &[usize]) -> BlockRanges {
        let segments = segments.iter().map(|index| self.segments[*index]);
        segments.map(|segment| segment.first.0..segment.end.0).collect()
    }

    /// Attaches the archive again, as a restart would.
    fn attached(&self) -> ChannelArchive {
        let archive = archive_on(&self.stored);
        archive.attach(&self.store.reader(), 7).unwrap();
        archive
    }

    fn first(&self) -> BlockNumber {
        self.store.reader().first()
    }

    fn unreadable(&self, archive: &ChannelArchive) -> BlockRanges {
        let pruned = self.blocks.iter().filter(|block| block.number() < self.first());
        let unreadable =
            pruned.filter(|block| archive.read(block.number(), 1).ok() != Some(vec![(*block).clone()]));
        unreadable
            .map(|block| block.number().0..block.height().0)
            .collect()
    }

    fn restore(
        &self,
        archive: &ChannelArchive,
        lost: Segment,
        blocks: &[SealedBlock],
    ) -> Result<Segment, ArchiveError> {
        let reader = self.store.reader();
        let mut restoration =
            archive.restore(lost, &archive.pruned_hash_before(&reader, lost.first).unwrap());
        for block in blocks
            .iter()
            .filter(|block| (lost.first..lost.end).contains(&block.number()))
        {
            restoration.push(block)?;
        }
        restoration.finish(&reader)
    }
}

/// Returns blocks with the same headers but different metadata, as another node would store them.
fn with_other_signatures(blocks: &[SealedBlock]) -> Vec<SealedBlock> {
    let resigned = blocks.iter().map(|sealed| {
        let mut block = sealed.decode().unwrap();
        let value = block::orderer_metadata_value(BlockNumber(0), Bytes::from_static(b"other"));
        block::set_signatures(&mut block, BlockNumber(0), value, Vec::new());
        SealedBlock::seal(&block).unwrap()
    });
    resigned.collect()
}

#[test]
fn empty_or_other_archive_is_refused_and_left_untouched() {
    let (mut pruned, empty, other_node_disk) = (Pruned::new(), SimDisk::new(3), SimDisk::new(4));
    let mut other = store_with(&SimDisk::new(5), &pruned.blocks);
    archive_and_prune(&mut other, &archive_on(&other_node_disk), 0).unwrap();
    let first = pruned.first();
    for wrong in [&empty, &other_node_disk] {
        let error = archive_and_prune(&mut pruned.store, &archive_on(wrong), usize::MAX).unwrap_err();
        assert!(
            error.to_string().contains("is empty or is a different archive"),
            "{error}"
        );
    }
    assert!(empty.root().list().unwrap().is_empty());
    assert_eq!(pruned.first(), first);

    let accepted = archive_on(&other_node_disk).accept(&pruned.store.reader(), 9);
    assert!(accepted.unwrap().is_empty());
    archive_and_prune(&mut pruned.store, &archive_on(&other_node_disk), usize::MAX).unwrap();
    assert!(pruned.first() > first);
}

#[test]
fn archive_unmounted_after_the_listing_stops_pruning() {
    let pruned = Pruned::new();
    let (archive, reader) = (pruned.attached(), pruned.store.reader());
    pruned.delete("archive-", ".id");
    let segment = reader.segments()[0];
    archive.write(&reader, segment).unwrap();
    assert!(archive.prepare_pruning(&reader, segment).is_err());
}

#[test]
fn gaps_stop_pruning_but_neither_reads_nor_archiving() {
    let mut pruned = Pruned::new();
    pruned.delete(&pruned.prefix(0), ".blocks");
    pruned.delete(&pruned.prefix(2), ".json");
    pruned.delete(&pruned.prefix(5), ".json");
    let (archive, first, gaps) = (
        archive_on(&pruned.stored),
        pruned.first(),
        pruned.ranges(&[0, 2, 5]),
    );
    assert!(archive_and_prune(&mut pruned.store, &archive, usize::MAX).is_err());
    assert_eq!((pruned.first(), archive.missing(first)), (first, gaps.clone()));
    assert_eq!(pruned.unreadable(&archive), gaps);
    assert_eq!(archive.next_to_write(&pruned.store.reader()), None);

    assert_eq!(archive.accept(&pruned.store.reader(), 9).unwrap(), gaps);
    archive_and_prune(&mut pruned.store, &archive_on(&pruned.stored), usize::MAX).unwrap();
    pruned.delete(&pruned.prefix(3), ".blocks");
    assert_eq!(pruned.attached().missing(pruned.first()), pruned.ranges(&[3]));
}

#[test]
fn corrupt_object_stops_pruning_after_a_restart_until_it_verifies() {
    let pruned = Pruned::new();
    pruned.corrupt(3, ".blocks");
    let archive = pruned.attached();
    assert!(archive.confirm(pruned.segments[3]).unwrap_err().is_loss());
    archive.attach(&pruned.store.reader(), 7).unwrap();
    let restarted = pruned.attached();
    assert_eq!(restarted.missing(pruned.first()), pruned.ranges(&[3]));
    pruned.corrupt(3, ".blocks");
    restarted.confirm(restarted.faulty()[0]).unwrap();
    assert_eq!(restarted.audit(pruned.first()), Ok(()));
}

#[test]
fn lost_and_corrupt_objects_are_restored_from_any_copy() {
    for is_resigned in [false, true] {
        let pruned = Pruned::new();
        pruned.delete(&pruned.prefix(0), ".blocks");
        pruned.delete(&pruned.prefix(1), ".json");
        pruned.corrupt(3, ".blocks");
        pruned.corrupt(4, ".json");
        let archive = pruned.attached();
        assert!(!pruned.unreadable(&archive).is_empty());
        assert_eq!(archive.missing(pruned.first()), pruned.ranges(&[0, 1, 3, 4]));
        let blocks = if is_resigned {
            with_other_signatures(&pruned.blocks)
        } else {
            pruned.blocks.clone()
        };
        for lost in archive.lost(pruned.first()).into_iter().rev() {
            let forged = pruned.restore(&archive, lost, &chain(60, &[], 2));
            assert!(matches!(forged, Err(ArchiveError::OtherChain(_))), "{forged:?}");
            assert_eq!(pruned.restore(&archive, lost, &blocks).unwrap(), lost);
        }
        archive.attach(&pruned.store.reader(), 7).unwrap();
        let restarted = pruned.attached();
        assert_eq!(restarted.audit(pruned.first()), Ok(()));
        for segment in &pruned.segments {
            restarted.confirm(*segment).unwrap();
        }
    }
}

#[test]
fn archive_without_marker_is_adopted_unless_it_is_empty() {
    let pruned = Pruned::without_record();
    let attach_empty = || archive_on(&SimDisk::new(3)).attach(&pruned.store.reader(), 8);
    assert!(matches!(
        attach_empty(),
        Err(ArchiveError::Audit(AuditError::NothingToAdopt { .. }))
    ));
    assert_eq!(pruned.attached().audit(pruned.first()), Ok(()));
    assert!(matches!(
        attach_empty(),
        Err(ArchiveError::Audit(AuditError::OtherArchive { .. }))
    ));
    for segment in [0, 2] {
        pruned.delete(&pruned.prefix(segment), ".json");
        pruned.delete(&pruned.prefix(segment), ".blocks");
    }
    assert_eq!(pruned.attached().missing(pruned.first()), pruned.ranges(&[0, 2]));
}

#[test]
fn adoption_reports_blocks_before_the_oldest_object_once() {
    let pruned = Pruned::without_record();
    pruned.delete(&pruned.prefix(0), ".json");
    pruned.delete(&pruned.prefix(0), ".blocks");
    let (archive, reader) = (archive_on(&pruned.stored), pruned.store.reader());
    assert_eq!(archive.attach(&reader, 7).unwrap(), pruned.ranges(&[0]));
    assert!(archive.attach(&reader, 7).unwrap().is_empty());
    assert_eq!(archive.audit(pruned.first()), Ok(()));
}

#[test]
fn adoption_reports_a_gap_and_finds_the_objects_before_it() {
    let pruned = Pruned::without_record();
    let mut other = store_with(&SimDisk::new(5), &chain(9, &[], 2));
    archive_and_prune(&mut other, &archive_on(&pruned.stored), 0).unwrap();
    pruned.delete(&pruned.prefix(5), ".json");
    let archive = pruned.attached();
    assert_eq!(archive.missing(pruned.first()), pruned.ranges(&[5]));
    assert_eq!(pruned.unreadable(&archive), pruned.ranges(&[5]));
    pruned
        .restore(&archive, pruned.segments[5], &pruned.blocks)
        .unwrap();
    assert_eq!(pruned.attached().audit(pruned.first()), Ok(()));
}

#[test]
fn adoption_finds_the_objects_between_two_gaps() {
    let pruned = Pruned::without_record();
    for segment in [2, 5] {
        pruned.delete(&pruned.prefix(segment), ".json");
    }
    let (archive, gaps) = (pruned.attached(), pruned.ranges(&[2, 5]));
    assert_eq!(archive.missing(pruned.first()), gaps);
    assert_eq!(pruned.unreadable(&archive), gaps);
    for lost in archive.lost(pruned.first()) {
        pruned.restore(&archive, lost, &pruned.blocks).unwrap();
    }
    assert_eq!(pruned.attached().audit(pruned.first()), Ok(()));
}

#[test]
fn adoption_ignores_objects_of_another_chain_between_gaps() {
    let pruned = Pruned::without_record();
    for segment in 2..=5 {
        pruned.delete(&pruned.prefix(segment), ".json");
    }
    let mut other = store_with(&SimDisk::new(5), &chain(40, &[], 2));
    archive_and_prune(&mut other, &archive_on(&pruned.stored), 0).unwrap();
    for segment in [2, 5] {
        pruned.delete(&pruned.prefix(segment), ".json");
    }
    assert_eq!(
        pruned.attached().missing(pruned.first()),
        pruned.ranges(&[2, 3, 4, 5])
    );
}

#[test]
fn segment_archived_after_failed_prune_is_not_a_gap() {
    let mut pruned = Pruned::new();
    let segment = pruned.store.reader().segments()[0];
    pruned
        .attached()
        .give_up(&pruned.store.reader(), segment)
        .unwrap();
    archive_and_prune(&mut pruned.store, &archive_on(&pruned.stored), usize::MAX).unwrap();
    pruned.delete(&format!("{:020}-", segment.first.0), ".blocks");
    assert_eq!(pruned.attached().lost(pruned.first()), [segment]);
}

#[test]
fn blocks_pruned_without_an_archive_are_not_expected_in_it() {
    let mut store = store_with(&SimDisk::new(1), &chain(30, &[], 1));
    let (reader, segment) = (store.reader(), store.reader().segments()[0]);
    NoArchive(&reader).give_up(segment).unwrap();
    store.prune(segment.end).unwrap();
    archive_and_prune(&mut store, &archive_on(&SimDisk::new(2)), usize::MAX).unwrap();
    assert!(matches!(
        NoArchive(&reader).check(),
        Err(AuditError::NotSet { .. })
    ));
    NoArchive(&reader).accept().unwrap();
    assert_eq!(NoArchive(&reader).check(), Ok(()));
}

#[test]
fn corrupt_record_stops_pruning_but_not_reads() {
    let pruned = Pruned::new();
    pruned
        .chain_folder()
        .open("archive.v1")
        .unwrap()
        .truncate(10)
        .unwrap();
    let (archive, reader) = (archive_on(&pruned.stored), pruned.store.reader());
    assert!(matches!(
        archive.attach(&reader, 7),
        Err(ArchiveError::Audit(AuditError::Record { .. }))
    ));
    assert!(pruned.unreadable(&archive).is_empty());
    assert!(archive.accept(&reader, 8).unwrap().is_empty());
    assert_eq!(pruned.attached().audit(pruned.first()), Ok(()));
}

#[test]
fn record_format_is_stable() {
    let text = r#"{"archive":{"marker":"archive-0000000000000007.id","location":"s3://b/p"},"gaps":[{"start":0,"end":5}],"failed":[5],"hashes":{"9":"0102030405060708"}}"#;
    let record: Record = serde_json::from_str(text).unwrap();
    assert_eq!(record.required(BlockNumber(9)).to_string(), "blocks 5 to 8");
    assert_eq!(serde_json::to_string(&record).unwrap(), text);
}
