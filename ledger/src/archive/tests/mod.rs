mod audit;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use protos::Height;
use protos::block::{self, Hash};

use super::*;
use crate::disk::SimDisk;
use crate::index::MemoryIndex;
use crate::{BlockStore, InspectedRecord, Inspection, LedgerFactory, LedgerOptions, ReadError};

/// Gives each object several parts.
const SMALL_PARTS: usize = 200;

fn channel() -> ChannelId {
    ChannelId::parse("one").unwrap()
}

/// Builds a chain whose config blocks are those in `configs`. Different values of `fill` produce different hashes.
fn chain(count: u64, configs: &[u64], fill: u8) -> Vec<SealedBlock> {
    let (mut previous, mut config): (Hash, _) = ([0; 32], 0);
    let block = |number: u64| {
        config = if configs.contains(&number) { number } else { config };
        let entry = Bytes::from(vec![fill; 20 + usize::try_from(number % 5).unwrap() * 30]);
        let mut block = block::next(BlockNumber(number), &previous, vec![entry]);
        let value = block::orderer_metadata_value(BlockNumber(config), Bytes::new());
        block::set_signatures(&mut block, BlockNumber(config), value, Vec::new());
        let block = SealedBlock::seal(&block).unwrap();
        previous = *block.hash();
        block
    };
    (0..count).map(block).collect()
}

fn factory(disk: &SimDisk, index: &Arc<MemoryIndex>) -> LedgerFactory {
    let options = LedgerOptions {
        segment_bytes_max: 700,
        cache_bytes_max: 300,
        ..LedgerOptions::at("")
    };
    LedgerFactory::open_on(&disk.root(), Arc::clone(index) as _, options).unwrap()
}

fn store_with(disk: &SimDisk, blocks: &[SealedBlock]) -> BlockStore {
    let mut store = factory(disk, &Arc::default()).open_channel(&channel()).unwrap();
    for block in blocks {
        store.append(block).unwrap();
    }
    store.sync().unwrap();
    store
}

fn archive_on(disk: &SimDisk) -> ChannelArchive {
    Archive::with_part_bytes(FolderStore(disk.root()), SMALL_PARTS).channel(channel())
}

/// Acts like a node: archives all closed segments, and prunes the confirmed ones.
fn archive_and_prune(
    store: &mut BlockStore,
    archive: &ChannelArchive,
    segments: usize,
) -> Result<(), Box<dyn std::error::Error>> {
    let reader = store.reader();
    let distinct = reader.tip()?.map_or(0, |tip| {
        u64::from_be_bytes(ShortHash::from_hash(tip.hash()).to_bytes())
    });
    archive.attach(&reader, distinct)?;
    while let Some(segment) = archive.next_to_write(&reader) {
        archive.write(&reader, segment)?;
    }
    for segment in closed(&reader).into_iter().take(segments) {
        archive.audit(reader.first())?;
        archive.confirm(segment)?;
        archive.prepare_pruning(&reader, segment)?;
        store.prune(segment.end)?;
    }
    Ok(())
}

fn numbers(blocks: &[BlockNumber]) -> Vec<u64> {
    blocks.iter().map(|number| number.0).collect()
}

#[test]
fn pruning_keeps_blocks_that_identify_and_verify_the_chain() {
    let (disk, blocks) = (SimDisk::new(1), chain(40, &[7, 8, 20], 1));
    let mut store = store_with(&disk, &blocks);
    archive_and_prune(&mut store, &archive_on(&SimDisk::new(1)), usize::MAX).unwrap();
    let (reader, first) = (store.reader(), store.reader().first().0);
    assert!(first > 30);
    assert_eq!(numbers(&reader.kept()), [0, 1, 6, 7, 8, 19, 20, first - 1]);
    assert_eq!(reader.height(), Height(40));
    assert!(matches!(
        reader.get(BlockNumber(2)),
        Err(ReadError::Pruned { .. })
    ));
    assert!(store.prune(BlockNumber(40)).is_err(), "the newest segment stays");
    let folder = disk.root().folder("chains").unwrap().folder("one").unwrap();
    assert_eq!(
        folder.list().unwrap().len(),
        8 + 4,
        "those, the mark, the anchor, the record of the archive and a segment"
    );
    let inspection = Inspection::open(folder).unwrap();
    assert_eq!(inspection.first().0, first);
    let intact = inspection.map(|found| matches!(found, Ok(InspectedRecord::Block { .. })));
    assert_eq!(
        intact.collect::<Vec<_>>(),
        vec![true; usize::try_from(40 - first).unwrap()]
    );
}

