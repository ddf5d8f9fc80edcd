//! Tests of the data folder on the real file system, with an on-disk index.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use bytes::Bytes;
use ledger::disk::RealDisk;
use ledger::factory::INDEX;
use ledger::{BlockStore, FactoryError, FolderFault, IndexState, LedgerFactory, LedgerOptions, RemoveError};
use protos::{BlockNumber, ChannelId, Height, SealedBlock};

fn channel(name: &str) -> ChannelId {
    ChannelId::parse(name).unwrap()
}

fn options(location: &Path) -> LedgerOptions {
    LedgerOptions {
        segment_bytes_max: 20_000,
        cache_bytes_max: 2000,
        ..LedgerOptions::at(location)
    }
}

fn open(location: &Path) -> LedgerFactory {
    LedgerFactory::open(options(location)).unwrap()
}

/// Appends `count` blocks of just over 100 bytes, in groups of ten.
fn grow(store: &mut BlockStore, count: u64) {
    let tip = store.reader().tip().unwrap();
    let mut previous = tip.map_or([0; 32], |block| *block.hash());
    for _ in 0..count {
        let number = store.next_number();
        let block = protos::block::next(number, &previous, vec![Bytes::from(vec![3; 100])]);
        let sealed = SealedBlock::seal(&block).unwrap();
        previous = *sealed.hash();
        store.append(&sealed).unwrap();
        if number.0.is_multiple_of(10) {
            store.sync().unwrap();
        }
    }
    store.sync().unwrap();
}

fn read(store: &BlockStore) -> usize {
    let blocks = store.reader().iter(BlockNumber(0));
    blocks.map(Result::unwrap).count()
}

#[test]
fn the_real_disk_passes_the_suite() {
    let folder = tempfile::tempdir().unwrap();
    let mut count = 0;
    ledger::suite::run(|| {
        count += 1;
        RealDisk::open(&folder.path().join(format!("{count}/with/parents"))).unwrap()
    });
}

#[test]
fn reopening_a_folder_rereads_no_blocks() {
    let folder = tempfile::tempdir().unwrap();
    for round in 1..4 {
        let factory = open(folder.path());
        assert_eq!(factory.index_state(), &IndexState::Opened);
        for name in ["one", "two"] {
            let mut store = factory.open_channel(&channel(name)).unwrap();
            assert_eq!(store.recovery().reindexed, 0, "round {round}, {name}");
            grow(&mut store, 500);
            assert_eq!(read(&store), 500 * round);
        }
    }
}

#[test]
fn missing_or_corrupt_index_is_rebuilt() {
    let folder = tempfile::tempdir().unwrap();
    grow(
        &mut open(folder.path()).open_channel(&channel("one")).unwrap(),
        2000,
    );
    let index = folder.path().join(INDEX);
    let database = index.join("db");
    let len = fs::metadata(&database).unwrap().len();
    let corrupt: [&dyn Fn(); 3] = [
        &|| fs::remove_dir_all(&index).unwrap(),
        &|| fs::write(&database, vec![0xa5; usize::try_from(len).unwrap()]).unwrap(),
        &|| {
            let file = fs::File::options().write(true).open(&database).unwrap();
            file.set_len(len / 3).unwrap();
        },
    ];
    for (round, corrupt) in corrupt.iter().enumerate() {
        corrupt();
        let factory = open(folder.path());
        let state = factory.index_state();
        assert!(
            !matches!(state, IndexState::InMemory { .. }),
            "round {round}: {state:?}"
        );
        let store = factory.open_channel(&channel("one")).unwrap();
        assert!(store.recovery().reindexed > 0, "round {round}: {state:?}");
        assert_eq!(read(&store), 2000);
        drop((store, factory));
        let factory = open(folder.path());
        let store = factory.open_channel(&channel("one")).unwrap();
        let again = store.recovery().reindexed;
        assert_eq!(again, 0, "round {round}: {:?}", factory.index_state());
    }
}

#[test]
fn second_open_of_locked_folder_fails() {
    let folder = tempfile::tempdir().unwrap();
    let first = open(folder.path());
    let error = LedgerFactory::open(options(folder.path())).unwrap_err();
    assert!(matches!(error, FactoryError::Locked { .. }));
    let text = format!("{} is in use by another process", folder.path().display());
    assert_eq!(error.to_string(), text);
    drop(first);
    open(folder.path());
}

