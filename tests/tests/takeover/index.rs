//! A hand-back keeps Fabric's block index only if Fabric will find every block with it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use tests::fixture::cluster::Cluster;

use crate::nodes::{
    assert_ledger_tool, channel, extend_known_chain, fabric_chain, fabric_files, files_below,
    move_to_another_mount, take_over,
};
use crate::stored::{order_in_both_channels, sole_node};

const KEPT: &str = "Fabric will keep its index";
const REBUILT: &str = "Fabric will rebuild its index";

pub(crate) fn index_files(cluster: &Cluster) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = fabric_files(cluster);
    files.retain(|path, _| path.starts_with("data/index"));
    files
}

/// Takes over the volume, and orders a block in each channel. Then calls `change` with Fabric's data directory, and
/// hands the volume back.
async fn round_trip(cluster: &mut Cluster, change: impl FnOnce(&Path), expected: &str) {
    take_over(cluster, 0).await.expect("a takeover");
    order_in_both_channels(cluster).await;
    let mut chains = ["fixture", "second"].map(|name| (channel(name), Vec::new()));
    for (name, chain) in &mut chains {
        extend_known_chain(cluster, &[0], name, chain).await;
    }
    change(&cluster.members[0].data_folder());
    assert_ledger_tool(cluster, &["hand-back", "--dry-run"], 0, expected);
    cluster.stop(&[0]);
    assert_ledger_tool(cluster, &["hand-back"], 0, expected);
    for (name, chain) in chains {
        assert!(fabric_chain(cluster, 0, &name).starts_with(&chain));
    }
}

pub(crate) async fn index_is_kept_while_only_the_last_files_grow() {
    let mut cluster = sole_node();
    let chains = cluster.members[0].data_folder().join("chains");
    fs::write(chains.join("fixture/blockfile_000000.bak"), "old").expect("a file");
    let (index, names) = (index_files(&cluster), files_below(&chains));
    assert!(!index.is_empty());
    for _ in 0..2 {
        let file = chains.join("second/blockfile_000000");
        let before = fs::read(&file).expect("a file");
        // A power failure during an earlier attempt can leave anything after the old blocks.
        let add_zeros = |data: &Path| {
            fs::write(
                data.join("_fabric/second/blockfile_000000"),
                [&before[..], &[0; 9000]].concat(),
            )
            .expect("a file");
        };
        round_trip(&mut cluster, add_zeros, KEPT).await;
        assert!(index_files(&cluster) == index);
        assert_eq!(files_below(&chains), names);
        assert!(fs::read(&file).expect("a file").starts_with(&before));
    }
}

pub(crate) async fn index_is_deleted_unless_the_files_are_as_recorded() {
    type Change = fn(&Path);
    let nothing: Change = |_| {};
    let free: Change = |data| fs::remove_file(data.join("_fabric/second/blockfile_000000")).expect("a file");
    let add_file: Change = |data| fs::write(data.join("chains/second/blockfile_000001"), "").expect("a file");
    let add_old_file: Change =
        |data| fs::write(data.join("_fabric/second/blockfile_000001"), "").expect("a file");
    let remove_file: Change =
        |data| fs::remove_file(data.join("_fabric/second/blockfile_000001")).expect("a file");
    let add_channel: Change = |data| fs::create_dir(data.join("chains/gone")).expect("a folder");
    let remove_channel: Change = |data| fs::remove_dir(data.join("_fabric/gone")).expect("a folder");
    // A volume can lack the recorded positions.
    let forget: Change =
        |data| fs::remove_file(data.with_file_name("wal/_ordain/fenced/positions.json")).expect("a file");
    for (under_fabric, under_ordain) in [
        (nothing, free),
        (nothing, add_old_file),
        (add_file, remove_file),
        (add_channel, remove_channel),
        (nothing, forget),
    ] {
        let mut cluster = sole_node();
        let data = cluster.members[0].data_folder();
        let backup = data.join("chains/fixture/blockfile_000000.bak");
        fs::write(&backup, "old").expect("a file");
        under_fabric(&data);
        round_trip(&mut cluster, under_ordain, REBUILT).await;
        assert!(!data.join("index").exists() && !backup.exists());
        assert!(data.join("_ordain/set-aside/1/blockfile_000000.bak").exists());
    }
}

/// A takeover refuses such a volume, but Ordain can already own one.
pub(crate) async fn index_on_another_mount_is_emptied() {
    let mut cluster = sole_node();
    let data = cluster.members[0].data_folder();
    assert_ledger_tool(&cluster, &["take-over"], 0, "took over");
    let _other = move_to_another_mount(&data.join("index"));
    fs::create_dir(data.join("index/lost+found")).expect("a folder");
    let free = |data: &Path| fs::remove_file(data.join("_fabric/second/blockfile_000000")).expect("a file");
    round_trip(&mut cluster, free, REBUILT).await;
    assert!(data.join("index").is_dir() && index_files(&cluster).is_empty());
    assert!(!data.join("index/lost+found").exists());
}
