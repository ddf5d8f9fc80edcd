//! Tests logs whose files are torn, corrupt or unreadable.

use super::*;

/// Truncates the newest file to simulate a crash in the middle of a write.
fn tear(world: &mut World, keep: u64) {
    let path = world.files().pop().unwrap();
    world.log = None;
    let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
    file.set_len(keep).unwrap();
}

#[test]
fn tail_torn_at_any_offset_recovers_complete_writes() {
    let mut lengths = Vec::new();
    let write = |world: &World, index: u64| {
        let both = [
            (channel("ch1"), entries(index..=index, 1)),
            (channel("ch2"), entries(index..=index, 1)),
        ];
        world.log().write(&both).unwrap();
    };
    {
        let mut world = World::new();
        let path = world.files().pop().unwrap();
        for index in 1..=4 {
            write(&world, index);
            world.open().unwrap(); // truncates preallocated space
            lengths.push(std::fs::metadata(&path).unwrap().len());
        }
    }
    for keep in (lengths[1]..=lengths[3]).step_by(37).chain([lengths[3]]) {
        let mut world = World::new();
        (1..=4).for_each(|index| write(&world, index));
        tear(&mut world, keep);
        world.open().unwrap();
        let whole = lengths.iter().filter(|length| **length <= keep).count();
        let expected: Vec<_> = (1..=whole as u64).collect();
        assert_eq!(world.indexes("ch1"), expected, "{keep} of {lengths:?}");
        assert_eq!(world.indexes("ch2"), expected);
        write(&world, whole as u64 + 1);
        world.open().unwrap();
        assert_eq!(world.indexes("ch1").len(), whole + 1);
    }
}

/// Corrupts the middle of the first run of ten `wanted` bytes in a file.
fn corrupt(path: &std::path::Path, wanted: u8) {
    let mut bytes = std::fs::read(path).unwrap();
    let found = bytes
        .windows(10)
        .position(|row| row.iter().all(|byte| *byte == wanted));
    bytes[found.unwrap() + 5] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

/// Creates channels `ch1` and `ch2`; the first has a corrupt entry or checkpoint.
fn with_damaged(checkpoint_too: bool) -> World {
    let mut world = World::new();
    world.write("ch1", promises());
    if checkpoint_too {
        world.write("ch1", reset(7));
    } else {
        world.write("ch1", entries(1..=3, 1));
    }
    world.write("ch2", entries(1..=3, 1));
    let path = world.files().pop().unwrap();
    world.log = None;
    corrupt(&path, if checkpoint_too { 7 } else { 2 });
    world.open().unwrap();
    world
}

#[test]
fn corrupt_entry_or_checkpoint_loses_only_its_channel() {
    for (checkpoint_too, what) in [
        (false, "entries 1 to 3: Corruption"),
        (true, "checkpoint at 7: Corruption"),
    ] {
        let mut world = with_damaged(checkpoint_too);
        for _ in 0..2 {
            let left = world.load("ch1");
            let identity = left.identity.unwrap();
            let reason = identity.lost.unwrap().to_string();
            assert!(
                reason.starts_with("the raft log cannot be read: ") && reason.contains(what),
                "{reason}"
            );
            assert_eq!(identity.id, ConsenterId(3));
            assert_eq!(Some(left.hard_state), promises().hard_state);
            assert_eq!((left.entries, left.checkpoint), (Vec::new(), None));
            assert_eq!(world.indexes("ch2"), [1, 2, 3]);
            world.open().unwrap();
        }
        // Simulate removing the node from the consenters and adding it again.
        let reset = LogWrite {
            resets: true,
            ..entries(1..=2, 5)
        };
        world.write("ch1", reset);
        world.open().unwrap();
        assert_eq!(world.indexes("ch1"), [1, 2]);
    }
}

#[test]
fn channel_with_corrupt_log_is_removed_without_reading_it() {
    let retired = RetiredLogOrigin {
        genesis: [1; 32],
        first: None,
        members: Bytes::new(),
    };
    for is_retired in [false, true] {
        let mut world = with_damaged(false);
        if is_retired {
            world.log().retire(&channel("ch1"), retired.clone()).unwrap();
        }
        world.log().remove(&channel("ch1")).unwrap();
        world.open().unwrap();
        let left = world.load("ch1");
        assert_eq!(left.retired.is_some(), is_retired);
        assert_eq!(
            left.identity.is_some_and(|identity| identity.lost.is_some()),
            is_retired
        );
    }
}

#[test]
fn lost_log_does_not_block_purging() {
    let world = with_damaged(false);
    for index in 4..=2000 {
        let write = LogWrite {
            compact_below: Some(index - 1),
            ..entries(index..=index, 1)
        };
        world.write("ch2", write);
    }
    let purge = || world.log().engine.purge_expired_files();
    purge().expect_err("the damaged entries are still needed");
    assert_eq!(world.indexes("ch1"), [0; 0]);
    purge().unwrap();
}

#[test]
fn unreadable_files_are_moved_aside_and_all_logs_lost() {
    let mut world = World::new();
    for index in 1..=300 {
        world.write("ch1", entries(index..=index, 1));
    }
    world.load("ch1");
    let files = world.files();
    assert!(files.len() > 2);
    world.log = None;
    let (wal, snap) = (world.root.path().join("wal"), world.root.path().join("snap"));
    for kept in 1..=2 {
        let oldest = world.files().remove(0);
        let mut bytes = std::fs::read(&oldest).unwrap();
        bytes[40..60].fill(0xff);
        std::fs::write(&oldest, &bytes).unwrap();
        std::fs::write(oldest.with_file_name(files[1].file_name().unwrap()), &bytes).unwrap();
        let log = between_spawns(|| EngineLog::open(&wal, &snap)).unwrap();
        let aside = wal.join(format!("{FOLDER}.unreadable-{kept}"));
        assert_eq!(
            std::fs::read(aside.join(oldest.file_name().unwrap())).unwrap(),
            bytes
        );
        let identity = log.load(&channel("ch1")).unwrap().identity.unwrap();
        assert_eq!(identity.id, Identity::UNKNOWN_ID);
        let reason = identity.lost.unwrap().to_string();
        assert!(reason.contains(".raft-engine: Corruption"), "{reason}");
        assert_eq!(log.load(&channel("new")).unwrap(), LogState::default());
        log.remove(&channel("new")).unwrap();
    }
}

#[test]
fn total_loss_is_detected_after_crash_before_recording() {
    let mut world = World::new();
    world.write("ch1", promises());
    world.load("ch1");
    let folder = world.folder();
    world.log = None;
    std::fs::rename(&folder, format!("{}.unreadable-1", folder.display())).unwrap();
    let (wal, snap) = (world.root.path().join("wal"), world.root.path().join("snap"));
    for _ in 0..2 {
        let log = between_spawns(|| EngineLog::open(&wal, &snap)).unwrap();
        let identity = log.load(&channel("ch1")).unwrap().identity.unwrap();
        assert!(identity.lost.is_some());
    }
}

#[test]
fn recoverable_open_error_does_not_discard_log() {
    let world = World::new();
    let error = std::io::Error::from(std::io::ErrorKind::PermissionDenied);
    assert!(matches!(
        engine_error(&world.folder(), error.into()),
        LogError::Failed { .. }
    ));
    let (wal, snap) = (world.root.path().join("wal"), world.root.path().join("snap"));
    assert!(EngineLog::open(&wal, &snap).unwrap_err().is_in_use());
    assert_eq!(world.files().len(), 1);
}
