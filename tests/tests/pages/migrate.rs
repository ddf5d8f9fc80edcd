//! Runs the commands of `docs/operating/migrate*.md` that need no Fabric; a hand-back creates the volume. `migrate_fabric.rs`
//! runs the others.

use configtx::validator::consenters::{address, entries};

use crate::consenters::{AS_ADMIN, Network};
use crate::peers::use_global_addresses;
use crate::runbook::{Runbook, free_address};

const TAKE_OVER: &str = "ORDERER_FILELEDGER_FABRICDATA=take-over";

#[test]
fn page_commands_take_over_tune_and_hand_back_a_node() {
    let mut book = Runbook::open_all(&["migrate.md", "migrate-tune.md", "migrate-back.md"], 1);
    book.run(&format!("{TAKE_OVER} start_network; order"));
    book.run("systemctl stop orderer; orderer ledger hand-back --fabric-version 3; rm -r $DATA/_ordain");
    book.run("mkdir $DATA/index; touch $DATA/index/CURRENT $DATA/index/LOCK");
    book.follow("Take over a node", 1);
    book.follow("Take over a node", 2);
    book.run(&format!("{TAKE_OVER} systemctl start orderer"));
    book.verify("Take over a node", 4);
    book.run("ordain config set-batch --timeout 2s --yes");
    let lowered = book.follow("Set the batch timeout", 0);
    assert!(lowered.contains("blockToLive"), "{lowered}");
    book.follow("Shorten the election timeout", 0);
    book.run("systemctl stop orderer; rm -r $DATA/chains/?Ordain*");
    book.follow("If files were deleted", 0);
    let settings = book.follow("Tune the peers", 1);
    assert!(!settings.contains("do not match any key"), "{settings}");
    book.run("systemctl start orderer; order; ordain deliver > before");
    book.run("mkdir job; tar -C $DATA -cf - chains index | tar -C job -xf -; cd job");
    book.follow("Backup jobs", 0);
    book.run("cd ..; ordain backup -o new.blocks; cmp new.blocks job/$CHANNEL.blocks");
    book.follow("Hand back a node", 1);
    book.follow("Free the disk space", 0);
    book.follow("Hand back a node", 2);
    book.run(&format!(
        "rm -r $DATA/_ordain; {TAKE_OVER} systemctl start orderer"
    ));
    book.verify("Take over a node", 4);
    book.run("ordain deliver | cmp before");
    book.finish_unless(|heading, _| ["Before you start", "Try it as a follower"].contains(&heading));
}

#[test]
fn system_channel_creates_channels_after_a_round_trip() {
    for consensus in ["solo", "etcdraft"] {
        let mut book = Runbook::open("migrate.md", 1);
        book.run(&format!("CONSENSUS={consensus}"));
        book.run(include_str!("system_network.sh"));
        book.run("on_node 1");
        for (name, version) in [("mychannel", "--fabric-version 2.5"), ("second", "")] {
            book.run(&format!("{TAKE_OVER} systemctl start orderer"));
            book.run("until ordain channel list > list.log 2>&1; do sleep 0.2; done");
            book.run(&format!(
                "ordain channel create {name}; order; systemctl stop orderer"
            ));
            book.run(&format!(
                "orderer ledger hand-back {version}; rm -r $DATA/_ordain"
            ));
            // The ledger identifies the system channel, also without Fabric 2.5's default for this setting.
            book.run("export ORDERER_GENERAL_BOOTSTRAPMETHOD=none");
        }
    }
}

/// Without the manifest, commands treat the directory as if it came from Fabric.
const DROP_MANIFEST: &str = "rm crypto/organisations.json";

