//! Interrupts takeover and hand-back at each call that changes the file system, and repeats them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tests::fixture::cluster::Cluster;

use crate::index::index_files;
use crate::native::{order_and_compare, sole_member};
use crate::nodes::{
    FENCE, assert_ledger_tool, copy_folder, extend_known_chain, fabric_chain, fabric_files, files_below,
    start_without_variable, take_over, truncate,
};
use crate::stored::{order_in_both_channels, sole_node};

/// Fewer calls would mean that the library intercepts too little.
const CALLS_MIN: usize = 80;
const APPEND_CALLS_MIN: usize = 60;
const MOVE_CALLS_MIN: usize = 6;
const NATIVE_MOVE_CALLS_MIN: usize = 30;
const OWN_BLOCKS: &str = "_ordain/chains";
const OLD_BLOCKS: &str = "_fabric";
const PUBLISHED_BLOCKS: &str = "chains/_ordain";

struct Fault<'a> {
    library: &'a Path,
    kind: &'a str,
    at: usize,
}

impl Fault<'_> {
    /// Runs `command` with the fault, and then without it. Whenever Fabric could start, its files must be `valid`.
    /// Returns false if the command has ended before the fault.
    fn interrupt(&self, cluster: &Cluster, command: &str, valid: &BTreeMap<PathBuf, Vec<u8>>) -> bool {
        let mut process = cluster.orderer_command(0, &["ledger", command]);
        process.env("LD_PRELOAD", self.library).env("FAULT", self.kind);
        let output = process
            .env("FAULT_AT", self.at.to_string())
            .output()
            .expect("orderer runs");
        let context = format!("{command} at call {}: {output:?}", self.at);
        assert_ne!(output.status.code(), Some(101), "{context}");
        let data = cluster.members[0].data_folder();
        let is_owned =
            || fs::read(data.join("_ordain/owner")).is_ok_and(|owner| owner.starts_with(b"ordain"));
        let is_fenced = || data.join(FENCE).join("blockfile_000000").is_dir();
        assert!(
            is_fenced() || (!is_owned() && fabric_files(cluster) == *valid),
            "{context}"
        );
        let is_published = || data.join(PUBLISHED_BLOCKS).exists();
        assert!(is_fenced() || !is_published(), "{context}");
        assert!(
            is_owned() || files_below(&data.join(OLD_BLOCKS)).is_empty(),
            "{context}"
        );
        let is_injected = String::from_utf8_lossy(&output.stderr).contains("fault injected");
        assert!(is_injected || output.status.success(), "{context}");
        if !output.status.success() {
            let repeated = process
                .env("FAULT_AT", i32::MAX.to_string())
                .output()
                .expect("orderer runs");
            assert!(repeated.status.success(), "{repeated:?} after {context}");
        }
        assert_eq!(
            [
                is_owned(),
                is_fenced(),
                is_published(),
                data.join(OWN_BLOCKS).is_symlink(),
                !data.join("chains/fixture").exists()
            ],
            [command == "take-over"; 5],
            "{context}"
        );
        assert!(fabric_files(cluster) == *valid, "{context}");
        is_injected
    }
}

/// Makes Fabric's files look as if Ordain had extended one channel, joined another one, and removed a third.
fn outdate(cluster: &Cluster) {
    let chains = cluster.members[0].data_folder().join(OLD_BLOCKS);
    truncate(&chains.join("fixture/blockfile_000000"), |bytes| {
        bytes.len() - 3000
    });
    fs::rename(chains.join("second"), chains.join("removed")).expect("a folder");
}

fn build_library(cluster: &Cluster) -> PathBuf {
    let library = cluster.folder().join("interruptions.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/takeover/interruptions.c");
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", source, "-o"])
        .arg(&library)
        .status();
    assert!(built.expect("a C compiler").success());
    library
}

async fn interrupt_each_call(kind: &str) {
    let mut reference = sole_node();
    let library = build_library(&reference);
    let original = fabric_files(&reference);
    assert_ledger_tool(&reference, &["take-over"], 0, "took over");
    assert_ledger_tool(&reference, &["hand-back"], 0, "handed back");
    let mut returned = fabric_files(&reference);
    // The changes of `outdate` invalidate the index.
    returned.retain(|path, _| !path.starts_with("data/index"));
    take_over(&mut reference, 0).await.expect("a takeover");
    order_in_both_channels(&reference).await;
    reference.stop(&[0]);

    for at in 1.. {
        let (cluster, fault) = (
            sole_node(),
            Fault {
                library: &library,
                kind,
                at,
            },
        );
        let in_takeover = fault.interrupt(&cluster, "take-over", &original);
        outdate(&cluster);
        let in_hand_back = fault.interrupt(&cluster, "hand-back", &returned);
        assert!(at > CALLS_MIN || (in_takeover && in_hand_back), "only {at} calls");
        if !in_takeover && !in_hand_back {
            eprintln!("{kind}: interrupted at {at} calls");
            break;
        }
    }
}

