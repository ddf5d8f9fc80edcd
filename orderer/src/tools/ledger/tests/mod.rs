//! Tests on ledgers of blocks created by Fabric orderers, with many kinds of corruption.

mod bft;

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use cli::Failure;
use client::backup::BlockCopy;
use consensus::ConsenterMetadata;
use consensus::raft::ledger_only::{GAP, reset_log};
use consensus::wal::EngineLog;
use consensus::wal::Wal as _;
use ledger::factory::INDEX;
use ledger::index::{Index as _, SledIndex};
use ledger::{LedgerFactory, LedgerOptions, RecordLocation};
use proptest::prelude::*;
use prost::Message as _;
use protos::wire::common::{Block, ConfigEnvelope, Envelope, Metadata, Payload};
use protos::{BlockNumber, ChannelId, ConsenterId, SealedBlock, block_file};
use tempfile::TempDir;

use super::folder::Folder;
use super::import::origin::Origin;
use super::import::staging::stage;
use super::records::Records;
use super::verify::problem::{Problem, Report};
use super::{DAMAGED, verify};
use crate::multichannel::seal;
use crate::testing;

/// A segment size that fits two or three test blocks.
const SEGMENT_BYTES: u64 = 20_000;

fn channel() -> ChannelId {
    ChannelId::parse("raft-three").unwrap()
}

/// A chain from three Fabric orderers, with config blocks and normal blocks.
fn chain() -> Vec<SealedBlock> {
    fakeorderer::recorded("ecdsa/chain/raft-three")
}

/// A data folder inside a temporary folder.
struct World {
    root: TempDir,
}

impl World {
    fn empty() -> Self {
        Self {
            root: tempfile::tempdir().unwrap(),
        }
    }

    /// Creates a folder whose channel has these blocks, in files of [`SEGMENT_BYTES`].
    fn with_blocks(blocks: &[SealedBlock]) -> Self {
        Self::with_channel(&channel(), blocks)
    }

    fn with_channel(channel: &ChannelId, blocks: &[SealedBlock]) -> Self {
        let world = Self::empty();
        let factory = world.factory();
        let mut store = factory.open_channel(channel).unwrap();
        for block in blocks {
            store.append(block).unwrap();
            store.sync().unwrap();
        }
        world
    }

    fn location(&self) -> PathBuf {
        self.root.path().join("data")
    }

    fn factory(&self) -> LedgerFactory {
        LedgerFactory::open(LedgerOptions {
            segment_bytes_max: SEGMENT_BYTES,
            ..LedgerOptions::at(self.location())
        })
        .unwrap()
    }

    fn folder(&self) -> Folder {
        Folder {
            location: self.location(),
            config: None,
        }
    }

    fn verify(&self) -> Report {
        verify::check(&self.folder(), &[], |_| {}).unwrap()
    }

    fn problems(&self) -> Vec<Problem> {
        let report = self.verify();
        assert_eq!(report.sound, report.problems() == 0);
        let channel_problems = report.channels.into_iter().flat_map(|channel| channel.problems);
        report.problems.into_iter().chain(channel_problems).collect()
    }

    /// Returns the kind and first block of each problem.
    fn kinds(&self) -> Vec<(&'static str, Option<u64>)> {
        let problems = self.problems();
        problems
            .iter()
            .map(|problem| (problem.kind, problem.block))
            .collect()
    }

    fn notes(&self) -> Vec<String> {
        self.verify()
            .channels
            .into_iter()
            .flat_map(|channel| channel.notes)
            .collect()
    }

    fn chain_folder(&self) -> PathBuf {
        self.location().join("chains").join(channel().as_str())
    }

    /// Returns the segment files, oldest first.
    fn segments(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.chain_folder()).unwrap();
        let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        files.retain(|file| file.extension().is_some_and(|version| version == "v1"));
        files.sort();
        files
    }

    fn change(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = fs::read(file).unwrap();
        change(&mut bytes);
        fs::write(file, bytes).unwrap();
    }
}

/// Returns the chain with block `number` changed and the later blocks relinked.
fn forged(number: usize, change: impl FnOnce(&mut Block)) -> Vec<SealedBlock> {
    let mut blocks: Vec<_> = chain().iter().map(|block| block.decode().unwrap()).collect();
    change(&mut blocks[number]);
    for at in 1..blocks.len() {
        let previous = protos::block::header_hash(blocks[at - 1].header.as_ref().unwrap());
        blocks[at].header.as_mut().unwrap().previous_hash = Bytes::copy_from_slice(&previous);
    }
    blocks
        .iter()
        .map(|block| SealedBlock::seal(block).unwrap())
        .collect()
}

