//! Tests a plan's folder (`docs/operating/members.md`), and the stops for the peers' gateways (`docs/operating/config.md`).

use std::fs;
use std::time::SystemTime;

use client::config_update::UpdateEnvelope;
use client::msp_folder;
use tests::fixture::ports;

use super::consenters::{AS_ADMIN, Network, ORDERERS};

const ORG1: &str = "crypto/peerOrganizations/org1.example.com/users/Admin@org1.example.com/msp";
const DEMAND: &str = "must restart their Fabric peers before";

/// Appends the signature of the nodes' administrator and rebuilds the envelope, as `peer channel signconfigtx` does.
fn sign_without_ordain(network: &Network, file: &str) {
    let folder = network.folder.path();
    let admin = msp_folder::signing_identity(&folder.join(ORDERERS), "OrdererMSP").expect("an identity");
    let content = fs::read(folder.join(file)).expect("the step");
    let mut update = UpdateEnvelope::from_bytes(content.into()).expect("an envelope");
    update.sign(&admin, [1; 24]);
    fs::write(folder.join(file), update.seal(&admin, [2; 24], SystemTime::now())).expect("a file");
}

/// Creates and starts a second node, and returns its address.
fn start_second_node(network: &mut Network) -> String {
    let new = format!("127.0.0.1:{}", ports::free());
    network.run(&format!(
        "ordain network add-node --address {new} --only-files; start_node 2"
    ));
    new
}

#[test]
fn signatures_in_the_folder_complete_a_plan() {
    let mut network = Network::ordering(1, "");
    network.run(&format!(
        "ordain config migrate-to-bft --sign-as {ORG1} --output bft.plan"
    ));
    network.assert_prints(
        "cat bft.plan.steps/summary.txt",
        "02-of-03-mychannel.pb: mychannel, step 2 of 3",
    );
    network.assert_fails("ordain config submit bft.plan --yes", "signatures are missing");
    for step in 1..=3 {
        sign_without_ordain(&network, &format!("bft.plan.steps/0{step}-of-03-mychannel.pb"));
    }

    network.run("cp -r bft.plan.steps short; rm short/03-*");
    network.assert_fails("ordain config submit short --yes", "each step of one plan");
    network.run("cp bft.plan linked.plan; ln -s . linked.plan.steps");
    network.assert_fails("ordain config sign linked.plan", "is a link or a file");
    network.run("echo own > own.txt; ln -sf ../own.txt bft.plan.steps/summary.txt");
    network.run(&format!("ordain config sign bft.plan --sign-as {ORG1}"));
    network.run(
        "test $(cat own.txt) = own; ordain config explain bft.plan.steps | grep 'step 3 of 3.*; signed'",
    );
    network.run("cp bft.plan alone.plan; ordain config submit alone.plan --yes");
    assert!(network.config().orderer().is_bft());
}

#[test]
fn plan_of_one_step_stays_a_plan_in_a_rebuilt_envelope() {
    let mut network = Network::ordering(1, "");
    let new = start_second_node(&mut network);
    network.run(&format!(
        "ordain config update-member --sign-as {ORG1} --output add.plan; cp add.plan returned.pb"
    ));
    sign_without_ordain(&network, "returned.pb");
    network.assert_prints(
        "ordain config submit returned.pb --yes",
        &format!("{new} votes in mychannel"),
    );
}

#[test]
fn every_path_stops_before_gateways_lose_their_orderer() {
    let mut network = Network::ordering(1, "");
    start_second_node(&mut network);
    network.assert_prints(
        "ordain config update-member --yes",
        "must restart their Fabric peers after",
    );
    let old = network.nodes[0].clone();
    let remove = format!("ordain config remove-consenter {old}");
    network.assert_prints(&format!("{remove} --output remove.pb {AS_ADMIN}"), DEMAND);
    network.assert_prints("ordain config explain remove.pb", DEMAND);
    let sequence = network.config().sequence();
    for command in [
        &format!("{remove} --yes"),
        &format!("ordain config update-member --remove {old} --yes"),
        "ordain config submit remove.pb --yes",
        "ordain channel update --envelope remove.pb",
    ] {
        network.assert_fails(command, "--peers-restarted");
    }
    assert_eq!(network.config().sequence(), sequence);
    network.run("ordain config submit remove.pb --yes --no-peers");
}

#[test]
fn restart_is_confirmed_only_for_steps_that_were_applied_before() {
    let mut network = Network::ordering(1, "");
    network.run("ordain channel create second");
    start_second_node(&mut network);
    let old = network.nodes[0].clone();
    network.run(&format!(
        "ordain config update-member --remove {old} --output replace.plan"
    ));
    network.assert_prints(
        "cat replace.plan.steps/summary.txt",
        &format!("{DEMAND} second, step 2"),
    );
    let submit = "ordain config submit replace.plan --yes";
    // Both channels get the new address, so that one restart serves them.
    let printed = network.run(&format!("if {submit} --peers-restarted; then false; fi"));
    assert_eq!(printed.matches(": applied").count(), 2, "{printed}");
    network.assert_fails(submit, "--peers-restarted");
    network.run(&format!("{submit} --peers-restarted; order --channel second"));
}

#[test]
fn solo_node_keeps_its_certificate_until_the_peers_restart() {
    let mut network = Network::new(1, "");
    let node = network.nodes[0].clone();
    network.run(&format!(
        "ordain genesis --crypto crypto --node orderer1.example.com={node} --channel mychannel --output genesis.block
         ordain channel join; order"
    ));
    let replace = "ordain config replace-ca OrdererMSP --yes";
    network.run("cp orderer1/tls/server.crt old.crt");
    network.assert_fails(replace, "--peers-restarted");
    network.run("cmp orderer1/tls/server.crt old.crt");
    network.assert_prints(&format!("{replace} --peers-restarted"), "next: restart");
}

#[test]
fn member_moves_the_only_node_of_its_connection_file() {
    let mut network = Network::ordering(3, "");
    let (old, new) = (network.nodes[2].clone(), format!("127.0.0.1:{}", ports::free()));
    network.run(&format!(
        "ordain network add-node --move {old} --address {new}; stop_node 3; start_node 3
         until ordain config update-member --output move.plan; do sleep 0.2; done"
    ));
    network.write_connection_of(3, "own.json");
    network.assert_prints(
        "ordain config submit move.plan -c own.json --yes",
        &format!("{new} votes in mychannel"),
    );
}
