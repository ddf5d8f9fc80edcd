//! Fails each operation of the engine's file system in turn, and checks that no synced entry or vote is lost.

use std::fs;

use super::faulty_files::{self, EDQUOT, EMFILE, ENFILE, ENOSPC, Fault, Later, Operation};
use super::*;

const CHANNELS: [&str; 3] = ["busy", "quiet", "removed"];
const ROUNDS: u64 = 5;
const WRITES_PER_ROUND: u64 = 5;
/// The engine splits a rewrite of the quiet channel into several batches, and makes them an atomic group.
const LARGE: Sizes = Sizes {
    entry: 45 << 10,
    file: ReadableSize::kb(100),
};
const SMALL: Sizes = Sizes {
    entry: 100,
    file: ReadableSize(600),
};

#[derive(Clone, Copy, Debug)]
struct Sizes {
    entry: usize,
    file: ReadableSize,
}

enum Step {
    Write(Vec<(ChannelId, LogWrite)>),
    Remove(ChannelId),
    Purge,
    Restart,
}

fn script(sizes: Sizes) -> Vec<Step> {
    let append = |name, indexes: std::ops::RangeInclusive<u64>| {
        let write = LogWrite {
            hard_state: Some(HardState {
                term: *indexes.end(),
                vote: indexes.end() % 3 + 1,
                commit: *indexes.start(),
            }),
            entries: indexes.map(|index| entry(index, index, sizes.entry)).collect(),
            ..promises()
        };
        (channel(name), write)
    };
    let first = vec![append("quiet", 1..=4), append("removed", 1..=2)];
    let mut steps = vec![Step::Restart, Step::Write(first)];
    for index in 1..=ROUNDS * WRITES_PER_ROUND {
        let (busy, mut write) = append("busy", index..=index);
        write.compact_below = Some(index.saturating_sub(WRITES_PER_ROUND));
        write.checkpoint = index.is_multiple_of(4).then(|| checkpoint(index));
        steps.push(Step::Write(vec![(busy, write)]));
        if index.is_multiple_of(WRITES_PER_ROUND) {
            steps.push(Step::Purge);
        }
        if index == 2 * WRITES_PER_ROUND {
            steps.push(Step::Remove(channel("removed")));
        }
    }
    steps.extend([Step::Restart, Step::Write(vec![append("quiet", 5..=5)])]);
    steps
}

/// Prefers memory to a disk, because the tests sync thousands of times.
fn temporary_folder() -> TempDir {
    let in_memory = tempfile::tempdir_in("/dev/shm");
    in_memory.or_else(|_| tempfile::tempdir()).unwrap()
}

struct Node {
    root: TempDir,
    sizes: Sizes,
    log: Option<EngineLog>,
}

impl Node {
    fn new(sizes: Sizes) -> Self {
        Self {
            root: temporary_folder(),
            sizes,
            log: None,
        }
    }

    fn folder(&self) -> PathBuf {
        self.root.path().join(FOLDER)
    }

    /// The engine panics in its destructor if it cannot sync, which is no worse than a kill.
    fn stop(&mut self) {
        let _ = guarded(&self.folder(), || {
            self.log = None;
            Ok(())
        });
    }

    fn run(&mut self, step: &Step) -> Result<(), LogError> {
        match (step, &self.log) {
            (Step::Restart, _) => {
                self.stop();
                let (root, file) = (self.root.path(), self.sizes.file);
                let open = || EngineLog::open_with(root, &root.join("snap"), file, file * 3);
                self.log = Some(between_spawns(open)?);
                Ok(())
            }
            (Step::Write(writes), Some(log)) => log.write(writes),
            (Step::Remove(channel), Some(log)) => log.remove(channel),
            (Step::Purge, Some(log)) => {
                maintenance(log).purge();
                log.state().broken.clone().map_or(Ok(()), Err)
            }
            (_, None) => panic!("the log should be open"),
        }
    }

