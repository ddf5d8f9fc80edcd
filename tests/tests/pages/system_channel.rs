//! Runs the procedures of `docs/operating/system-channel.md`, and creates channels under faults.

use crate::runbook::{Runbook, free_address, read_page};

const SETTLE: &str = "until ordain status --once > status.log 2>&1; do sleep 0.2; done";

fn network(nodes: usize) -> Runbook {
    let mut book = Runbook::open("system-channel.md", nodes);
    book.follow("Create a network", 1);
    book.run(&format!(
        "for n in $(seq {nodes}); do on_node $n; systemctl start orderer; done"
    ));
    book.run("until ordain channel list > list.log 2>&1; do sleep 0.2; done");
    book.follow("Create a network", 2);
    book
}

/// Follows the first step of "Add a node". The environment stands in for `/etc/default/orderer`.
fn start_from_system_block(book: &mut Runbook) {
    let page = read_page("system-channel.md");
    for setting in page
        .lines()
        .map(str::trim)
        .filter(|line| line.starts_with("ORDERER_"))
    {
        book.run(&format!("export {setting}"));
    }
    book.follow("Add a node", 1);
}

fn add_node(book: &mut Runbook, number: u32) {
    book.run(&format!(
        "ordain network add-node --only-files --address {}; on_node {number}",
        free_address()
    ));
    start_from_system_block(book);
    book.verify("Add a node", 2);
    book.follow("Add a node", 3);
    book.run(SETTLE);
}

#[test]
fn system_channel_creates_channels_until_it_is_removed() {
    let mut book = network(1);
    book.follow("Create a channel", 0);
    book.run("ordain config set-batch --timeout 10ms --channel audit --yes; order --channel audit");
    book.run("ordain channel create third --org Org3MSP 2>&1 | grep 'not in the consortium'");
    book.run("ordain crypto --output more --org Org3MSP:org3.example; ORG_MSP=more/peerOrganizations/org3.example/msp");
    book.follow("Change a consortium", 0);
    book.run("ordain channel create third --org Org1MSP --org Org3MSP");
    // An interrupted run has not saved the genesis block.
    book.run("rm third.block; ordain channel create third --org Org1MSP --org Org3MSP 2>&1 | grep 'already exists'");

    add_node(&mut book, 2);
    book.run("ordain channel info audit --admin $ADMIN | grep 'config-tracker inactive *height 1'");
    book.run("orderer doctor > doctor.log || true; grep system-channel doctor.log; if grep audit doctor.log; then false; fi");
    book.run("ordain channel remove mychannel --admin $ADMIN --yes 2>&1 | grep 'system channel exists'");
    book.run("ordain channel remove third --admin $ADMIN --yes; systemctl restart orderer");
    book.run(SETTLE);
    assert!(!book.run("ordain channel list --admin $ADMIN").contains("third"));
    book.run("ordain channel join --block third.block --admin $ADMIN");

    book.follow("Remove the system channel", 1);
    book.follow_on(&[1], "Remove the system channel", 2);
    book.run("on_node 2");
    book.run("ordain channel remove system-channel --admin $ADMIN --yes 2>&1 | grep 'last copy'");
    book.run("ordain channel remove system-channel --admin $ADMIN --yes --last-copy");
    book.run("systemctl restart orderer");
    book.run(SETTLE);
    let listed = book.run("ordain channel list --admin $ADMIN");
    assert!(
        listed.contains("mychannel") && !listed.contains("audit") && !listed.contains("system"),
        "{listed}"
    );
    book.run("ordain channel create joined");
    book.finish();
}

#[test]
fn channels_can_be_created_after_ca_replacements() {
    let mut book = network(1);
    book.run("ordain config set-batch --timeout 10ms --yes --channel system-channel");
    book.run("export ORDERER_GENERAL_CERTRELOADINTERVAL=200ms");
    for (arguments, channel) in [("OrdererMSP", "one"), ("Org1MSP --channels mychannel,one", "two")] {
        book.run(&format!(
            "systemctl restart orderer; {SETTLE}
             ordain config replace-ca {arguments} --yes --no-peers
             systemctl restart orderer; {SETTLE}
             ordain config replace-ca {arguments} --finish --yes"
        ));
        let created = book.run(&format!("ordain channel create {channel}"));
        assert!(!created.contains("from the system channel"), "{created}");
    }
    book.run("order --channel two");
}

