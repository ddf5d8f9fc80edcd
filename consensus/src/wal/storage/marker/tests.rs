use protos::ConsenterId;
use tempfile::TempDir;

use super::super::{FILE_SIZE, FOLDER, PURGE_THRESHOLD};
use super::*;
use crate::testing::spawn::between_spawns;
use crate::wal::{HardState, Loss, Wal as _};

/// A node's directory, containing a Raft log.
struct World {
    root: TempDir,
}

impl World {
    /// Creates two channels in which this node votes, and one whose log is lost.
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let world = Self { root };
        let log = world.open("node");
        for (name, lost) in [
            ("ch1", None),
            ("ch2", None),
            ("lost", Some(Loss::Incomplete("deleted".to_owned()))),
        ] {
            let identity = Identity {
                id: ConsenterId(3),
                lost,
                votes_from: 0,
                pulled: 0,
            };
            let write = LogWrite {
                identity: Some(identity),
                ..term(1)
            };
            log.write(&[(channel(name), write)]).unwrap();
        }
        drop(log);
        world.wait_for_clock();
        world
    }

    fn path(&self, folder: &str) -> PathBuf {
        self.root.path().join(folder)
    }

    fn open(&self, folder: &str) -> EngineLog {
        between_spawns(|| EngineLog::open(&self.path(folder), &self.path("snap"))).unwrap()
    }

    /// Returns the loss reason of each channel in the log in `folder`.
    fn losses(&self, folder: &str) -> [Option<Loss>; 3] {
        let log = self.open(folder);
        ["ch1", "ch2", "lost"].map(|name| log.load(&channel(name)).unwrap().identity.unwrap().lost)
    }

    fn assert_original(&self, folder: &str) {
        assert_eq!(
            self.losses(folder),
            [None, None, Some(Loss::Incomplete("deleted".to_owned()))]
        );
    }

    fn assert_copied(&self, folder: &str) {
        let [one, two, lost] = self.losses(folder);
        assert_eq!([one, two], [Some(Loss::Copied), Some(Loss::Copied)]);
        assert_eq!(lost, Some(Loss::Incomplete("deleted".to_owned())));
    }

    /// Copies all files, overwriting existing ones.
    fn copy(&self, from: &str, to: &str) {
        let (from, to) = (self.path(from).join(FOLDER), self.path(to).join(FOLDER));
        fs::create_dir_all(&to).unwrap();
        for entry in fs::read_dir(from).unwrap() {
            let entry = entry.unwrap();
            fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }

    fn markers(&self) -> Vec<u64> {
        let mut numbers = numbers(&self.path("node").join(FOLDER)).unwrap();
        numbers.sort_unstable();
        numbers
    }

    /// Waits for the file system clock to advance. Its resolution is a few milliseconds.
    fn wait_for_clock(&self) {
        let now = || {
            let path = self.path("clock");
            let created = File::create_new(&path).unwrap().metadata().unwrap().created();
            fs::remove_file(&path).unwrap();
            created.ok()
        };
        let before = now();
        while before.is_some() && now() == before {}
    }
}

fn channel(name: &str) -> ChannelId {
    ChannelId::parse(name).unwrap()
}

fn term(term: u64) -> LogWrite {
    LogWrite {
        hard_state: Some(HardState {
            term,
            ..HardState::default()
        }),
        ..LogWrite::default()
    }
}

#[test]
fn original_stays_valid_after_restarts_and_moves() {
    let world = World::new();
    world.assert_original("node");
    fs::rename(world.path("node"), world.path("moved")).unwrap();
    world.assert_original("moved");
    world.assert_original("moved");
}

#[test]
fn copy_is_permanently_lost_and_original_is_not() {
    let world = World::new();
    world.copy("node", "copy");
    world.assert_copied("copy");
    world.assert_copied("copy");
    world.assert_original("node");
    fs::remove_dir_all(world.path("node")).unwrap();
    world.copy("copy", "node");
    world.assert_copied("node");
}

#[test]
fn old_copy_restored_in_place_is_detected() {
    let world = World::new();
    world.copy("node", "backup");
    let log = world.open("node");
    log.write(&[(channel("ch1"), term(2))]).unwrap();
    drop(log);
    world.wait_for_clock();
    world.copy("backup", "node");
    world.assert_copied("node");
}

#[test]
fn live_copy_restored_in_place_is_detected_after_renewal() {
    let world = World::new();
    let log = world.open("node");
    world.wait_for_clock();
    world.copy("node", "backup");
    log.write(&[(channel("ch1"), term(2))]).unwrap();
    renew(&log.engine, &log.folder, &log.state).unwrap();
    drop(log);
    world.wait_for_clock();
    world.copy("backup", "node");
    world.assert_copied("node");
}

