//! Volumes that change between a takeover and a hand-back, or during a copy.

use std::fs;

use bytes::Bytes;
use prost::Message as _;
use protos::wire::common::Block;
use protos::{SealedBlock, block_file};
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;

use crate::nodes::{
    FENCE, assert_ledger_tool, channel, extend_known_chain, fabric_chain, fabric_files, hand_back,
    order_block, start_without_variable, take_over, truncate,
};
use crate::refusals::{lock_as_fabric, start_empty};
use crate::stored::{order_in_both_channels, sole_node};

pub(crate) async fn joined_and_removed_channels_are_mirrored_both_ways() {
    let mut cluster = sole_node();
    let (data, second, late) = (
        cluster.members[0].data_folder(),
        channel("second"),
        channel("late"),
    );
    take_over(&mut cluster, 0).await.expect("a takeover");
    cluster
        .admin(0)
        .remove(cluster.channel())
        .await
        .expect("a removal");
    cluster.admin(0).remove(&second).await.expect("a removal");
    let mut chains = [(&second, Vec::new()), (&late, Vec::new())];
    for (name, chain) in &mut chains {
        cluster.join_with(0, &cluster.first_block(name.as_str(), 1)).await;
        order_block(&cluster, &[0], name).await;
        extend_known_chain(&cluster, &[0], name, chain).await;
    }
    cluster.members[0].node.kill();
    hand_back(&mut cluster, 0).await.expect("a hand-back");
    for (name, chain) in chains {
        assert!(fabric_chain(&cluster, 0, name).starts_with(&chain));
    }
    assert!(!data.join("chains/fixture").exists() && !data.join("index").exists());
    for old in ["1/fixture", "2/second"] {
        assert!(
            data.join("_ordain/set-aside")
                .join(old)
                .join("blockfile_000000")
                .is_file()
        );
    }

    fs::remove_dir_all(data.join("chains/second")).expect("a folder");
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_block(&cluster, &[0], &late).await;
    assert!(cluster.info_of(0, &second).await.is_none() && cluster.info(0).await.is_none());
}

pub(crate) async fn pending_joins_and_removals_are_mirrored() {
    let mut cluster = sole_node();
    let data = cluster.members[0].data_folder();
    let (join, removal) = (
        data.join("pendingops/join/late.join"),
        data.join("pendingops/remove/second.remove"),
    );
    fs::write(&join, cluster.first_block("late", 1).encode_to_vec()).expect("a file");
    fs::write(&removal, "").expect("a file");
    assert_ledger_tool(
        &cluster,
        &["take-over"],
        0,
        "channel late: the join will continue",
    );
    hand_back(&mut cluster, 0).await.expect("a hand-back");
    assert!(join.exists() && !removal.exists() && !data.join("chains/second").exists());
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_block(&cluster, &[0], &channel("late")).await;
    cluster.stop(&[0]);
    hand_back(&mut cluster, 0).await.expect("a hand-back");
    assert!(!join.exists());
}

/// Changes a byte of an early block in a file, so that only a copy that resumes after this block can succeed.
fn with_corrupt_genesis_block(mut blocks: Vec<u8>) -> Vec<u8> {
    blocks[1000] ^= 1;
    blocks
}

pub(crate) async fn copy_resumes_beside_a_running_fabric() {
    let mut cluster = sole_node();
    let data = cluster.members[0].data_folder();
    let (lock, file) = (
        lock_as_fabric(&cluster),
        data.join("chains/fixture/blockfile_000000"),
    );
    let (blocks, mut chain) = (
        fs::read(&file).expect("a file"),
        fabric_chain(&cluster, 0, cluster.channel()),
    );
    truncate(&file, |bytes| bytes.len() - 3000);
    let before = fabric_files(&cluster);
    assert_ledger_tool(&cluster, &["take-over", "--dry-run"], 0, "can be taken over");
    assert!(!data.join("_ordain").exists());
    assert_ledger_tool(&cluster, &["take-over", "--prepare"], 0, "can be taken over");
    assert!(fabric_files(&cluster) == before && !data.join(FENCE).exists());
    drop(lock);
    start_without_variable(&mut cluster, 0)
        .await
        .expect_err("Fabric owns the volume");

    fs::write(&file, with_corrupt_genesis_block(blocks)).expect("a file");
    assert_ledger_tool(&cluster, &["take-over"], 0, "took over");
    assert_ledger_tool(
        &cluster,
        &["verify", "--location", &data.to_string_lossy()],
        0,
        "fixture",
    );
    start_without_variable(&mut cluster, 0)
        .await
        .expect("Ordain owns the volume");
    order_in_both_channels(&cluster).await;
    extend_known_chain(&cluster, &[0], cluster.channel(), &mut chain).await;
}

const PRUNE: &[&str] = &[
    "channel",
    "prune",
    "fixture",
    "--older-than",
    "0s",
    "--last-copy",
    "--yes",
];

/// Takes over the volume, and prunes blocks that Fabric's files lack. Returns the command's output.
async fn prune_new_blocks(cluster: &mut Cluster) -> String {
    cluster.set_ledger(0, "SegmentSize", "4 KB");
    take_over(cluster, 0).await.expect("a takeover");
    let output = ended_with(0, &cluster.ordain_at(0, PRUNE));
    assert!(
        !output.contains("handed back"),
        "Fabric has these blocks: {output}"
    );
    cluster.grow(0, 12, &oracle()).await;
    let unconfirmed = cluster.ordain_at(0, &PRUNE[..PRUNE.len() - 1]);
    let output = ended_with(0, &cluster.ordain_at(0, PRUNE));
    assert_eq!(
        unconfirmed.status.success(),
        !output.contains("handed back"),
        "{unconfirmed:?}"
    );
    cluster.stop(&[0]);
    output
}

