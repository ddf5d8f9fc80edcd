//! Tests that no config update strands or crashes Fabric's peers unannounced, as "Fabric peers" in
//! `docs/operating/config.md` describes. The tests need no peer.

use std::fs;

use prost::Message as _;
use protos::wire::common::{Config, ConfigValue, OrdererAddresses};
use tests::fixture::ports;

use super::consenters::Network;

const BOTH: &str = "--sign-as $ORDERERS --sign-as crypto/peerOrganizations/org1.example.com/users/Admin@org1.example.com/msp";

fn submit(network: &mut Network, config: &Config) {
    fs::write(network.folder.path().join("edited.pb"), config.encode_to_vec()).expect("a file");
    network.run(&format!(
        "ordain config diff edited.pb --output update.pb; ordain config sign update.pb {BOTH}
         ordain config submit update.pb --yes"
    ));
}

/// Gives the channel the shape that configtxgen writes without `OrdererEndpoints`, and a name that is no MSP ID.
pub(super) fn use_global_addresses(network: &mut Network) {
    let mut config = network.config().config().clone();
    let root = config.channel_group.as_mut().expect("a root group");
    let addresses = network.nodes.clone();
    let value = ConfigValue {
        value: OrdererAddresses { addresses }.encode_to_vec().into(),
        mod_policy: "/Channel/Orderer/Admins".to_owned(),
        version: 0,
    };
    root.values.insert("OrdererAddresses".to_owned(), value);
    let organisations = &mut root.groups.get_mut("Orderer").expect("an orderer group").groups;
    let mut own = organisations.remove("OrdererMSP").expect("an organisation");
    own.values.remove("Endpoints");
    organisations.insert("OrdererOrg".to_owned(), own);
    submit(network, &config);
}

#[test]
fn admission_keeps_the_addresses_of_peers() {
    let mut network = Network::ordering(3, "--capability V2_0");
    use_global_addresses(&mut network);
    let (new, nodes) = (format!("127.0.0.1:{}", ports::free()), network.nodes.clone());
    network.run(&format!(
        "ordain network init-member new --org NewMSP:new.example --nodes {new}"
    ));
    let admit = format!("ordain config add-member new/NewMSP.json {BOTH} --output admit.plan");
    network.assert_fails(&admit, "publishes its present nodes: ordain config set-endpoints");
    network.assert_prints(&format!("{admit} --allow-lockout"), "peers would keep none");
    network.assert_fails("ordain config sign admit.plan", "peers would keep none");
    let remove = format!("ordain config remove-consenter {} --dry-run", nodes[2]);
    let global = format!("{} is still a global orderer address", nodes[2]);
    network.assert_prints(&remove, &global);
    network.run(&remove.replace("--dry-run", "--output remove.pb"));
    network.assert_prints("ordain config explain remove.pb", &global);

    let publish = format!(
        "ordain config set-endpoints OrdererMSP {} {} --yes",
        nodes[0], nodes[1]
    );
    network.assert_prints(&publish, &format!("peers will no longer use {}", nodes[2]));
    let overview = network.run(&admit);
    assert!(
        !overview.contains("()") && !overview.contains("cannot undo"),
        "{overview}"
    );
    let msp = "ordain config set-org-msp OrdererMSP --org-msp crypto/ordererOrganizations/example.com/msp --dry-run";
    network.assert_prints(msp, "nothing to change");
    network.assert_fails(
        "ordain config set-endpoints OrdererOrg 127.0.0.1:1 --yes",
        "peers would keep none",
    );
}

#[test]
fn author_and_signers_are_warned_of_a_raised_capability() {
    let mut network = Network::ordering(1, "--capability V2_0");
    let warning = "channel capability V3_0, such as those older than v3.0, crash";
    network.assert_prints("ordain config migrate-to-bft --output bft.plan", warning);
    network.assert_prints("ordain config explain bft.plan", warning);
    network.assert_prints(&format!("ordain config sign bft.plan {BOTH}"), warning);
    network.run("ordain config set-capability channel V3_0 --output v3.pb; stop_node 1");
    network.assert_prints("ordain config sign v3.pb --sign-as OrdererMSP=$ORDERERS", warning);
}

#[test]
fn author_and_signers_are_warned_of_a_lower_batch_timeout() {
    let mut network = Network::ordering(1, "");
    for change in ["--timeout 2s", "--max-messages 600"] {
        let printed = network.run(&format!("ordain config set-batch {change} --yes"));
        assert!(!printed.contains("blockToLive"), "{printed}");
    }
    for command in [
        "set-batch --timeout 250ms --output lower.pb",
        "explain lower.pb",
        "sign lower.pb --sign-as $ORDERERS",
    ] {
        let printed = network.run(&format!("ordain config {command}"));
        for part in ["falls from 2s to 250ms", "blockToLive", "twice the slowest peer"] {
            assert!(printed.contains(part), "{command}:\n{printed}");
        }
    }

    network.run("ordain config set-batch --max-messages 700 --output count.pb; stop_node 1");
    let sign = |file| format!("ordain config sign {file} --sign-as OrdererMSP=$ORDERERS");
    network.assert_prints(&sign("lower.pb"), "sets BatchTimeout to 250ms. If that is lower");
    let printed = network.run(&sign("count.pb"));
    assert!(!printed.contains("blockToLive"), "{printed}");
}