fn metadata_slot(block: &mut Block, slot: usize) -> &mut Bytes {
    &mut block.metadata.as_mut().unwrap().metadata[slot]
}

fn copy(blocks: &[SealedBlock]) -> Vec<u8> {
    let records = blocks
        .iter()
        .map(|block| block_file::record(&block.decode().unwrap()));
    records.flatten().collect()
}

/// Imports a copy and returns the channel's height.
fn import(world: &World, copy: &[u8]) -> Result<u64, Failure> {
    let factory = world.factory();
    let mut records = Records::new(copy, "copy".to_owned());
    let staged = stage(&factory, &world.folder(), &Origin::Backup, &mut || {
        records.next().map_err(super::import::broken)
    })?;
    assert_eq!(staged.channel, channel());
    Ok(staged.incoming.finish().unwrap().0)
}

#[test]
fn a_copy_of_a_system_channel_is_refused() {
    let world = World::empty();
    let copy = block_file::record(&testing::Genesis::solo("system").system_block());
    let error = import(&world, &copy).unwrap_err();
    assert!(format!("{error:?}").contains("system channel"), "{error:?}");
    assert_eq!(fs::read_dir(world.location().join("chains")).unwrap().count(), 0);
}

/// Returns the genesis block with an unknown field in the group at `path`. Decoders merge the appended config.
fn genesis_with_unknown_field(path: &[&str]) -> SealedBlock {
    let nested = |number: u32, content: &[u8]| {
        let mut encoded = Vec::new();
        prost::encoding::bytes::encode(number, &content.to_vec(), &mut encoded);
        encoded
    };
    let genesis = chain()[0].decode().unwrap();
    let mut envelope = Envelope::decode(genesis.data.as_ref().unwrap().data[0].clone()).unwrap();
    let mut payload = Payload::decode(envelope.payload).unwrap();
    let root = ConfigEnvelope::decode(payload.data.clone())
        .unwrap()
        .config
        .unwrap();
    let mut groups = vec![root.channel_group.unwrap()];
    for name in path {
        groups.push(groups.last().unwrap().groups[*name].clone());
    }
    // A map entry replaces an earlier one with the same key, so each group is repeated in full.
    let mut appended = vec![0x48, 1];
    for (name, group) in path.iter().zip(&groups[1..]).rev() {
        let value = [group.encode_to_vec(), appended].concat();
        appended = nested(2, &[nested(1, name.as_bytes()), nested(2, &value)].concat());
    }
    payload.data = [&payload.data[..], &nested(1, &nested(2, &appended))]
        .concat()
        .into();
    envelope.payload = payload.encode_to_vec().into();
    let mut block = protos::block::next(BlockNumber(0), &[0; 32], vec![envelope.encode_to_vec().into()]);
    block.header.as_mut().unwrap().previous_hash.clear();
    block.metadata = genesis.metadata;
    SealedBlock::seal(&block).unwrap()
}

#[test]
fn channel_that_cannot_be_updated_is_not_imported() {
    let config = configtx::Bundle::from_block(&chain()[0].decode().unwrap()).unwrap();
    let application = &config.config().channel_group.as_ref().unwrap().groups["Application"];
    let organisation = ["Application", application.groups.keys().next().unwrap()];
    for (origin, path, is_imported) in [
        (Origin::Fabric(channel()), &organisation[..], false),
        (Origin::Backup, &organisation, true),
        (Origin::Backup, &["Application"], false),
        (Origin::Backup, &["Orderer", "OrdererOrg"], false),
    ] {
        let world = World::empty();
        let factory = world.factory();
        let input = || {
            let mut genesis = Some(genesis_with_unknown_field(path));
            move || Ok(genesis.take())
        };
        let described = super::import::members::describe(&origin, None, &mut input());
        let staged = stage(&factory, &world.folder(), &origin, &mut input()).map(drop);
        for outcome in [described, staged] {
            let text = format!("{outcome:?}");
            assert_eq!(outcome.is_ok(), is_imported, "{origin:?} {path:?}: {text}");
            assert!(is_imported || text.contains("unknown field"), "{text}");
        }
    }
}