#[test]
fn pruned_chain_without_segments_does_not_resume() {
    let disk = SimDisk::new(1);
    let mut store = store_with(&disk, &chain(20, &[], 1));
    archive_and_prune(&mut store, &archive_on(&SimDisk::new(1)), usize::MAX).unwrap();
    let first = store.reader().first();
    drop(store);
    let folder = disk.root().folder("chains").unwrap().folder("one").unwrap();
    folder.remove_file(&crate::segment::file_name(first)).unwrap();
    let error = factory(&disk, &Arc::default())
        .open_channel(&channel())
        .unwrap_err();
    assert_eq!(error.corruption().unwrap().block, first);
}

#[test]
fn repair_does_not_restore_a_pruned_segment() {
    let disk = SimDisk::new(1);
    let mut store = store_with(&disk, &chain(20, &[], 1));
    let mut repair = store.begin_repair(BlockNumber(0)).unwrap();
    assert_eq!(repair.next_gap().unwrap(), None);
    archive_and_prune(&mut store, &archive_on(&SimDisk::new(1)), 2).unwrap();
    let segments = store.reader().segments();
    store.finish_repair(repair).unwrap();
    assert_eq!(store.reader().segments(), segments);
    assert!(store.begin_repair(BlockNumber(2)).is_err());
}

#[test]
fn pruned_chain_is_created_atomically_and_can_grow() {
    let blocks = chain(30, &[9], 1);
    let kept: Vec<_> = [0, 1, 8, 9, 20].map(|number| blocks[number].clone()).into();
    let mut created = 0;
    for seed in 0..120 {
        let (disk, index) = (SimDisk::new(seed), Arc::default());
        let ledgers = factory(&disk, &index);
        disk.stop_after(seed % 60);
        let is_done = ledgers.create_pruned(&channel(), &kept, &[]).is_ok();
        disk.crash();
        let ledgers = factory(&disk, &index);
        if ledgers.channels().is_empty() {
            assert!(!is_done, "seed {seed}");
            assert_eq!(ledgers.create_pruned(&channel(), &kept, &[]).unwrap(), Height(21));
        } else {
            created += 1;
        }
        let mut store = ledgers.open_channel(&channel()).unwrap();
        assert_eq!(store.reader().tip().unwrap().as_ref(), kept.last());
        assert!(store.append(&chain(22, &[], 2)[21]).is_err(), "it must link");
        for block in &blocks[21..] {
            store.append(block).unwrap();
        }
        store.sync().unwrap();
        drop(store);
        let reader = ledgers.open_channel(&channel()).unwrap().reader();
        assert_eq!(numbers(&reader.kept()), [0, 1, 8, 9, 20]);
        let read: Vec<_> = reader.iter(BlockNumber(20)).map(Result::unwrap).collect();
        assert_eq!(read, blocks[20..]);
    }
    assert!((10..110).contains(&created), "{created}");
}

#[test]
fn same_named_chains_in_one_archive_are_distinguished() {
    let shared = SimDisk::new(1);
    let chains = [1, 2].map(|fill| chain(20, &[], fill));
    let mut stores = chains
        .each_ref()
        .map(|blocks| store_with(&SimDisk::new(1), blocks));
    for store in &mut stores {
        archive_and_prune(store, &archive_on(&shared), usize::MAX).unwrap();
    }
    for (store, blocks) in stores.iter().zip(&chains) {
        let archive = archive_on(&shared);
        archive.list(&store.reader()).unwrap();
        assert_eq!(archive.read(BlockNumber(5), 1).unwrap(), blocks[5..6]);
    }
}

