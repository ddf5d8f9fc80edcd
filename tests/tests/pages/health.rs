//! The health that commands report, and the channel that they select.

use std::fs;
use std::time::SystemTime;

use configtx::Bundle;
use configtx::genesis::genesis_block_like;
use prost::Message as _;
use protos::wire::common::Block;

use crate::consenters::Network;

/// Runs `command`, which must exit with status 3.
#[track_caller]
fn assert_reports(network: &mut Network, command: &str, expected: &str) {
    network.assert_prints(&format!("{command} && false || test $? = 3"), expected);
}

#[test]
fn maintenance_mode_is_reported_with_any_access() {
    let mut network = Network::ordering(1, "");
    network.run("ordain network add-user alice --org Org1MSP; ordain network add-user bob --org OrdererMSP");
    for listener in ["admin", "operations"] {
        network.run(&format!(
            r#"sed 's/"{listener}": "[^"]*"/"{listener}": null/' connection.json > no-{listener}.json"#
        ));
    }
    network.run("ordain config maintenance on --yes");
    for file in [
        "no-admin",
        "no-operations",
        "users/alice/connection",
        "users/bob/connection",
    ] {
        for command in ["status", "doctor"] {
            assert_reports(
                &mut network,
                &format!("ordain {command} -c {file}.json"),
                "maintenance off --channel",
            );
        }
    }
    assert_reports(&mut network, "ordain status", "degraded: 1 of 1 node ready");
    network.assert_prints("ordain channel info", "in maintenance mode");
    network.assert_prints("ordain channel info --json", r#""maintenance":true"#);
    network.run("ordain config maintenance off --yes");
    let printed =
        network.run("ordain status; ordain status -c users/alice/connection.json; ordain channel info");
    assert!(!printed.contains("maintenance"), "{printed}");
}

#[test]
fn doctor_reports_revoked_administrator_and_lost_key() {
    let mut network = Network::ordering(1, "");
    network.run("ordain network add-user carol --admin --org Org1MSP");
    assert!(!network.run("ordain doctor || true").contains("cannot sign"));
    network.run("ordain config revoke Org1MSP --user Admin --sign-as users/carol/msp --yes");
    assert!(!network.run("ordain doctor || true").contains("cannot sign"));
    // A stored directory can lack the appointed successor.
    network.run("rm crypto/*/*/administrator");
    assert_reports(&mut network, "ordain doctor", "cannot sign for Org1MSP");
    assert!(
        !network
            .run("ordain doctor -c users/carol/connection.json || true")
            .contains("cannot sign")
    );
    network.run("rm $ORDERERS/keystore/*");
    assert_reports(&mut network, "ordain doctor", "cannot sign for OrdererMSP");
}

#[test]
fn commands_find_the_block_and_updates_of_another_channel() {
    let mut network = Network::ordering(1, "");
    network.run("ordain channel create second; ordain channel remove second --yes");
    network.assert_fails("ordain channel join --channel third", "save it as third.block");
    network.run("ordain channel join --channel second; order --channel second");
    let write = "ordain config set-batch --channel second --output update.pb --max-messages";
    network.run(&format!("{write} 7"));
    network.assert_fails(
        "ordain config submit update.pb --yes --channel mychannel",
        "is for channel second",
    );
    network.run(&format!("ordain config submit update.pb --yes; {write} 8"));
    network.assert_prints("ordain channel update --envelope update.pb", "second");
}

#[test]
fn member_without_nodes_is_set_up_only_if_it_can_read() {
    let mut network = Network::ordering(1, "");
    network.run("ordain network init-member audit --org AuditMSP:audit.example --nodes 0");
    let block = std::fs::read(network.folder.path().join("genesis.block")).unwrap();
    let hash = hex::encode(protos::SealedBlock::from_bytes(block.into()).unwrap().hash());
    let join = format!("(cd audit && ordain network join ../genesis.block --hash {hash})");
    network.assert_prints(&join, "cannot be used");
    network.run("ordain config add-member audit/AuditMSP.json --yes");
    network.assert_prints(&join, "is set up");
    network.run("stop_node 1");
    network.assert_prints(&join, "ordain config fetch --refresh");
}

/// Saves a later config beside the genesis block, and restarts `nodes` with empty disks.
fn lose_disks(network: &mut Network, nodes: &str) {
    network.run("ordain config set-batch --timeout 30ms --yes");
    network.run("until [ -e genesis.block.latest ]; do order; done");
    network.run(&format!(
        "for node in {nodes}; do stop_node $node; done
         for node in {nodes}; do rm -r orderer$node/data; start_node $node; done"
    ));
}

#[test]
fn lost_disk_of_a_sole_node_starts_no_second_chain() {
    let mut network = Network::ordering(1, "");
    lose_disks(&mut network, "1");
    let advice =
        "next: if a node has lost its data, mount its disk or follow docs/operating/recover.md#a-lost-disk";
    network.run(&format!(
        "until ordain status --once | grep -q '{advice}'; do sleep 0.2; done"
    ));
    network.assert_fails("ordain doctor", advice);
    network.assert_fails("ordain channel join", "would start a second chain");
    network.run("cp genesis.block copy.block");
    network.assert_fails("ordain channel join --block copy.block", "--start-over");
    network.run("ordain channel join --start-over; [ ! -e genesis.block.latest ]; order");
}

#[test]
fn lost_channel_with_its_first_config_starts_no_second_chain() {
    let mut network = Network::ordering(1, "");
    let join = "ordain channel join --channel second";
    network.run(&format!(
        "ordain channel create second; ordain channel remove second --yes; {join}"
    ));
    network.run("ordain channel create third --plan third.plan; ordain config submit third.plan --yes");
    for channel in ["second", "third"] {
        network.run(&format!(
            "order --channel {channel}; ordain channel remove {channel} --yes --last-copy"
        ));
    }
    network.assert_fails(join, "has joined it before");
    network.assert_fails("ordain config submit third.plan --yes", "has joined it before");
    network.run("cp second.block lost.block");
    network.assert_fails("ordain channel create second", "--start-over");
    network.run("cmp second.block lost.block; ordain channel create second --start-over");
    network.run("stop_node 1; rm -r orderer1/data; start_node 1");
    network.assert_fails("ordain channel join", "has joined it before");
    network.run("ordain channel join --start-over; order");
}

#[test]
fn lost_channel_is_reported_until_it_is_joined_or_removed() {
    let mut network = Network::ordering(1, "");
    network.run("ordain channel create second; ordain channel create third; order --channel third");
    network.run("stop_node 1; rm -r orderer1/data; start_node 1; ordain channel join --start-over; order");
    for command in ["ordain status --once", "ordain doctor"] {
        for channel in ["second", "third"] {
            assert_reports(
                &mut network,
                command,
                &format!("has joined channel {channel}, but"),
            );
        }
    }
    network.run("ordain channel join --channel second --start-over; ordain channel remove third --yes");
    network.run("until ordain status --once; do sleep 0.2; done");
    network.assert_fails("ordain channel remove third --yes", "does not exist");
    network.assert_fails("ordain channel join --channel third", "has joined it before");
    network.run("ordain channel join --channel third --start-over; order --channel third");
    network.run("stop_node 1; rm -r orderer1/data; start_node 1; ordain channel join --start-over; order");
    assert_reports(
        &mut network,
        "ordain status --once",
        "has joined channel third, but",
    );
}

#[test]
fn second_chain_is_no_copy_of_the_first() {
    let mut network = Network::ordering(3, "");
    network.run(
        "for node in 1 2 3; do stop_node $node; done; rm -r orderer[23]/data; start_node 2; start_node 3",
    );
    network.run(
        "for admin in $(grep '\"admin\"' connection.json | cut -d '\"' -f 4 | tail -n 2); do
             ordain channel join --start-over --admin $admin
         done; order; order; order; start_node 1",
    );
    network.write_connection_of(1, "first.json");
    network.run("until ordain channel info mychannel -c first.json; do sleep 0.2; done");
    for file in ["connection.json", "first.json"] {
        network.assert_fails(
            &format!("ordain channel remove mychannel --yes -c {file}"),
            "last copy",
        );
    }
}

#[test]
fn genesis_block_that_could_halt_peers_starts_no_channel() {
    let mut network = Network::ordering(1, "");
    let path = |name| network.folder.path().join(name);
    let genesis = Block::decode(&fs::read(path("genesis.block")).expect("a file")[..]).expect("a block");
    let mut config = Bundle::from_block(&genesis).expect("a config").config().clone();
    let orderer = config
        .channel_group
        .as_mut()
        .and_then(|root| root.groups.get_mut("Orderer"));
    let size = orderer
        .and_then(|group| group.values.get_mut("BatchSize"))
        .expect("a value");
    let unknown_field = b"\x78\x01";
    size.value = [&size.value[..], unknown_field].concat().into();
    let block = genesis_block_like(&config, "second", [0; 24], SystemTime::now());
    fs::write(path("second.block"), block.encode_to_vec()).expect("a file");
    network.assert_fails("ordain channel join --block second.block", "could halt");
    network.assert_fails("ordain channel info second", "does not exist");
}

#[test]
fn backup_and_find_report_a_missing_quorum() {
    let mut network = Network::ordering(3, "");
    let unknown = "ab".repeat(32);
    let status =
        |command: &str, status| format!("ended=0; ordain {command} || ended=$?; [ $ended = {status} ]");
    network.run(&status(&format!("find {unknown} --cache cache"), 1));
    network.run("ordain backup -o all.blocks; for node in 1 2 3; do stop_node $node; done; start_node 3");
    network.run("until ordain backup -o first.blocks --to 0; do sleep 0.2; done");
    network.run(&status("backup -o part.blocks", 4));
    network.run("[ -s part.blocks ]; ordain deliver --to 0");
    network.run(&status("deliver", 4));
    for command in ["find", "proof"] {
        network.run(&status(&format!("{command} {unknown} --cache cache"), 4));
    }
}

#[test]
fn lagging_bft_member_gives_no_complete_result() {
    let mut network = Network::ordering(4, "--consensus bft");
    network.run("ordain backup -o all.blocks; stop_node 4; order; ordain backup -o all.blocks");
    network.run("for node in 1 2 3; do stop_node $node; done; start_node 4");
    network.run("until ordain backup -o first.blocks --to 0; do sleep 0.2; done");
    for command in ["backup -o part.blocks", "find abababab --cache cache", "deliver"] {
        network.run(&format!("ended=0; ordain {command} || ended=$?; [ $ended = 4 ]"));
    }
}

#[test]
fn export_replaces_only_a_file_that_it_extends() {
    let mut network = Network::ordering(1, "");
    let export = "orderer ledger export mychannel --config orderer1/orderer.yaml -o backup";
    network.run(&format!(
        "order; touch backup; {export} --from 1; order; {export}; {export}; cp backup kept"
    ));
    for range in ["--to 1", "--from 1"] {
        network.assert_fails(&format!("{export} {range} --yes"), "is not in the export");
    }
    network.run("echo notes > backup.txt");
    network.assert_fails(&format!("{export}.txt"), "cannot replace");
    network.run("ordain channel remove mychannel --yes --last-copy; ordain channel join --start-over");
    network.run("for _ in 1 2 3 4 5 6; do order; done");
    network.assert_fails(&format!("{export} --yes"), "its block 1 is not in the export");
    network.run("cmp backup kept");
}

#[test]
fn wiped_nodes_join_only_while_they_are_no_quorum() {
    let mut network = Network::ordering(3, "");
    network.write_connection_of(1, "first.json");
    network.write_connection_of(2, "second.json");
    lose_disks(&mut network, "1 2 3");
    network.assert_fails("ordain channel join", "would start a second chain");
    network.run("ordain channel join -c first.json");
    network.assert_fails("ordain channel join -c second.json", "would start a second chain");
}