#[test]
fn bft_batch_interval_is_warned_of_like_a_batch_timeout() {
    let mut network = Network::ordering(1, "");
    network.run("ordain config set-batch --timeout 2s --yes");
    let migrated = network.run("ordain config migrate-to-bft --yes");
    assert!(!migrated.contains("blockToLive"), "{migrated}");
    network.assert_prints(
        "ordain config set-options RequestBatchMaxInterval=10ms --dry-run",
        "(RequestBatchMaxInterval) falls from 2s to 10ms",
    );
    let printed = network.run("ordain config set-batch --timeout 1ms --dry-run");
    assert!(!printed.contains("blockToLive"), "{printed}");
}

#[test]
fn capability_that_no_peer_knows_is_a_lockout() {
    let mut network = Network::ordering(1, "");
    for name in ["V2_1", "v2_5", "V3_0"] {
        let command = format!("ordain config set-capability application V2_5 {name}");
        let cause = format!("Fabric 2.5 and 3.1 do not know the application capability {name}");
        network.assert_fails(&format!("{command} --yes"), &cause);
        network.assert_prints(&format!("{command} --dry-run --allow-lockout"), &cause);
    }
}

#[test]
fn plan_that_replaces_the_sole_consenter_gets_a_warning() {
    let mut network = Network::ordering(1, "");
    let (old, new) = (network.nodes[0].clone(), format!("127.0.0.1:{}", ports::free()));
    network.run(&format!("ordain network add-node --address {new} --only-files"));
    let warning = format!("peers know the sole consenter only at {old}");
    network.assert_prints(
        &format!("ordain config update-member --remove {old} --output replace.plan"),
        &warning,
    );
    network.assert_prints("ordain config explain replace.plan", &warning);
}

#[test]
fn doctor_reports_an_endpoint_that_follows_or_is_dead() {
    let mut network = Network::ordering(3, "");
    let third = network.nodes[2].clone();
    network.assert_prints(
        &format!("ordain config remove-consenter {third} --yes"),
        &format!("{third} is still an endpoint of OrdererMSP"),
    );
    let finding = format!("endpoint {third} of mychannel");
    network.run(&format!(
        "until ordain doctor | grep -q '{finding}: the node only follows'; do sleep 0.2; done"
    ));
    network.run("stop_node 3");
    network.assert_fails("ordain doctor", &format!("{finding}: this host cannot reach"));
}

#[test]
fn refused_revocation_of_a_bft_quorum_names_the_renewal() {
    let mut network = Network::ordering(1, "--consensus bft");
    network.assert_fails(
        "ordain config revoke OrdererMSP --user orderer1/msp/signcerts/* --yes",
        "replace-consenter NODE NODE --identity",
    );
}

#[test]
fn revocation_that_disables_a_bft_consenter_is_a_lockout() {
    let mut network = Network::ordering(4, "--consensus bft");
    let revoke = "ordain config revoke OrdererMSP --user orderer4/msp/signcerts/* --yes";
    network.assert_fails(revoke, "--allow-lockout");
    network.run(&format!("{revoke} --allow-lockout"));
    network.run("ordain network add-user alice; ordain config revoke Org1MSP --user alice --yes");
}

#[test]
fn broadcast_refuses_fatal_data_only_with_anchor_peers() {
    let mut network = Network::ordering(1, "");
    network.run(
        r"ordain channel create plain; grep -v genesis connection.json > unverified.json
         echo hi | ordain broadcast --acknowledge committed
         ordain config set-anchor-peers Org1MSP peer.test:7051 --yes
         printf '\n\4\22\2\22\0' > harmless",
    );
    let signer = sdk::ConnectionFile::read(&network.folder.path().join("connection.json"))
        .and_then(|file| file.signer())
        .expect("a signer");
    let envelope = signer.transaction("hi".into()).bytes;
    fs::write(network.folder.path().join("signed"), envelope).expect("a file");
    for command in [
        "echo hi | ordain broadcast",
        "echo hello | ordain broadcast -c unverified.json",
        "echo | ordain broadcast --in-flight 1 --acknowledge committed",
        "ordain broadcast harmless connection.json",
        "ordain broadcast --raw signed --channel plain",
    ] {
        network.assert_fails(command, "lists anchor peers of Org1MSP");
    }
    network.run(
        "ordain broadcast harmless --acknowledge committed; ordain bench -n 5
         echo hi | ordain broadcast --channel plain --acknowledge committed
         [ $(ordain deliver --format table | grep -c ' hi$') = 1 ]",
    );
}
