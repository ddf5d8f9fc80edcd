//! Runs the procedures of `docs/operating/system-channel.md`, and creates channels under faults.

use crate::runbook::{Runbook, free_address};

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

fn add_node(book: &mut Runbook, number: u32) {
    book.run(&format!(
        "ordain network add-node --only-files --address {}; on_node {number}",
        free_address()
    ));
    book.follow("Add a node", 1);
    book.follow("Add a node", 2);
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

    add_node(&mut book, 2);
    book.run("ordain channel info audit --admin $ADMIN | grep 'config-tracker inactive *height 1'");
    book.run("ordain channel remove mychannel --admin $ADMIN --yes 2>&1 | grep 'system channel exists'");
    book.run("ordain channel remove third --admin $ADMIN --yes; systemctl restart orderer");
    book.run(SETTLE);
    assert!(!book.run("ordain channel list --admin $ADMIN").contains("third"));
    book.run("ordain channel join --block third.block --admin $ADMIN");

    book.follow("Remove the system channel", 1);
    book.follow_on(&[1, 2], "Remove the system channel", 2);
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
fn wiped_founder_does_not_restart_its_channel_alone() {
    let mut book = network(1);
    book.run("ordain config set-batch --timeout 10ms --yes");
    add_node(&mut book, 2);
    add_node(&mut book, 3);
    book.run("order; on_node 1; systemctl stop orderer; rm -r $DATA");
    book.follow("Add a node", 1);
    book.run("await_info 'height 5'; order");
    book.run("await_info 'height 6'");
}

#[test]
#[ignore = "needs Fabric 2.5's orderer in ORDAIN_OTHER"]
fn fabric_network_moves_to_ordain_and_back() {
    let mut book = Runbook::open("system-channel.md", 3);
    book.run("FABRIC_ORDERER=$ORDAIN_OTHER");
    for part in include_str!("system_channel_fabric.sh").split("\n\n") {
        book.run(part);
    }
}
