//! Tests logs in which an earlier version has continued after a failed rotation.

use std::fs;

use raft_engine::internals::{FileId, FileNameExt as _};

use super::*;

const ENTRIES: u64 = 600;

/// A stopped log whose active file has an unused tail, and whose next file is about to be created.
struct Stopped {
    world: World,
    active: PathBuf,
    next: PathBuf,
    /// The length of the active file without its tail.
    used: usize,
}

impl Stopped {
    fn new(queue: LogQueue) -> Self {
        let mut world = World::new();
        world.write("quiet", entries(1..=3, 1));
        for index in 1..=ENTRIES {
            world.write("ch1", entries(index..=index, 1));
        }
        world.maintenance().purge();
        world.write("ch1", promises());
        world.log = None;
        let newest = rotation::newest_file(&world.folder(), queue).unwrap().unwrap();
        let [active, next] = [newest.seq, newest.seq + 1]
            .map(|number| FileId::new(queue, number).build_file_path(world.folder()));
        let mut stopped = Self {
            world,
            used: fs::read(&active).unwrap().len(),
            active,
            next,
        };
        assert!(stopped.used > 200, "the active file should have batches");
        stopped.edit(|bytes| bytes.resize(bytes.len() + 4096, 0));
        stopped
    }

    fn edit(&mut self, edit: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = fs::read(&self.active).unwrap();
        edit(&mut bytes);
        fs::write(&self.active, bytes).unwrap();
    }

    fn assert_opens_whole(mut self) {
        for last in ENTRIES..ENTRIES + 2 {
            self.world.open().unwrap();
            assert_eq!(self.world.indexes("ch1"), (1..=last).collect::<Vec<_>>());
            assert_eq!(self.world.indexes("quiet"), [1, 2, 3]);
            assert_eq!(Some(self.world.load("ch1").hard_state), promises().hard_state);
            self.world.write("ch1", entries(last + 1..=last + 1, 1));
        }
    }

    fn assert_is_corrupt(mut self) {
        let error = self.world.open().unwrap_err();
        assert!(matches!(error, LogError::Corrupt { .. }), "{error}");
    }
}

/// The length of a file's header.
const HEADER: usize = 69;

#[test]
fn log_with_leftover_file_opens_whole() {
    for queue in rotation::QUEUES {
        // The last length matches a recycled file, which still has its former batches.
        for length in [0, HEADER / 2, HEADER, usize::MAX] {
            let stopped = Stopped::new(queue);
            let bytes = fs::read(&stopped.active).unwrap();
            fs::write(&stopped.next, &bytes[..length.min(stopped.used)]).unwrap();
            stopped.assert_opens_whole();
        }
    }
}

#[test]
fn interrupted_write_before_leftover_file_is_dropped() {
    let mut stopped = Stopped::new(LogQueue::Append);
    fs::write(&stopped.next, []).unwrap();
    let used = stopped.used;
    stopped.edit(|bytes| bytes.copy_within(HEADER..HEADER + 50, used));
    stopped.assert_opens_whole();
}

#[test]
fn corruption_before_leftover_file_is_detected() {
    let corruptions: [fn(&mut Vec<u8>); 4] = [
        |bytes| bytes[HEADER..HEADER + 16].fill(0),
        |bytes| bytes[HEADER..HEADER + 16].fill(0xff),
        |bytes| bytes[HEADER + 6] ^= 1,
        // The checksum of the last batch.
        |bytes| *bytes.iter_mut().rfind(|byte| **byte != 0).unwrap() ^= 0x55,
    ];
    for corruption in corruptions {
        let mut stopped = Stopped::new(LogQueue::Append);
        fs::write(&stopped.next, []).unwrap();
        stopped.edit(corruption);
        stopped.assert_is_corrupt();
    }
}

#[test]
fn zeroed_tail_before_used_file_is_detected() {
    let mut stopped = Stopped::new(LogQueue::Append);
    let files = stopped.world.files();
    stopped.active = files[files.len() - 2].clone();
    stopped.edit(|bytes| bytes[1000..].fill(0));
    stopped.assert_is_corrupt();
}

#[test]
fn files_that_were_moved_aside_stay_there() {
    let stopped = Stopped::new(LogQueue::Append);
    fs::write(&stopped.next, []).unwrap();
    let wal = stopped.world.root.path().join("wal");
    fs::create_dir(wal.join("ch1")).unwrap();
    let aside = wal.join(format!("{FOLDER}.unreadable-1"));
    fs::rename(stopped.world.folder(), &aside).unwrap();
    let log = between_spawns(|| EngineLog::open(&wal, &wal.join("snap"))).unwrap();
    let state = log.load(&channel("ch1")).unwrap();
    assert!(state.identity.unwrap().lost.is_some());
    assert!(aside.join(stopped.next.file_name().unwrap()).exists());
}