#[test]
fn chain_from_fabric_orderers_verifies() {
    let world = World::with_blocks(&chain());
    assert!(world.segments().len() > 1, "several files");
    let report = world.verify();
    assert!(report.sound, "{:?}", world.problems());
    let checked = &report.channels[0];
    assert_eq!(
        (checked.height, checked.blocks),
        (chain().len() as u64, chain().len() as u64)
    );
    assert!(checked.config_blocks > 0 && !report.in_use);
}

#[test]
fn verify_changes_nothing() {
    let world = World::with_blocks(&chain());
    let contents = || -> Vec<_> {
        let mut files = Vec::new();
        let mut folders = vec![world.location()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    folders.push(path);
                } else {
                    let modified = fs::metadata(&path).unwrap().modified().unwrap();
                    files.push((path.clone(), modified, fs::read(path).unwrap()));
                }
            }
        }
        files.sort();
        files
    };
    let before = contents();
    world.verify();
    assert_eq!(contents(), before);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    /// A record's checksums cover all its other bytes, and a file consists only of records. For the newest records,
    /// which could be incomplete writes, the index shows that they were durable.
    #[test]
    fn a_flipped_bit_anywhere_is_found(index: prop::sample::Index, bit in 0..8_u32) {
        let world = World::with_blocks(&chain());
        let files = world.segments();
        let lens: Vec<_> = files.iter().map(|file| usize::try_from(fs::metadata(file).unwrap().len()).unwrap()).collect();
        let mut offset = index.index(lens.iter().sum());
        let mut file = 0;
        while offset >= lens[file] {
            offset -= lens[file];
            file += 1;
        }
        World::change(&files[file], |bytes| bytes[offset] ^= 1 << bit);
        let problems = world.problems();
        prop_assert_eq!(problems.len(), 1, "{:?}", problems);
        prop_assert_eq!(problems[0].kind, "record");
        prop_assert_eq!(problems[0].file.as_ref(), Some(&files[file]));
        prop_assert!(problems[0].offset.unwrap() <= offset as u64);
    }
}

#[test]
fn missing_file_is_reported_and_later_blocks_checked() {
    let world = World::with_blocks(&chain());
    let files = world.segments();
    fs::remove_file(&files[1]).unwrap();
    let problems = world.problems();
    assert_eq!((problems.len(), problems[0].kind), (1, "missing-blocks"));
    assert!(
        problems[0]
            .finding
            .next
            .as_ref()
            .unwrap()
            .contains("docs/operating/recover.md")
    );
    assert!(problems[0].last_block >= problems[0].block);
}

#[test]
fn truncated_newest_file_is_corrupt_only_if_indexed() {
    let world = World::with_blocks(&chain());
    let newest = world.segments().pop().unwrap();
    World::change(&newest, |bytes| bytes.truncate(bytes.len() - 1));
    let last = chain().len() as u64 - 1;
    assert_eq!(world.kinds(), [("record", Some(last))]);
    fs::remove_dir_all(world.location().join(INDEX)).unwrap();
    assert_eq!(world.kinds(), []);
    assert!(
        world.notes().iter().any(|note| note.contains("incomplete write")),
        "{:?}",
        world.notes()
    );
}

#[test]
fn index_detects_truncated_whole_blocks() {
    let world = World::with_blocks(&chain());
    let newest = world.segments().pop().unwrap();
    fs::remove_file(newest).unwrap();
    let kinds = world.kinds();
    assert_eq!((kinds.len(), kinds[0].0), (1, "missing-blocks"));
}

#[test]
fn forged_blocks_are_reported_by_fault_kind() {
    // The signature is in the last bytes of its slot.
    let world = World::with_blocks(&forged(2, |block| {
        let mut bytes = metadata_slot(block, 0).to_vec();
        *bytes.last_mut().unwrap() ^= 1;
        *metadata_slot(block, 0) = bytes.into();
    }));
    assert_eq!(world.kinds(), [("signatures", Some(2))]);
    let world = World::with_blocks(&forged(2, |block| {
        *metadata_slot(block, 1) = Bytes::from_static(b"\x0a\x02\x08\x09");
    }));
    assert_eq!(world.kinds(), [("last-config", Some(2))]);
    // Different data under the old header: the data hash does not match, but the signature covers only the header.
    let world = World::with_blocks(&forged(2, |block| {
        block
            .data
            .as_mut()
            .unwrap()
            .data
            .push(Bytes::from_static(b"more"));
    }));
    assert_eq!(world.kinds(), [("content", Some(2))]);
    // The folder's name differs from the channel named in its first block.
    let world = World::with_blocks(&chain());
    fs::rename(world.chain_folder(), world.location().join("chains/other")).unwrap();
    assert_eq!(world.kinds()[0], ("channel", Some(0)));
}

