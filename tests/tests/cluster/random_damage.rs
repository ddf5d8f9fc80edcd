//! Corrupts random files of one member, one at a time, while the other members keep running.
//!
//! After each corruption, the member must recover, either automatically or by the step that it recommends, and it must
//! only ever serve data that was ordered. `ORDAIN_DAMAGES=100 cargo suite cluster
//! random_damage` corrupts 100 files per case, and `ORDAIN_SEED=7` selects different files.

use std::fs;
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use node_api::participation::{Relation, Status};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::process::READY;
use tests::fixture::variables::number;
use tests::oracle::Oracle;

const CORRUPTIONS: usize = 10;

/// Each round compares whole chains, which grow with every round.
const CLUSTER_CORRUPTIONS_MAX: usize = 20;

/// Time allowed for automatic repair before the member's advice is followed.
const SELF_REPAIR_TIME: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug)]
enum Corruption {
    BytesChanged,
    Cut,
    Deleted,
    /// Replaced by an older version of the file.
    Old,
    FromAnotherMember,
    /// Simulates a read error, even for root.
    Unreadable,
}

const ALL: [Corruption; 6] = [
    Corruption::BytesChanged,
    Corruption::Cut,
    Corruption::Deleted,
    Corruption::Old,
    Corruption::FromAnotherMember,
    Corruption::Unreadable,
];

pub(crate) async fn corrupt_blocks_are_repaired_automatically_or_by_advice() {
    corrupt_files(&raft(), 1, |path| path.starts_with("data/chains")).await;
}

pub(crate) async fn corrupt_raft_log_is_repaired_automatically_or_by_advice() {
    corrupt_files(&raft(), 2, |path| !path.starts_with("data")).await;
}

pub(crate) async fn other_corrupt_files_are_repaired_automatically_or_by_advice() {
    corrupt_files(&raft(), 3, |path| {
        path.starts_with("data") && !path.starts_with("data/chains")
    })
    .await;
}

pub(crate) async fn any_damaged_file_of_bft_member_is_repaired_or_reported() {
    corrupt_files(&ClusterSpec::bft(4), 4, |_| true).await;
}

fn raft() -> ClusterSpec {
    let mut spec = ClusterSpec::with_members(3);
    spec.options.snapshot_interval_size = 64 << 10;
    spec
}

async fn corrupt_files(spec: &ClusterSpec, seed: u64, chosen: fn(&Path) -> bool) {
    let mut random = StdRng::seed_from_u64(number("ORDAIN_SEED", 0) << 8 | seed);
    let damages = number("ORDAIN_DAMAGES", CORRUPTIONS);
    for first in (0..damages).step_by(CLUSTER_CORRUPTIONS_MAX) {
        let rounds = first..damages.min(first + CLUSTER_CORRUPTIONS_MAX);
        corrupt_cluster(spec, &mut random, rounds, chosen).await;
    }
}