#[test]
fn flipped_bits_in_archive_are_detected() {
    let (stored, blocks) = (SimDisk::new(1), chain(6, &[], 1));
    let store = store_with(&SimDisk::new(1), &blocks);
    let (reader, segment) = (store.reader(), store.reader().segments()[0]);
    archive_on(&stored).write(&reader, segment).unwrap();
    let folder = stored.root().folder("one").unwrap();
    for entry in folder.list().unwrap() {
        let is_object = Span::parse(&entry.name).is_none();
        for offset in 0..folder.open(&entry.name).unwrap().len().unwrap() {
            let damaged = stored.copy();
            damaged
                .flip_bit(&Path::new("/sim/one").join(&entry.name), offset, 0)
                .unwrap();
            let archive = archive_on(&damaged);
            archive.list(&reader).unwrap();
            let is_confirmed = archive.confirm(segment).is_ok();
            assert!(!(is_object && is_confirmed), "byte {offset}");
            for block in &blocks[..usize::try_from(segment.end.0).unwrap()] {
                match archive.read(block.number(), 1) {
                    Ok(read) => assert_eq!(read, std::slice::from_ref(block)),
                    Err(error) => assert!(!is_confirmed, "byte {offset}: {error}"),
                }
            }
        }
    }
}

#[test]
fn object_names_and_manifest_format_are_stable() {
    let stored = SimDisk::new(1);
    let reader = store_with(&SimDisk::new(1), &chain(6, &[], 1)).reader();
    archive_on(&stored).write(&reader, reader.segments()[0]).unwrap();
    let store = FolderStore(stored.root());
    let names = store.list(&channel()).unwrap();
    let manifest = names.iter().find(|name| Span::parse(name).is_some()).unwrap();
    let text = store.read(&channel(), manifest, 0..10_000).unwrap();
    let found = format!("{manifest}\n{}\n", String::from_utf8_lossy(&text));
    assert_eq!(found, include_str!("../manifest.txt"), "\n{found}");
}

/// A store that is temporarily unreachable, or acknowledges writes that it has not stored.
#[derive(Debug)]
struct Unreliable {
    store: FolderStore,
    is_lost: Arc<AtomicBool>,
    swallows: Arc<AtomicBool>,
}

impl Unreliable {
    fn reach(&self) -> io::Result<&FolderStore> {
        let exists = !self.is_lost.load(Ordering::Relaxed);
        exists
            .then_some(&self.store)
            .ok_or(io::ErrorKind::TimedOut.into())
    }
}

impl ObjectStore for Unreliable {
    fn create(&self, channel: &ChannelId, name: &str, bytes: Bytes) -> io::Result<()> {
        if self.swallows.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.reach()?.create(channel, name, bytes)
    }

    fn read(&self, channel: &ChannelId, name: &str, range: Range<u64>) -> io::Result<Bytes> {
        self.reach()?.read(channel, name, range)
    }

    fn list(&self, channel: &ChannelId) -> io::Result<Vec<String>> {
        self.reach()?.list(channel)
    }

    fn location(&self) -> String {
        self.store.location()
    }
}

struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

/// A node whose two disks lose power at random, and whose archive is sometimes unreachable.
struct SimNode {
    random: Random,
    disk: SimDisk,
    stored: SimDisk,
    index: Arc<MemoryIndex>,
    blocks: Vec<SealedBlock>,
    configs: Vec<u64>,
    /// The first block that the node ever had in a segment.
    joined: u64,
    durable: u64,
}

