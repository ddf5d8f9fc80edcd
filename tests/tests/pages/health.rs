//! The health that commands report, and the channel that they select.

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
    network.assert_fails(
        "ordain channel join --block copy.block",
        "genesis.block.latest and repeat",
    );
    network.run("rm genesis.block.latest; ordain channel join; order");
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