#[test]
fn crash_during_renewal_keeps_recorded_marker() {
    let world = World::new();
    let folder = world.path("node").join(FOLDER);
    let [named] = world.markers()[..] else {
        panic!("{:?}", world.markers());
    };
    // The marker was created but not recorded in the log.
    assert_eq!(Marker::create(&folder).unwrap().number, named + 1);
    // The removal of the previous marker was not durable.
    fs::hard_link(path(&folder, named), world.path("before")).unwrap();
    world.assert_original("node");
    assert_eq!(world.markers(), [named + 1]);
    fs::rename(world.path("before"), path(&folder, named)).unwrap();
    world.assert_original("node");
    assert_eq!(world.markers(), [named + 2]);
}

/// The newest log files are then still the originals, and reference the original marker.
#[test]
fn old_copy_restored_over_longer_log_is_detected() {
    let world = World::new();
    let folder = world.path("node").join(FOLDER);
    let [old] = world.markers()[..] else {
        panic!("{:?}", world.markers());
    };
    for _ in 0..2 {
        world.assert_original("node");
    }
    File::create(path(&folder, old)).unwrap();
    world.assert_copied("node");
}

#[test]
fn files_that_only_look_like_markers_are_left_alone() {
    let world = World::new();
    let folder = world.path("node").join(FOLDER);
    let others = ["marker-07", "marker-+7", "marker-7~"].map(|name| folder.join(name));
    for other in &others {
        File::create(other).unwrap();
    }
    for _ in 0..3 {
        world.assert_original("node");
    }
    assert!(others.iter().all(|other| other.exists()));
}

#[cfg(target_os = "linux")]
#[test]
fn marker_matches_by_either_timestamp_or_inode() {
    let marker = |[inode, created, changed]: [u64; 3]| Marker {
        number: 1,
        inode,
        created,
        changed,
    };
    for (what, named, found, expected) in [
        ("the same", [7, 20, 21], [7, 20, 21], true),
        ("after `chown`", [7, 20, 21], [7, 20, 30], true),
        ("on btrfs after a power cut", [7, 20, 21], [7, 5, 21], true),
        (
            "a copy that got the same inode number",
            [7, 20, 21],
            [7, 30, 30],
            false,
        ),
        ("no creation time, remounted", [7, 0, 21], [8, 0, 21], true),
        (
            "without time of creation, after `chown`",
            [7, 0, 21],
            [7, 0, 30],
            true,
        ),
        ("without time of creation, a copy", [7, 0, 21], [8, 0, 30], false),
        ("without times, a copy", [7, 0, 0], [8, 0, 0], false),
    ] {
        assert_eq!(marker(named).is_same(marker(found)), expected, "{what}");
    }
}

/// Versions without marker support leave the record unchanged.
#[test]
fn log_without_marker_is_adopted_and_stays_backward_compatible() {
    let world = World::new();
    let older = |folder: &str| {
        let snap = world.path("snap");
        between_spawns(|| EngineLog::open_with(&world.path(folder), &snap, FILE_SIZE, PURGE_THRESHOLD))
            .unwrap()
    };
    let log = older("adopted");
    log.write(&[(channel("ch1"), term(1))]).unwrap();
    drop(log);
    assert_eq!(
        world
            .open("adopted")
            .load(&channel("ch1"))
            .unwrap()
            .hard_state
            .term,
        1
    );
    let log = older("node");
    log.write(&[(channel("ch1"), term(2))]).unwrap();
    drop(log);
    world.assert_original("node");
}

#[test]
fn accepted_copy_becomes_the_original() {
    let world = World::new();
    world.copy("node", "copy");
    let log = world.open("copy");
    assert_eq!(log.accept_copy().unwrap(), [channel("ch1"), channel("ch2")]);
    assert_eq!(log.accept_copy().unwrap(), []);
    drop(log);
    world.assert_original("copy");
}

/// An inspection copy is used to check whether the source directory is itself a copy.
#[test]
fn inspection_copy_reports_status_of_original() {
    let world = World::new();
    let check = |original: &str, copy: &str| {
        world.copy(original, copy);
        let log = EngineLog::open_copy(&world.path(copy), &world.path("snap"), &world.path(original));
        log.unwrap().load(&channel("ch1")).unwrap().identity.unwrap().lost
    };
    assert_eq!(check("node", "first"), None);
    world.copy("node", "copy");
    assert!(check("copy", "second").is_some());
}

#[test]
fn log_opens_when_marker_path_is_not_a_file() {
    let world = World::new();
    let folder = world.path("node").join(FOLDER);
    for number in numbers(&folder).unwrap() {
        fs::remove_file(path(&folder, number)).unwrap();
        fs::create_dir(path(&folder, number)).unwrap();
    }
    world.assert_copied("node");
    world.assert_copied("node");
}