impl SimNode {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let configs: Vec<_> = (1..60).filter(|_| random.below(9) == 0).collect();
        let joined = random.below(2) * (2 + random.below(15));
        let node = Self {
            random,
            disk: SimDisk::new(seed),
            stored: SimDisk::new(!seed),
            index: Arc::default(),
            blocks: chain(60, &configs, 1),
            configs,
            joined,
            durable: joined,
        };
        let kept = node.blocks.iter().take(usize::try_from(joined).unwrap());
        let kept = kept.filter(|block| node.stays(block.number().0, joined));
        let kept: Vec<_> = kept.cloned().collect();
        factory(&node.disk, &node.index)
            .create_pruned(&channel(), &kept, &[])
            .unwrap();
        node
    }

    fn stays(&self, number: u64, first: u64) -> bool {
        let verifies = self.configs.contains(&number) || self.configs.contains(&(number + 1));
        number <= 1 || verifies || number + 1 >= first
    }

    /// Starts the node, checks the stored data, does some work and simulates a power loss. Returns the first block at
    /// startup.
    fn run(&mut self) -> u64 {
        let ledgers = factory(&self.disk, &self.index);
        let mut store = ledgers.open_channel(&channel()).unwrap();
        let first = store.reader().first().0;
        self.check(&store);
        let (is_lost, swallows) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
        let archive = Archive::with_part_bytes(
            Unreliable {
                store: FolderStore(self.stored.root()),
                is_lost: Arc::clone(&is_lost),
                swallows: Arc::clone(&swallows),
            },
            SMALL_PARTS,
        );
        let archive = archive.channel(channel());
        self.disk.stop_after(self.random.below(80));
        self.stored.stop_after(self.random.below(120));
        for _ in 0..3 {
            is_lost.store(self.random.below(5) == 0, Ordering::Relaxed);
            swallows.store(self.random.below(8) == 0, Ordering::Relaxed);
            let next = usize::try_from(store.next_number().0).unwrap();
            let count = usize::try_from(self.random.below(9)).unwrap();
            let mut more = self.blocks.iter().skip(next).take(count);
            if more.all(|block| store.append(block).is_ok()) && store.sync().is_ok() {
                self.durable = store.height().0;
            }
            let segments = usize::try_from(self.random.below(4)).unwrap();
            let _ = archive_and_prune(&mut store, &archive, segments);
        }
        self.disk.crash();
        self.stored.crash();
        if self.random.below(3) == 0 {
            self.index = Arc::default();
        }
        first
    }

    fn check(&self, store: &BlockStore) {
        let (reader, archive) = (store.reader(), archive_on(&self.stored));
        assert!(reader.height().0 >= self.durable && store.recovery().damaged.is_empty());
        archive.list(&reader).unwrap();
        assert_eq!(archive.audit(reader.first()), Ok(()));
        for block in &self.blocks[..usize::try_from(reader.height().0).unwrap()] {
            let number = block.number();
            match reader.get(number) {
                Ok(found) => assert_eq!(found.as_ref(), Some(block)),
                Err(ReadError::Pruned { first, .. }) => {
                    assert!(!self.stays(number.0, first.0), "block {number}");
                }
                Err(error) => panic!("{error}"),
            }
            if (self.joined..reader.first().0).contains(&number.0) {
                assert_eq!(archive.read(number, 1).unwrap(), std::slice::from_ref(block));
            }
        }
        let folder = self.disk.root().folder("chains").unwrap().folder("one").unwrap();
        assert!(crate::segment::list(&*folder).unwrap().leftovers.is_empty());
    }
}

#[test]
fn retained_blocks_survive_crashes_and_archive_outages() {
    run_seeds(300);
}

#[test]
#[ignore = "takes a minute; run `cargo test -p ledger --lib 5000_seeds -- --ignored`"]
fn nothing_is_missing_in_5000_seeds() {
    run_seeds(5_000);
}

fn run_seeds(seeds: u64) {
    let mut pruned = 0;
    for seed in 0..seeds {
        let lived = std::panic::catch_unwind(|| {
            let mut node = SimNode::new(seed);
            (0..6).map(|_| node.run()).max() > Some(node.joined)
        });
        pruned += u64::from(lived.unwrap_or_else(|_| panic!("seed {seed}")));
    }
    assert!(pruned > seeds * 2 / 3, "{pruned} were pruned");
}

#[test]
fn decoded_blocks_do_not_keep_their_part_in_memory() {
    let blocks = chain(3, &[], 1);
    let reader = store_with(&SimDisk::new(1), &blocks).reader();
    let span = archive_on(&SimDisk::new(1))
        .span(&reader, reader.segments()[0])
        .unwrap();
    let mut builder = ObjectBuilder::new(PART_BYTES);
    for block in &blocks {
        builder.push(block).unwrap();
    }
    let (manifest, bytes) = builder.finish(&span);
    let decoded = manifest.parts[0].blocks(bytes.clone()).unwrap();
    assert!(bytes.is_unique());
    assert_eq!(decoded, blocks);
}