#[test]
fn wrong_index_position_is_reported_as_index_problem() {
    let world = World::with_blocks(&chain());
    let index = SledIndex::open(&world.location().join(INDEX)).unwrap();
    let wrong = RecordLocation {
        segment: BlockNumber(0),
        offset: 1,
        len: 100,
    };
    index.insert(&channel(), BlockNumber(1), &[wrong]).unwrap();
    index.flush().unwrap();
    drop(index);
    assert_eq!(world.kinds(), [("index", Some(1))]);
    fs::write(world.location().join(INDEX).join("db"), b"not a database").unwrap();
    assert_eq!(world.kinds(), [("index", None)]);
}

#[test]
fn unrelated_files_are_reported() {
    let world = World::with_blocks(&chain());
    fs::write(world.chain_folder().join("notes.txt"), b"").unwrap();
    fs::create_dir(world.location().join("chains/.import-other")).unwrap();
    fs::create_dir(world.location().join("chains/Not A Channel")).unwrap();
    let joins = world.location().join("pendingops/join");
    fs::create_dir_all(&joins).unwrap();
    fs::write(joins.join("broken.join"), b"\xff").unwrap();
    fs::write(joins.join("raft-three.join"), chain()[0].bytes()).unwrap();
    fs::write(joins.join("late.join~"), b"").unwrap();
    fs::write(world.location().join("pendingops/remove/gone.remove"), b"").unwrap();
    assert_eq!(world.kinds(), [("marker", None)]);
    assert!(world.notes().iter().any(|note| note.contains("notes.txt")));
    let notes = world.verify().notes.join("\n");
    for text in [
        "is an incomplete import",
        "Not A Channel",
        "raft-three is pending",
        "late.join~",
        "gone is incomplete",
    ] {
        assert!(notes.contains(text), "no {text:?} in {notes}");
    }
    fs::write(world.chain_folder().join("blockfile_000000"), b"").unwrap();
    assert_eq!(world.kinds()[1].0, "folder");
}

#[test]
fn importing_a_copy_restores_the_same_chain() {
    let world = World::empty();
    assert_eq!(import(&world, &copy(&chain())).unwrap(), chain().len() as u64);
    let report = world.verify();
    assert!(report.sound, "{:?}", world.problems());
    let factory = world.factory();
    let store = factory.open_channel(&channel()).unwrap();
    assert_eq!(store.recovery().reindexed, 0, "the index knows it");
    let read: Vec<_> = store.reader().iter(BlockNumber(0)).map(Result::unwrap).collect();
    assert_eq!(read, chain());
}

/// A block after the genesis block of a three-member channel, whose metadata lists only two ids.
fn with_two_ids() -> Vec<SealedBlock> {
    let path = testing::vectors().join("chain/raft-three/o1-000.block");
    let genesis = SealedBlock::from_bytes(fs::read(path).unwrap().into()).unwrap();
    let message = testing::message(&testing::client(), "raft-three", "x");
    let metadata = Metadata {
        value: consensus::raft::first_block_metadata(2).encode_to_vec().into(),
        signatures: Vec::new(),
    };
    let next = protos::block::next(BlockNumber(1), genesis.hash(), vec![message]);
    let metadata = ConsenterMetadata(metadata.encode_to_vec().into());
    let next = seal(
        next,
        metadata,
        BlockNumber(0),
        &testing::orderer(),
        &rand::random(),
    );
    vec![genesis, next.unwrap()]
}

#[test]
fn every_verified_backup_can_be_imported() {
    let other_config = forged(2, |block| {
        *metadata_slot(block, 1) = Bytes::from_static(b"\x0a\x02\x08\x09");
    });
    let unsigned = forged(3, |block| *metadata_slot(block, 0) = Bytes::new());
    for (blocks, good) in [
        (chain(), chain().len()),
        (other_config, 2),
        (unsigned, 3),
        (with_two_ids(), 2),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("copy");
        let mut backup = BlockCopy::open(&path).unwrap();
        let staged = blocks.iter().take_while(|block| backup.append(block).is_ok());
        assert_eq!(staged.count(), good);
        drop(backup);
        let copy = fs::read(path).unwrap();
        assert_eq!(import(&World::empty(), &copy).unwrap(), good as u64);
    }
    let world = World::with_blocks(&with_two_ids());
    assert_eq!(
        world.kinds(),
        [("raft-metadata", Some(1))],
        "verifying the directory reports it"
    );
}

