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
    // Version 0.4.0 appointed no successor.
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