#[test]
fn created_files_are_private_to_owner() {
    let folder = tempfile::tempdir().unwrap();
    let location = folder.path().join("a/b");
    grow(&mut open(&location).open_channel(&channel("one")).unwrap(), 5);
    let mut to_visit = vec![folder.path().join("a")];
    while let Some(path) = to_visit.pop() {
        let data = fs::metadata(&path).unwrap();
        assert_eq!(data.permissions().mode() & 0o077, 0, "{}", path.display());
        // sled chooses its own file modes, but their folder is private.
        if data.is_dir() && !path.ends_with(INDEX) {
            to_visit.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        }
    }
}

/// Returns every path under `root`, together with its content.
fn snapshot(root: &Path) -> Vec<(String, Vec<u8>)> {
    let mut all = Vec::new();
    let mut to_visit = vec![root.to_owned()];
    while let Some(path) = to_visit.pop() {
        if path.is_dir() {
            to_visit.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            all.push((path.display().to_string(), Vec::new()));
        } else {
            all.push((path.display().to_string(), fs::read(&path).unwrap()));
        }
    }
    all.sort();
    all
}

#[test]
fn fabric_channel_folder_is_rejected_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let foreign = folder.path().join("chains/theirs");
    fs::create_dir_all(&foreign).unwrap();
    fs::write(foreign.join("blockfile_000000"), b"blocks").unwrap();
    fs::create_dir_all(folder.path().join("pendingops/remove")).unwrap();
    // The Fabric channel was copied into an Ordain data folder.
    fs::write(folder.path().join("ordain.lock"), b"").unwrap();
    for marked in [false, true] {
        if marked {
            fs::write(folder.path().join("pendingops/remove/theirs.remove"), b"").unwrap();
        }
        let before = snapshot(&foreign);
        let factory = open(folder.path());
        assert_eq!(factory.channels(), [channel("theirs")]);
        let text = factory.open_channel(&channel("theirs")).unwrap_err().to_string();
        assert!(
            text.contains("chains/theirs/blockfile_000000 is a Fabric block file"),
            "{text}"
        );
        assert!(matches!(
            factory.remove(&channel("theirs")),
            Err(RemoveError::Folder {
                source: FolderFault::Foreign { .. },
                ..
            })
        ));
        grow(&mut factory.open_channel(&channel("ours")).unwrap(), 3);
        factory.remove(&channel("ours")).unwrap();
        assert_eq!(snapshot(&foreign), before);
    }
}

#[test]
fn fabric_data_folder_is_rejected_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let chain = folder.path().join("chains/theirs");
    fs::create_dir_all(&chain).unwrap();
    fs::write(chain.join("blockfile_000000"), b"blocks").unwrap();
    let error = LedgerFactory::open(options(folder.path())).unwrap_err();
    let text = error.to_string();
    assert!(
        text.contains("orderer ledger import --fabric") && text.contains("nothing was changed"),
        "{text}"
    );
    let names: Vec<_> = fs::read_dir(folder.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert_eq!(names, ["chains"]);
    assert_eq!(fs::read(chain.join("blockfile_000000")).unwrap(), b"blocks");
}

#[test]
fn fabric_index_is_rejected_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let index = folder.path().join("index");
    fs::create_dir_all(&index).unwrap();
    fs::write(index.join("CURRENT"), b"MANIFEST-000001\n").unwrap();
    let before = snapshot(&index);
    let error = LedgerFactory::open(options(folder.path())).unwrap_err();
    assert!(matches!(error, FactoryError::Foreign { file, .. } if file == index.join("CURRENT")));
    assert_eq!(snapshot(&index), before);
}