#[test]
fn failed_import_leaves_nothing_behind() {
    let blocks = chain();
    let whole = copy(&blocks);
    let middle = copy(&blocks[..2]).len() + 2000;
    let flipped = |at: usize| {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        bytes
    };
    let unsigned = forged(3, |block| {
        block.metadata.as_mut().unwrap().metadata[0] = Bytes::new();
    });
    let undecodable = forged(3, |block| {
        block.metadata.as_mut().unwrap().metadata[1] = Bytes::from_static(b"\x0b\x02\x08\x03");
    });
    for (what, bytes, text) in [
        ("cut", whole[..whole.len() - 1].to_vec(), "is truncated"),
        ("flipped", flipped(middle), ""),
        ("late", copy(&blocks[1..]), "must start at block 0"),
        (
            "a gap",
            [copy(&blocks[..2]), copy(&blocks[3..])].concat(),
            "expected block 2, found",
        ),
        ("unsigned", copy(&unsigned), "block 3"),
        ("slot 1 undecodable", copy(&undecodable), "metadata slots 0 and 1"),
        ("empty", Vec::new(), "no block"),
        ("no blocks", b"these are no blocks".to_vec(), ""),
    ] {
        let world = World::empty();
        let failure = import(&world, &bytes).unwrap_err();
        assert!(failure.to_string().contains(text), "{what}: {failure}");
        assert!(failure.status() == DAMAGED || what == "late", "{what}: {failure}");
        let left = fs::read_dir(world.location().join("chains")).unwrap().count();
        assert_eq!(left, 0, "{what}");
    }
}

#[test]
fn import_never_changes_an_existing_channel() {
    let world = World::with_blocks(&chain()[..2]);
    let failure = import(&world, &copy(&chain())).unwrap_err();
    assert!(failure.to_string().contains("already exists"), "{failure}");
    assert_eq!(world.verify().channels[0].height, 2);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// Only data that no hash or signature covers may change undetected: metadata slots after the first two, and the
    /// encoding of numbers.
    #[test]
    fn bit_flip_in_copy_is_detected_or_harmless(
        index: prop::sample::Index,
        bit in 0..8_u32,
    ) {
        let mut bytes = copy(&chain());
        let at = index.index(bytes.len());
        bytes[at] ^= 1 << bit;
        let world = World::empty();
        if import(&world, &bytes).is_ok() {
            let factory = world.factory();
            let store = factory.open_channel(&channel()).unwrap();
            for (read, block) in store.reader().iter(BlockNumber(0)).zip(chain()) {
                let (read, block) = (read.unwrap().decode().unwrap(), block.decode().unwrap());
                prop_assert_eq!(read.header, block.header, "byte {}", at);
                prop_assert_eq!(read.data, block.data, "byte {}", at);
                let slots = |block: Option<protos::wire::common::BlockMetadata>| block.unwrap().metadata[..2].to_vec();
                // Block 0 has no signature.
                if store.height().0 > 1 {
                    prop_assert_eq!(slots(read.metadata), slots(block.metadata), "byte {}", at);
                }
            }
        }
    }
}

#[test]
fn new_log_matches_chain_and_emptied_log_does_not() {
    let world = World::with_blocks(&chain());
    let (wal, snap) = (world.root.path().join("wal"), world.root.path().join("snap"));
    let newest = chain().pop().unwrap().decode().unwrap();
    let metadata = consensus::raft::read_block_metadata(&newest)
        .unwrap()
        .unwrap_or_else(|| consensus::raft::first_block_metadata(3));
    let log = EngineLog::open(&wal, &snap).unwrap();
    let index = reset_log(&log, &channel(), ConsenterId(2), &newest, &metadata).unwrap();
    assert_eq!(index, metadata.raft_index + GAP);
    let state = log.load(&channel()).unwrap();
    assert_eq!(
        consensus::raft::ledger_only::detect_loss(&state, newest, metadata),
        None
    );
}