pub(crate) async fn pruned_blocks_come_from_the_archive_or_close_the_way_back() {
    let mut cluster = sole_node();
    let (archive, before) = (
        cluster.folder().join("archive"),
        fabric_chain(&cluster, 0, cluster.channel()),
    );
    fs::create_dir(&archive).expect("a folder");
    cluster.set_ledger(0, "Archive", &archive.to_string_lossy());
    assert!(!prune_new_blocks(&mut cluster).await.contains("handed back"));
    hand_back(&mut cluster, 0).await.expect("a hand-back");
    assert_eq!(
        fabric_chain(&cluster, 0, cluster.channel()).len(),
        before.len() + 12
    );
    take_over(&mut cluster, 0)
        .await
        .expect("a takeover with a pruned copy");
    order_in_both_channels(&cluster).await;

    let mut cluster = sole_node();
    let output = prune_new_blocks(&mut cluster).await;
    assert!(output.contains("cannot be handed back to Fabric"), "{output}");
    let before = fabric_files(&cluster);
    assert_ledger_tool(&cluster, &["hand-back"], 1, "Fabric needs every block");
    cluster.launch(&[0]);
    assert_ledger_tool(
        &cluster,
        &["hand-back", "--dry-run"],
        1,
        "Fabric needs every block",
    );
    assert!(fabric_files(&cluster) == before);
}

pub(crate) async fn interrupted_append_replaces_pruned_blocks_only_if_valid() {
    let mut cluster = sole_node();
    let file = cluster.members[0]
        .data_folder()
        .join("chains/fixture/blockfile_000000");
    let old = fs::read(&file).expect("a file");
    let file = cluster.members[0]
        .data_folder()
        .join("_fabric/fixture/blockfile_000000");
    let height = fabric_chain(&cluster, 0, cluster.channel()).len();
    cluster.set_ledger(0, "SegmentSize", "4 KB");
    take_over(&mut cluster, 0).await.expect("a takeover");
    cluster.grow(0, 12, &oracle()).await;
    let chain = cluster.chain_of(0, &cluster.signer()).await.expect("a chain");
    ended_with(0, &cluster.ordain_at(0, PRUNE));
    cluster.stop(&[0]);
    let decode = |block: &SealedBlock| block.decode().expect("a block");
    let intact: Vec<_> = chain[height..].iter().map(decode).collect();
    let append = |blocks: &[Block]| {
        let records: Vec<_> = blocks.iter().flat_map(block_file::record).collect();
        fs::write(&file, [&old[..], &records, &[0; 512]].concat()).expect("a file");
    };
    let zero_end = |bytes: &mut Bytes| *bytes = [&bytes[..bytes.len() - 16], &[0; 16]].concat().into();
    let (mut without_data, mut without_signature) = (intact.clone(), intact.clone());
    zero_end(&mut without_data[0].data.as_mut().expect("data").data[0]);
    zero_end(&mut without_signature[0].metadata.as_mut().expect("metadata").metadata[0]);
    for blocks in [without_data, without_signature] {
        append(&blocks);
        assert_ledger_tool(&cluster, &["hand-back"], 1, "Fabric needs every block");
    }
    append(&intact);
    assert_ledger_tool(&cluster, &["hand-back"], 0, "Fabric can start");
    let hashes: Vec<_> = chain.iter().map(|block| *block.hash()).collect();
    assert_eq!(fabric_chain(&cluster, 0, cluster.channel()), hashes);
}

pub(crate) async fn older_import_resumes_and_skips_finished_channels() {
    let mut cluster = sole_node();
    let old = cluster.folder().join("old");
    fs::rename(cluster.members[0].data_folder(), &old).expect("a folder");
    cluster.members[0].wipe();
    let source = old.to_string_lossy();
    let mut import = vec!["import", "--fabric", &source];
    let described = ended_with(
        0,
        &cluster.ledger_tool(0, &[&import[..], &["--dry-run"]].concat()),
    );
    for value in described.split_whitespace().filter(|word| word.contains('@')) {
        assert_ledger_tool(&cluster, &import, 1, value);
        let file = old
            .join("chains")
            .join(&value[..value.find('@').expect("a name")])
            .join("blockfile_000000");
        fs::write(
            &file,
            with_corrupt_genesis_block(fs::read(&file).expect("a file")),
        )
        .expect("a file");
        import.extend(["--all-stopped-at", value]);
    }
    assert_ledger_tool(&cluster, &import, 0, "imported channel second");
    cluster.launch(&[0]);
    order_in_both_channels(&cluster).await;
}

pub(crate) async fn only_a_removed_consenter_converts_without_its_log() {
    let mut cluster = start_empty(ClusterSpec::with_members(3).with_ledger("FabricVersion", "3")).await;
    cluster.orders(&cluster.all(), &oracle()).await;
    cluster.remove(0, 2).await;
    cluster.until_follower(2).await;
    cluster
        .admin(2)
        .remove(cluster.channel())
        .await
        .expect("a removal");
    cluster.join_with(2, &cluster.config_block(0).await).await;
    cluster.equal_heights(&cluster.all(), cluster.channel()).await;
    cluster.stop(&[2]);
    hand_back(&mut cluster, 2)
        .await
        .expect("a follower with a join file and an old log");
    take_over(&mut cluster, 2).await.expect("a takeover");
    cluster.until_follower(2).await;

    cluster.stop(&[0]);
    hand_back(&mut cluster, 0).await.expect("a hand-back");
    cluster.members[0].install(&cluster.second_tls_files(0));
    assert_ledger_tool(&cluster, &["take-over"], 1, "no consenter has its TLS key");
}