#[test]
fn msp_changed_in_one_channel_is_reported() {
    let mut book = network(1);
    let changed = book.run(
        "cp -rL crypto/peerOrganizations/org2.example/msp changed
         cp crypto/peerOrganizations/org1.example/tlsca/*.pem changed/tlscacerts
         ordain config set-org-msp Org2MSP --org-msp changed --sign-as crypto/*/org2.example/users/Admin*/msp --yes",
    );
    assert!(changed.contains("also a member of system-channel"), "{changed}");
    // Without an orderer identity, only the genesis block reveals the difference.
    book.run("sed 's/\"admin\": *\"[^\"]*\"/\"admin\": null/' connection.json > member.json");
    for arguments in ["one --request one.tx", "two -c member.json"] {
        let created = book.run(&format!("ordain channel create {arguments}"));
        assert!(
            created.contains("takes Org2MSP from the system channel"),
            "{created}"
        );
    }
    book.run("ordain config replace-ca -c member.json --yes 2>&1 | grep 'including the system channel'");
    book.run("ordain channel create three --plan three.plan 2>&1 | grep 'have the system channel'");
    book.run("ordain channel list --json | grep '\"systemChannel\":{\"name\":\"system-channel\"'");
}

#[test]
fn changes_of_one_channel_mention_the_system_channel() {
    let mut book = network(1);
    let (member, node) = (free_address(), free_address());
    book.run(&format!(
        "ordain network init-member shop --org ShopMSP:shop.example --nodes {member}
         ordain network init-member audit --org AuditMSP:audit.example --nodes 0
         ordain network add-node --only-files --address {node}; on_node 1
         sed 's/\"admin\": *\"[^\"]*\"/\"admin\": null/' connection.json > member.json"
    ));
    let refused = book.run("if ordain config add-member shop/ShopMSP.json --yes; then false; fi");
    assert!(refused.contains("system-channel.md#add-a-node"), "{refused}");
    let replace = format!("replace-consenter $NODE {node} --tls-cert orderer2/tls/server.crt");
    for (command, warning) in [
        ("add-member audit/AuditMSP.json", "add-org consortium AuditMSP"),
        (replace.as_str(), "also a consenter of system-channel"),
        (
            "replace-ca -c member.json --channels mychannel",
            "names no system channel",
        ),
    ] {
        let printed = book.run(&format!("ordain config {command} --dry-run"));
        assert!(printed.contains(warning), "{command}: {printed}");
    }
}

#[test]
fn node_without_the_system_channel_misleads_no_command() {
    let mut book = network(1);
    book.run(&format!(
        "ordain network add-node --only-files --address {}; on_node 2; systemctl start orderer
         until ordain channel join --admin $ADMIN > join.log 2>&1; do sleep 0.2; done
         until ordain doctor | grep -q \"system channel is missing on $NODE\"; do sleep 0.2; done",
        free_address()
    ));
    // Either node may respond first.
    for round in 0..3 {
        book.run(&format!(
            "ordain config fetch --channel system-channel; ordain channel create c{round}"
        ));
    }
}