#[test]
fn damaged_channel_does_not_affect_other_channels() {
    let folder = tempfile::tempdir().unwrap();
    let factory = open(folder.path());
    for name in ["bad", "good"] {
        grow(&mut factory.open_channel(&channel(name)).unwrap(), 50);
    }
    drop(factory);
    fs::remove_dir_all(folder.path().join(INDEX)).unwrap();
    let file = folder.path().join("chains/bad/blocks-00000000000000000000.v1");
    let mut bytes = fs::read(&file).unwrap();
    bytes[1000] ^= 1;
    fs::write(&file, &bytes).unwrap();
    let factory = open(folder.path());
    let bad = factory.open_channel(&channel("bad")).unwrap();
    let [corruption] = &bad.recovery().damaged[..] else {
        panic!("{:?}", bad.recovery());
    };
    assert_eq!(corruption.file, file);
    assert!((1000 - 300..=1000).contains(&corruption.offset));
    assert_eq!(bad.height(), Height(50));
    drop(bad);
    assert_eq!(read(&factory.open_channel(&channel("good")).unwrap()), 50);
    assert_eq!(fs::read(&file).unwrap(), bytes, "a damaged file was changed");
    factory.remove(&channel("bad")).unwrap();
    assert_eq!(factory.open_channel(&channel("bad")).unwrap().height(), Height(0));
}

#[test]
fn lost_channel_is_reported_until_index_forgets_it() {
    let folder = tempfile::tempdir().unwrap();
    let factory = open(folder.path());
    for name in ["emptied", "gone", "here", "removed"] {
        grow(&mut factory.open_channel(&channel(name)).unwrap(), 30);
    }
    factory.remove(&channel("removed")).unwrap();
    assert_eq!(factory.lost_channels(), []);
    drop(factory);
    for name in ["emptied", "gone"] {
        fs::remove_dir_all(folder.path().join("chains").join(name)).unwrap();
    }
    fs::create_dir(folder.path().join("chains/emptied")).unwrap();
    let factory = open(folder.path());
    let lost = ["emptied", "gone"].map(|name| (channel(name), Height(30)));
    assert_eq!(factory.lost_channels(), lost);
    factory.forget_index(&channel("gone")).unwrap();
    assert_eq!(factory.lost_channels(), lost[..1]);
}

#[test]
fn interrupted_removal_is_finished_on_open() {
    let folder = tempfile::tempdir().unwrap();
    grow(
        &mut open(folder.path()).open_channel(&channel("one")).unwrap(),
        30,
    );
    let marker = folder.path().join("pendingops/remove/one.remove");
    fs::write(&marker, b"").unwrap();
    let factory = open(folder.path());
    assert!(factory.channels().is_empty());
    assert!(!marker.exists() && !folder.path().join("chains/one").exists());
    let mut store = factory.open_channel(&channel("one")).unwrap();
    assert_eq!(store.height(), Height(0));
    grow(&mut store, 3);
}

#[test]
fn empty_channel_folder_has_height_0_despite_index() {
    let folder = tempfile::tempdir().unwrap();
    grow(
        &mut open(folder.path()).open_channel(&channel("one")).unwrap(),
        30,
    );
    let chain = folder.path().join("chains/one");
    fs::remove_dir_all(&chain).unwrap();
    fs::create_dir(&chain).unwrap();
    let factory = open(folder.path());
    let mut store = factory.open_channel(&channel("one")).unwrap();
    assert_eq!(store.height(), Height(0));
    grow(&mut store, 3);
    assert_eq!(read(&store), 3);
}

#[test]
fn removal_fails_while_the_folder_of_all_chains_is_missing() {
    let folder = tempfile::tempdir().unwrap();
    let factory = open(folder.path());
    grow(&mut factory.open_channel(&channel("one")).unwrap(), 3);
    let (chains, moved) = (folder.path().join("chains"), folder.path().join("moved"));
    fs::rename(&chains, &moved).unwrap();
    let removed = factory.remove(&channel("one"));
    assert!(matches!(removed, Err(RemoveError::Disk { .. })), "{removed:?}");
    fs::rename(&moved, &chains).unwrap();
    assert_eq!(read(&factory.open_channel(&channel("one")).unwrap()), 3);
}

#[test]
fn lost_channel_with_the_longest_name_is_detected() {
    let folder = tempfile::tempdir().unwrap();
    let name = channel(&"a".repeat(protos::id::NAME_BYTES_MAX));
    let factory = open(folder.path());
    grow(&mut factory.open_channel(&name).unwrap(), 3);
    fs::remove_dir_all(folder.path().join("chains").join(name.as_str())).unwrap();
    assert_eq!(factory.lost_channels(), [(name, Height(3))]);
}
