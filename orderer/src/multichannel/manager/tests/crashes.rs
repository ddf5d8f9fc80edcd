//! Startup recovery from each state that a crash during a join or removal can leave.

use protos::SealedBlock;

use super::roles::{MEMBER, UNKNOWN_HOST, name, open_with};
use super::*;
use crate::multichannel::fakes::{CHANNEL, Fakes, block};
use crate::multichannel::saved::OnRemoval;

const JOIN_FILE: &str = "pendingops/join/raft-three.join";
const TEMPORARY_JOIN_FILE: &str = "pendingops/join/raft-three.join~";
const MARKER: &str = "pendingops/remove/raft-three.remove";
const CHAIN: &str = "chains/raft-three";

/// A data folder in a post-crash state.
struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn put(&self, path: &str, content: &[u8]) {
        let file = self.path().join(path);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, content).unwrap();
    }

    fn put_join_file(&self, number: u64) {
        self.put(JOIN_FILE, &block(number).encode_to_vec());
    }

    fn put_empty_chain(&self) {
        std::fs::create_dir_all(self.path().join(CHAIN)).unwrap();
    }

    /// Writes and syncs the channel's first `count` blocks.
    fn put_blocks(&self, count: u64) {
        let ledgers = LedgerFactory::open(LedgerOptions::at(self.path())).unwrap();
        let mut store = ledgers.open_channel(&name()).unwrap();
        for number in 0..count {
            store.append(&SealedBlock::seal(&block(number)).unwrap()).unwrap();
        }
        store.sync().unwrap();
    }

    fn has(&self, path: &str) -> bool {
        self.path().join(path).exists()
    }
}

/// A post-crash state, the host that opens it, and the expected height and ordering status.
struct State {
    what: &'static str,
    make: fn(&Folder),
    host: &'static str,
    expected: Option<(u64, bool)>,
}

/// The state after each step of a join, first for a join with the genesis block and then for a join with a later block.
const JOINS: [State; 10] = [
    State {
        what: "the join file is being written",
        make: |folder| folder.put(TEMPORARY_JOIN_FILE, &block(0).encode_to_vec()),
        host: MEMBER,
        expected: None,
    },
    State {
        what: "the join file exists",
        make: |folder| folder.put_join_file(0),
        host: MEMBER,
        expected: Some((1, true)),
    },
    State {
        what: "and an empty directory",
        make: |folder| {
            folder.put_join_file(0);
            folder.put_empty_chain();
        },
        host: MEMBER,
        expected: Some((1, true)),
    },
    State {
        what: "and a ledger without a block",
        make: |folder| {
            folder.put_join_file(0);
            folder.put_blocks(0);
        },
        host: MEMBER,
        expected: Some((1, true)),
    },
    State {
        what: "and the genesis block",
        make: |folder| {
            folder.put_join_file(0);
            folder.put_blocks(1);
        },
        host: MEMBER,
        expected: Some((1, true)),
    },
    State {
        what: "a join that was taken back, all but the directory",
        make: Folder::put_empty_chain,
        host: MEMBER,
        expected: None,
    },
    State {
        what: "a later join block",
        make: |folder| folder.put_join_file(3),
        host: MEMBER,
        expected: Some((0, false)),
    },
    State {
        what: "and some of the blocks",
        make: |folder| {
            folder.put_join_file(3);
            folder.put_blocks(2);
        },
        host: MEMBER,
        expected: Some((2, false)),
    },
    State {
        what: "and all of them, before the chain began",
        make: |folder| {
            folder.put_join_file(3);
            folder.put_blocks(4);
        },
        host: MEMBER,
        expected: Some((4, true)),
    },
    State {
        what: "a follower beyond its join block",
        make: |folder| {
            folder.put_join_file(3);
            folder.put_blocks(5);
        },
        host: UNKNOWN_HOST,
        expected: Some((5, false)),
    },
];

#[tokio::test]
async fn interrupted_join_is_completed_on_restart() {
    for State {
        what,
        make,
        host,
        expected,
    } in JOINS
    {
        let folder = Folder::new();
        make(&folder);
        // Start twice: the first start must not leave state that breaks the second.
        for round in 1..=2 {
            let manager = open_with(folder.path(), &Fakes::on(host));
            let found = manager.get(CHANNEL).map(|channel| {
                let health = channel.health();
                assert!(!matches!(health, Health::Quarantined(_)), "{what}: {health}");
                (channel.height().0, channel.chain().is_some())
            });
            assert_eq!(found, expected, "{what}, start {round}");
            let follows = matches!(expected, Some((_, false)));
            assert_eq!(folder.has(JOIN_FILE), follows, "{what}");
            assert_eq!(folder.has(CHAIN), expected.is_some(), "{what}");
            assert!(!folder.has(TEMPORARY_JOIN_FILE), "{what}");
            close(manager).await;
        }
    }
}

#[tokio::test]
async fn unreadable_join_file_is_ignored_if_blocks_exist() {
    for (blocks, expected) in [(0, None), (2, Some(2))] {
        let folder = Folder::new();
        folder.put(JOIN_FILE, b"\xff");
        if blocks > 0 {
            folder.put_blocks(blocks);
        }
        let manager = open_with(folder.path(), &Fakes::on(MEMBER));
        let channel = manager.get(CHANNEL).unwrap();
        let is_healthy = !matches!(channel.health(), Health::Quarantined(_));
        assert_eq!(is_healthy.then(|| channel.height().0), expected);
        drop(channel);
        close(manager).await;
    }
}

type Removal = (&'static str, fn(&Folder));

/// The state after each removal step that follows the marker, in order.
const REMOVALS: [Removal; 4] = [
    ("the marker exists", |folder| {
        folder.put_join_file(0);
        folder.put_blocks(5);
    }),
    ("the join file is gone", |folder| folder.put_blocks(5)),
    ("the blocks are gone", Folder::put_empty_chain),
    ("all is gone", |_| {}),
];

#[tokio::test]
async fn interrupted_removal_is_completed_on_restart() {
    for (what, make) in REMOVALS {
        let folder = Folder::new();
        make(&folder);
        folder.put(MARKER, b"");
        let fakes = Fakes::on(MEMBER);
        let manager = open_with(folder.path(), &fakes);
        assert!(manager.get(CHANNEL).is_none(), "{what}");
        // The consenter's log is deleted before the marker; otherwise a new channel with this name would inherit it.
        assert_eq!(*fakes.consenter.removed.lock(), [name()], "{what}");
        for path in [JOIN_FILE, CHAIN, MARKER] {
            assert!(!folder.has(path), "{what}: {path}");
        }
        manager.join(block(0)).await.unwrap();
        assert_eq!(manager.get(CHANNEL).unwrap().height(), Height(1), "{what}");
        close(manager).await;
    }
}

#[tokio::test]
async fn failed_removal_at_startup_is_reported_and_keeps_marker() {
    let folder = Folder::new();
    folder.put_blocks(2);
    folder.put(MARKER, b"");
    let fakes = Fakes::on(MEMBER);
    *fakes.consenter.cannot_remove.lock() = Some("its log is stuck".to_owned());
    let manager = open_with(folder.path(), &fakes);
    let health = manager.get(CHANNEL).unwrap().health();
    let shown = matches!(&health, Health::HalfRemoved(reason) if reason.contains("stuck"));
    assert!(shown, "{health}");
    assert!(folder.has(MARKER) && folder.has(CHAIN));
    *fakes.consenter.cannot_remove.lock() = None;
    manager.remove(name(), OnRemoval::Keep).await.unwrap();
    assert!(!folder.has(MARKER) && !folder.has(CHAIN));
}