#[test]
fn restored_and_recovered_network_creates_channels() {
    let mut book = network(3);
    book.run(&format!(
        "{SETTLE}; cp orderer1/system.block system-channel.block; cp genesis.block mychannel.block
         ADMIN_MSP=$(echo crypto/*/example.com/users/Admin*/msp) CHANNELS='system-channel mychannel'
         for name in $CHANNELS; do
             ordain backup --channel $name --msp $ADMIN_MSP --msp-id OrdererMSP -o $name.blocks
         done
         for n in 1 2 3; do on_node $n; systemctl stop orderer; rm -r $DATA; done"
    ));
    book.run(&format!(
        "for name in $CHANNELS; do
             at=$(orderer ledger import ../$name.blocks --dry-run | sed -n 's/.*--all-stopped-at //p')
             for n in 1 2 3; do on_node $n; orderer ledger import ../$name.blocks --genesis ../$name.block --all-stopped-at $at; done
         done
         for n in 1 2 3; do on_node $n; systemctl start orderer; done
         {SETTLE}; ordain config set-batch --timeout 10ms --channel system-channel --yes
         for n in 3 2 1; do on_node $n; systemctl stop orderer; done"
    ));
    book.run(
        "for name in $CHANNELS; do
             orderer ledger force-recovery $name --output ../$name.pb
             ordain config explain $name.pb --history $name.pb.history
             ordain config sign $name.pb --sign-as OrdererMSP=$ADMIN_MSP
             orderer ledger force-recovery $name --update ../$name.pb --yes
         done
         systemctl start orderer; order; ordain channel create after",
    );
}

#[test]
fn mistyped_channel_is_named_and_not_called_pruned() {
    let mut book = network(1);
    for command in [
        "deliver --to 1",
        "deliver --from 3",
        "block 1",
        "find abcdef123456",
        "backup -o typo.blocks",
        "config fetch",
        "bench --read",
    ] {
        let error = book.run(&format!("if ordain {command} --channel typo; then false; fi"));
        assert!(
            error.contains("channel typo") && !error.contains("pruned"),
            "{command}: {error}"
        );
    }
}

#[test]
fn crashes_during_creation_leave_one_genesis_block() {
    let mut book = network(3);
    for (round, victims) in ["1", "2", "3", "1 2 3"].into_iter().enumerate() {
        book.run(&format!(
            "ordain channel create c{round} --request c.tx
             ordain config submit c.tx --yes > submit.log 2>&1 & SUBMIT=$!
             sleep 0.0$(shuf -i 10-99 -n 1)
             for n in {victims}; do kill -9 $(cat orderer$n.pid); done
             for n in {victims}; do wait $(cat orderer$n.pid) || true; on_node $n; systemctl start orderer; done
             wait $SUBMIT || {{ cat submit.log; false; }}
             for n in 1 2 3; do
                 on_node $n
                 until ordain channel fetch c{round} oldest --admin $ADMIN --output $n.block 2> fetch.log; do sleep 0.2; done
                 cmp 1.block $n.block
             done"
        ));
    }
    book.run(SETTLE);
    book.run("order --channel c3");
}

#[test]
fn repeated_request_reports_a_channel_that_has_no_leader() {
    let mut book = network(2);
    book.run(
        "ordain channel create two --request two.tx; ordain config submit two.tx --yes
         on_node 1; until ordain channel info two --admin $ADMIN > info.log 2>&1; do sleep 0.2; done
         for n in 2 1; do on_node $n; systemctl stop orderer; done; systemctl start orderer
         until ordain block 0 --channel mychannel > block.log 2>&1; do sleep 0.2; done",
    );
    let error = book.run("if ordain config submit two.tx --yes; then false; fi");
    assert!(error.contains("channel two already exists"), "{error}");
}

#[test]
fn wiped_founder_does_not_restart_its_channel_alone() {
    let mut book = network(1);
    book.run("ordain config set-batch --timeout 10ms --yes");
    add_node(&mut book, 2);
    add_node(&mut book, 3);
    book.run("order; on_node 1; systemctl stop orderer; rm -r $DATA");
    start_from_system_block(&mut book);
    book.run("await_info 'height 5'; order");
    book.run("await_info 'height 6'");
}

#[test]
#[ignore = "needs Fabric 2.5's orderer in ORDAIN_OTHER"]
fn fabric_network_moves_to_ordain_and_back() {
    for (consensus, nodes) in [("solo", 1), ("etcdraft", 3)] {
        let mut book = Runbook::open("system-channel.md", nodes);
        book.run(&format!(
            "FABRIC_ORDERER=$ORDAIN_OTHER CONSENSUS={consensus} ALL=$(seq {nodes})"
        ));
        book.run(include_str!("system_network.sh"));
        for part in include_str!("system_channel_fabric.sh").split("\n\n") {
            book.run(part);
        }
    }
}