#[test]
fn one_plan_replaces_a_node_without_an_ordain_directory() {
    let mut network = Network::ordering(3, "--capability V2_0");
    use_global_addresses(&mut network);
    network.run("ordain channel create second --plan second.plan; ordain config submit second.plan --yes");
    let (new, nodes) = (free_address(), network.nodes.clone());
    network.run(&format!(
        "ordain network add-node --address {new} --only-files; {DROP_MANIFEST}"
    ));
    let update = format!("ordain config update-member {AS_ADMIN} --remove {}", nodes[0]);
    network.assert_fails(
        &format!("{update} --yes"),
        &format!("cannot get the certificates of {new}"),
    );

    // A founder that the connection file omits must stay a consenter.
    let path = network.folder.path().join("connection.json");
    let mut file = sdk::ConnectionFile::read(&path).expect("the connection file");
    file.orderers.retain(|node| node.address != nodes[1]);
    std::fs::write(&path, file.to_json(&path).expect("JSON")).expect("a file");
    let admin = file
        .orderers
        .last()
        .and_then(|node| node.admin.clone())
        .expect("an admin address");
    network.run(&format!(
        "start_node 4; until ordain channel list --admin {admin} > list.log 2>&1; do sleep 0.2; done"
    ));
    network.run(&format!("{update} --output nodes.plan"));
    let submitted = network.run("ordain config submit nodes.plan --yes");
    for channel in ["mychannel", "second"] {
        assert!(
            submitted.contains(&format!("{new} votes in {channel}")),
            "{submitted}"
        );
    }
    let config = network.config();
    let expected = [nodes[1].as_str(), &nodes[2], &new];
    assert_eq!(entries(&config).iter().map(address).collect::<Vec<_>>(), expected);
    assert_eq!(config.channel().orderer_addresses, expected);
    network.assert_prints(&format!("{update} --yes"), "nothing to change");
}

#[test]
fn listed_node_moves_only_with_add() {
    let mut network = Network::ordering(3, "--capability V2_0");
    use_global_addresses(&mut network);
    let (new, nodes) = (free_address(), network.nodes.clone());
    network.run(&format!(
        "ordain network add-node --address {new} --move {}; {DROP_MANIFEST}",
        nodes[2]
    ));
    network.run("stop_node 3; start_node 3");
    let update = format!("ordain config update-member {AS_ADMIN} --yes");
    network.run(&format!(
        "until {update} > update.log 2>&1 && grep -q 'no move was requested' update.log; do sleep 0.2; done"
    ));
    network.assert_prints(
        &format!("{update} --add {new}"),
        &format!("{new} votes in mychannel"),
    );
    assert_eq!(
        network.config().channel().orderer_addresses,
        [nodes[0].as_str(), &nodes[1], &new]
    );
}

#[test]
fn user_in_cryptogens_folders_is_revoked_by_its_file() {
    let mut network = Network::ordering(1, "");
    let users = "crypto/peerOrganizations/org1.example.com/users";
    network.run(&format!(
        "{DROP_MANIFEST}; ordain config revoke Org1MSP {AS_ADMIN} --user {users}/User1*/msp/signcerts/* \
         --sign-as {users}/Admin*/msp --yes"
    ));
    network.assert_fails("echo hello | ordain broadcast", "FORBIDDEN");
}

#[test]
fn commands_that_need_a_directory_link_to_the_alternative() {
    let mut book = Runbook::open("migrate.md", 1);
    book.run(&format!("ordain network init . --nodes $NODES; {DROP_MANIFEST}"));
    for command in [
        "network add-node --only-files",
        "network add-node --address 127.0.0.1:1 --move $NODES",
        "network add-user alice",
        "network export",
        "network assemble OrdererMSP.json",
        "network join genesis.block --hash $(printf %064d 0)",
        "crypto renew --csr",
        "config revoke Org1MSP --user User1 --yes",
    ] {
        let error = book.run(&format!("if ordain {command}; then false; fi"));
        let link = "migrate-routine.md#commands-that-need-another-directory";
        assert!(
            error.contains("needs a directory from ordain network") && error.contains(link),
            "{command}: {error}"
        );
    }
}