/// Interrupts a hand-back that appends new blocks to Fabric's last files.
async fn interrupt_each_append(kind: &str) {
    let mut cluster = sole_node();
    let (library, member) = (build_library(&cluster), &cluster.members[0]);
    let [folder, chains] = [member.folder().to_owned(), member.data_folder().join("chains")];
    let (index, names) = (index_files(&cluster), files_below(&chains));
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_in_both_channels(&cluster).await;
    cluster.stop(&[0]);
    let backup = cluster.folder().join("backup");
    copy_folder(&folder, &backup);
    let restore = || {
        fs::remove_dir_all(&folder).expect("a folder");
        copy_folder(&backup, &folder);
        assert_ledger_tool(&cluster, &["accept-copy"], 0, "");
    };
    restore();
    assert_ledger_tool(&cluster, &["hand-back"], 0, "will keep its index");
    assert!(index_files(&cluster) == index);
    let returned = fabric_files(&cluster);
    for at in 1.. {
        restore();
        let fault = Fault {
            library: &library,
            kind,
            at,
        };
        let is_interrupted = fault.interrupt(&cluster, "hand-back", &returned);
        assert_eq!(files_below(&chains), names, "at call {at}");
        if !is_interrupted {
            assert!(at > APPEND_CALLS_MIN, "only {at} calls");
            eprintln!("{kind}: interrupted at {at} calls");
            break;
        }
    }
}

/// Gives an owned volume the layout of versions 0.6.0 and 0.7.0.
fn unpublish(data: &Path) {
    for name in ["fixture", "second"] {
        fs::rename(data.join(OLD_BLOCKS).join(name), data.join("chains").join(name)).expect("a folder");
    }
    fs::remove_dir(data.join(OLD_BLOCKS)).expect("a folder");
    fs::remove_file(data.join(OWN_BLOCKS)).expect("the link");
    fs::rename(data.join(PUBLISHED_BLOCKS), data.join(OWN_BLOCKS)).expect("a folder");
}

/// Interrupts the move of an older volume's blocks. A start and a hand-back must then find all of them.
async fn interrupt_each_move(kind: &str) {
    let mut cluster = sole_node();
    let (library, data) = (build_library(&cluster), cluster.members[0].data_folder());
    let (name, mut chain) = (cluster.channel().clone(), Vec::new());
    take_over(&mut cluster, 0).await.expect("a takeover");
    for at in 1.. {
        let interrupt = |cluster: &Cluster| {
            unpublish(&data);
            let mut process = cluster.orderer_command(0, &["ledger", "take-over"]);
            process.env("LD_PRELOAD", &library).env("FAULT", kind);
            let output = process.env("FAULT_AT", at.to_string()).output();
            !output.expect("orderer runs").status.success()
        };
        order_in_both_channels(&cluster).await;
        extend_known_chain(&cluster, &[0], &name, &mut chain).await;
        cluster.stop(&[0]);
        let is_interrupted = interrupt(&cluster);
        assert_ledger_tool(&cluster, &["hand-back"], 0, "handed back");
        assert!(
            fabric_chain(&cluster, 0, &name).starts_with(&chain),
            "at call {at}"
        );
        assert!(!data.join(PUBLISHED_BLOCKS).exists(), "at call {at}");

        assert_ledger_tool(&cluster, &["take-over"], 0, "took over");
        interrupt(&cluster);
        start_without_variable(&mut cluster, 0).await.expect("a start");
        assert!(
            data.join(PUBLISHED_BLOCKS).join("second").is_dir() && !data.join("chains/second").exists(),
            "at call {at}"
        );
        extend_known_chain(&cluster, &[0], &name, &mut chain).await;
        if !is_interrupted {
            assert!(at > MOVE_CALLS_MIN, "only {at} calls");
            break;
        }
    }
}