    /// Returns the contents after a kill. The copy must open without a repair.
    fn after_kill(&self, context: &str) -> Vec<LogState> {
        let mut copy = Self::new(self.sizes);
        fs::create_dir(copy.folder()).unwrap();
        for file in fs::read_dir(self.folder()).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), copy.folder().join(file.file_name())).unwrap();
        }
        faulty_files::paused(|| {
            assert!(!rotation::repair(&copy.folder()).unwrap(), "{context}");
            copy.run(&Step::Restart)
                .unwrap_or_else(|error| panic!("{context}: {error}"));
            let log = copy.log.as_ref().unwrap();
            let numbers: Vec<_> = log.state().channels.values().map(|known| known.number).collect();
            let is_used = |group: &u64| *group == TABLE || numbers.contains(&(group / 2));
            assert!(log.engine.raft_groups().iter().all(is_used), "{context}");
            let contents = copy.contents();
            copy.stop();
            contents
        })
    }

    fn contents(&self) -> Vec<LogState> {
        let read = |name| self.log.as_ref().unwrap().read(&channel(name)).unwrap();
        CHANNELS.map(read).into()
    }
}

/// Runs the steps without a fault. Returns the contents before each step and after the last, and the operations.
fn record(sizes: Sizes, steps: &[Step]) -> (Vec<Vec<LogState>>, Vec<Operation>) {
    faulty_files::plan(None);
    let mut node = Node::new(sizes);
    let mut contents = vec![vec![LogState::default(); CHANNELS.len()]];
    for step in steps {
        node.run(step).unwrap();
        contents.push(faulty_files::paused(|| node.contents()));
    }
    let operations = faulty_files::operations();
    assert!(operations.contains(&Operation::Rename), "no file was recycled");
    let first_rewrite = node.folder().join("0000000000000001.rewrite");
    assert!(!first_rewrite.exists(), "no rewritten file was compacted");
    (contents, operations)
}

fn run_with_fault(sizes: Sizes, steps: &[Step], expected: &[Vec<LogState>], fault: Fault) {
    faulty_files::plan(Some(fault));
    let mut node = Node::new(sizes);
    let mut failed_at = None;
    for (position, step) in steps.iter().enumerate() {
        let result = node.run(step);
        let context = format!("{fault:?}, step {position}: {result:?}");
        if faulty_files::recover() {
            failed_at = Some(position);
            let found = node.after_kill(&context);
            let is_unchanged = result.is_err() && found == expected[position];
            assert!(is_unchanged || found == expected[position + 1], "{context}");
        }
        if let Err(error) = result {
            assert_eq!(failed_at, Some(position), "{context}");
            if !error.is_shortage() {
                let operation = faulty_files::operations()[fault.after];
                let needs_restart = operation == Operation::Sync || fault.later == Later::All;
                assert!(needs_restart, "{context}");
                node.run(&Step::Restart).unwrap();
            }
            node.run(step).unwrap();
        }
        // The engine can stay in a file for three writes, and its next rotation would hide a leftover file.
        let is_after_failure = failed_at.is_some_and(|failed| position < failed + 2);
        if is_after_failure || position + 1 == steps.len() {
            assert!(node.after_kill(&context) == expected[position + 1], "{context}");
        }
    }
    assert!(failed_at.is_some(), "{fault:?} should have occurred");
}

fn fail_each_operation(sizes: Sizes, error_number: i32, later: Later) {
    let steps = script(sizes);
    let (expected, operations) = record(sizes, &steps);
    for after in 0..operations.len() {
        let fault = Fault {
            after,
            error_number,
            later,
        };
        run_with_fault(sizes, &steps, &expected, fault);
    }
}

#[test]
fn full_disk_at_each_operation_loses_nothing() {
    fail_each_operation(SMALL, ENOSPC, Later::SameKind);
}

#[test]
#[ignore = "takes minutes; `.ci/long log-failures` runs it"]
fn each_shortage_at_each_operation_loses_nothing() {
    for sizes in [SMALL, LARGE] {
        for error_number in [ENOSPC, EDQUOT, EMFILE, ENFILE] {
            for later in [Later::None, Later::SameKind, Later::All] {
                fail_each_operation(sizes, error_number, later);
            }
        }
    }
}