async fn corrupt_cluster(
    spec: &ClusterSpec,
    random: &mut StdRng,
    rounds: Range<usize>,
    chosen: fn(&Path) -> bool,
) {
    let oracle = oracle();
    let mut cluster = Cluster::start(spec).await;
    let count = cluster.all().len();
    let old = cluster.folder().join("old");
    for round in rounds {
        let member = random.random_range(0..count);
        let others: Vec<usize> = (0..count).filter(|other| *other != member).collect();
        let load = Load::start(&cluster, &others, &oracle, LoadSpec::default());
        load.wait_for_progress(50).await;
        cluster.members[member].node.kill();
        let folder = cluster.members[member].folder().to_owned();
        let files = written_files(&folder, chosen);
        let file = files.choose(random).expect("a file");
        let corruption = *ALL
            .choose(random)
            .expect("the list of faults should not be empty");
        eprintln!(
            "round {round}: member {member}, {}: {corruption:?}",
            file.display()
        );
        let other = cluster.members[others[0]].folder().join(file);
        apply(
            random,
            corruption,
            &folder.join(file),
            &old.join(member.to_string()).join(file),
            &other,
        );
        load.wait_for_progress(50).await;
        Repair {
            cluster: &mut cluster,
            oracle: &oracle,
            member,
        }
        .run()
        .await;
        load.stop().await;
        cluster.agree(&cluster.all(), &oracle).await;
        save_old_copy(&folder, &old.join(member.to_string()));
    }
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

/// Lists the member's files, relative to its folder.
fn written_files(folder: &Path, chosen: fn(&Path) -> bool) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders: Vec<PathBuf> = ["data", "wal", "snap"].map(PathBuf::from).into();
    while let Some(next) = folders.pop() {
        let Ok(entries) = fs::read_dir(folder.join(&next)) else {
            continue;
        };
        for entry in entries.map(|entry| entry.expect("a readable folder")) {
            let path = next.join(entry.file_name());
            if entry.file_type().expect("a type").is_dir() {
                folders.push(path);
            } else if chosen(&path) {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

fn apply(random: &mut StdRng, corruption: Corruption, file: &Path, old: &Path, other: &Path) {
    match corruption {
        Corruption::BytesChanged => change_bytes(random, file),
        Corruption::Cut => {
            let opened = fs::OpenOptions::new().write(true).open(file).expect("a file");
            let len = opened.metadata().expect("a length").len();
            opened
                .set_len(random.random_range(0..=len))
                .expect("a shorter file");
        }
        Corruption::Old if old.is_file() => replace(file, old),
        Corruption::FromAnotherMember if other.is_file() => replace(file, other),
        Corruption::Unreadable => {
            fs::remove_file(file).expect("removed");
            fs::create_dir(file).expect("a folder should replace the file");
        }
        Corruption::Deleted | Corruption::Old | Corruption::FromAnotherMember => {
            fs::remove_file(file).expect("removed");
        }
    }
}

fn replace(file: &Path, by: &Path) {
    fs::copy(by, file).expect("copied");
}

fn change_bytes(random: &mut StdRng, file: &Path) {
    let mut opened = fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open(file)
        .expect("a file");
    let len = opened.metadata().expect("a length").len();
    let start = random.random_range(0..len.max(1));
    let mut bytes = [0; 8];
    opened.seek(SeekFrom::Start(start)).expect("a position");
    let count = opened.read(&mut bytes).expect("bytes").max(1);
    for byte in &mut bytes[..count] {
        *byte ^= random.random_range(1..=255);
    }
    opened.seek(SeekFrom::Start(start)).expect("a position");
    opened.write_all(&bytes[..count]).expect("written");
}

/// Saves a copy of the member's current files for [`Corruption::Old`].
fn save_old_copy(folder: &Path, old: &Path) {
    let _ = fs::remove_dir_all(old);
    for file in written_files(folder, |_| true) {
        let to = old.join(&file);
        fs::create_dir_all(to.parent().expect("a folder")).expect("a folder");
        // The running member may have deleted the file.
        let _ = fs::copy(folder.join(&file), to);
    }
}

/// Starts the corrupted member and follows its advice until it votes again.
struct Repair<'a> {
    cluster: &'a mut Cluster,
    oracle: &'a Arc<Oracle>,
    member: usize,
}

impl Repair<'_> {
    async fn run(mut self) {
        if !self.starts().await {
            self.start_from_scratch().await;
        }
        let started_at = Instant::now();
        while !self.is_participating().await {
            assert!(
                started_at.elapsed() < 2 * TIMEOUT,
                "the member did not recover: {}",
                self.channel_info()
            );
            if started_at.elapsed() > SELF_REPAIR_TIME {
                self.follow_advice().await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns whether the member starts serving. If it does not, it must report the affected file and the problem.
    async fn starts(&mut self) -> bool {
        let member = &mut self.cluster.members[self.member];
        member.node.launch();
        let started_at = Instant::now();
        while member.node.is_running() && !member.node.log().contains(READY) {
            assert!(
                started_at.elapsed() < TIMEOUT,
                "the node neither became ready nor exited"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if member.node.is_running() {
            return true;
        }
        let log = member.node.log();
        member.node.wait_for_end(TIMEOUT);
        let last = log.lines().last().expect("a reason");
        let folder = member.folder().display().to_string();
        assert!(
            last.contains(&folder) && last.contains("next: "),
            "no file or no step: {last}"
        );
        false
    }

    /// Follows the lost-disk procedure of `docs/operating/recover.md`.
    async fn start_from_scratch(&mut self) {
        self.cluster.members[self.member].wipe();
        self.cluster.members[self.member].node.start();
        self.cluster.join(&[self.member]).await;
    }

    async fn is_participating(&self) -> bool {
        let Some(info) = self.cluster.info(self.member).await else {
            return false;
        };
        let envelope = self.cluster.signer().transaction(b"mended"[..].into()).bytes;
        info.consensus_relation == Relation::Consenter && info.status == Status::Active && {
            self.oracle.sent(&envelope);
            let response = self.cluster.submit(self.member, envelope.clone()).await;
            if response.is_ok() {
                self.oracle.acknowledged(&envelope);
            }
            response.is_ok() && !self.channel_info().contains("next: ")
        }
    }

    /// Returns the channel info that operators see at this member.
    fn channel_info(&self) -> String {
        self.cluster.channel_info(self.member, self.cluster.channel())
    }

    async fn follow_advice(&self) {
        let info = self.channel_info();
        let through = (self.member + 1) % self.cluster.all().len();
        if info.contains("ordain channel remove") {
            let admin = self.cluster.members[self.member].addresses().admin.to_string();
            let connection = self.cluster.connection_file_of("all", &self.cluster.all());
            let connection = connection.display().to_string();
            let channel = self.cluster.channel().as_str();
            let removed = self.cluster.ordain(&[
                "channel",
                "remove",
                channel,
                "--yes",
                "--admin",
                &admin,
                "-c",
                &connection,
            ]);
            assert!(removed.status.success(), "{removed:?}");
            self.cluster.join(&[self.member]).await;
        } else if info.contains("add it again") {
            self.cluster.remove_and_add(through, self.member);
        }
    }
}