/// Interrupts the hand-back of a volume that Ordain has created, until the fault comes after the move. The other cases
/// cover the later steps. A repetition must give Fabric the same files, and a node must find its blocks and its log.
async fn interrupt_each_native_move(kind: &str) {
    let (mut cluster, known) = sole_member(|_| ()).await;
    cluster.stop(&[0]);
    let (library, member) = (build_library(&cluster), &cluster.members[0]);
    let [folder, data, backup] = [
        member.folder().to_owned(),
        member.data_folder(),
        cluster.folder().join("backup"),
    ];
    copy_folder(&folder, &backup);
    let restore = |cluster: &Cluster| {
        fs::remove_dir_all(&folder).expect("a folder");
        copy_folder(&backup, &folder);
        assert_ledger_tool(cluster, &["accept-copy"], 0, "");
    };
    restore(&cluster);
    assert_ledger_tool(&cluster, &["hand-back"], 0, "handed back");
    let (returned, mut moving) = (fabric_files(&cluster), 0);
    for at in 1.. {
        restore(&cluster);
        let mut process = cluster.orderer_command(0, &["ledger", "hand-back"]);
        process.env("LD_PRELOAD", &library).env("FAULT", kind);
        let output = process
            .env("FAULT_AT", at.to_string())
            .output()
            .expect("orderer runs");
        assert_ne!(output.status.code(), Some(101), "at call {at}: {output:?}");
        let is_moving = data.join("_ordain.moving").exists();
        let is_moved = !is_moving && data.join("_ordain").exists();
        let is_in_place = data.join("chains/fixture").exists();
        assert!(is_in_place || data.join(FENCE).exists(), "at call {at}");
        moving += usize::from(is_moving);
        if is_moving && moving % 2 == 0 {
            start_without_variable(&mut cluster, 0).await.expect("a start");
            order_and_compare(&cluster, &[0], &mut known.clone()).await;
            cluster.stop(&[0]);
        } else {
            assert_ledger_tool(&cluster, &["hand-back"], 0, "handed back");
            assert!(fabric_files(&cluster) == returned, "at call {at}");
        }
        // The command ignores some faults before the move.
        if is_moved && moving > 0 {
            assert!(moving > NATIVE_MOVE_CALLS_MIN, "only {moving} calls");
            eprintln!("{kind}: interrupted at {at} calls, {moving} of them in the move");
            break;
        }
    }
}

pub(crate) async fn crash_in_the_hand_back_of_a_native_volume_loses_nothing() {
    interrupt_each_native_move("crash").await;
}

pub(crate) async fn full_disk_in_the_hand_back_of_a_native_volume_loses_nothing() {
    interrupt_each_native_move("full disk").await;
}

pub(crate) async fn crash_while_moving_older_blocks_loses_nothing() {
    interrupt_each_move("crash").await;
}

pub(crate) async fn full_disk_while_moving_older_blocks_loses_nothing() {
    interrupt_each_move("full disk").await;
}

pub(crate) async fn copy_in_place_of_the_link_is_refused() {
    let mut cluster = sole_node();
    let data = cluster.members[0].data_folder();
    assert_ledger_tool(&cluster, &["take-over"], 0, "took over");
    fs::remove_file(data.join(OWN_BLOCKS)).expect("the link");
    copy_folder(&data.join(PUBLISHED_BLOCKS), &data.join(OWN_BLOCKS));
    assert_ledger_tool(&cluster, &["hand-back"], 1, "must be a link");
    let error = start_without_variable(&mut cluster, 0)
        .await
        .expect_err("a refusal");
    assert!(error.contains("must be a link"), "{error}");
}

pub(crate) async fn fabrics_channels_leave_chains_until_the_hand_back() {
    let mut cluster = sole_node();
    let data = cluster.members[0].data_folder();
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_in_both_channels(&cluster).await;
    cluster.stop(&[0]);
    assert!(!data.join("chains/fixture").exists());
    fs::create_dir(data.join("chains/fixture")).expect("a folder");
    assert_ledger_tool(&cluster, &["hand-back"], 0, "will keep its index");
    assert!(data.join("chains/fixture/blockfile_000000").is_file() && !data.join(OLD_BLOCKS).exists());

    fs::create_dir(data.join(OLD_BLOCKS)).expect("a folder");
    fs::rename(data.join("chains/second"), data.join(OLD_BLOCKS).join("second")).expect("a folder");
    assert_ledger_tool(&cluster, &["take-over"], 1, "from an earlier takeover");
}

pub(crate) async fn link_to_deleted_blocks_is_dropped_only_if_fabric_owns_the_volume() {
    let mut cluster = sole_node();
    let data = cluster.members[0].data_folder();
    assert_ledger_tool(&cluster, &["take-over"], 0, "took over");
    assert_ledger_tool(&cluster, &["hand-back"], 0, "handed back");
    // The state after a hand-back by version 0.7.0, and a start of Fabric.
    fs::remove_dir_all(data.join(OWN_BLOCKS)).expect("a folder");
    std::os::unix::fs::symlink("../chains/_ordain", data.join(OWN_BLOCKS)).expect("a link");
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_in_both_channels(&cluster).await;
    cluster.stop(&[0]);
    fs::remove_dir_all(data.join(PUBLISHED_BLOCKS)).expect("a folder");
    assert_ledger_tool(&cluster, &["hand-back"], 1, "cannot hand back");
    start_without_variable(&mut cluster, 0)
        .await
        .expect_err("a refusal");
}

pub(crate) async fn crash_while_appending_keeps_the_index() {
    interrupt_each_append("crash").await;
}

pub(crate) async fn full_disk_while_appending_keeps_the_index() {
    interrupt_each_append("full disk").await;
}

pub(crate) async fn crash_at_each_write_loses_nothing() {
    interrupt_each_call("crash").await;
}

pub(crate) async fn full_disk_at_each_write_loses_nothing() {
    interrupt_each_call("full disk").await;
}
