//! Runs the procedures of `docs/operating/cluster.md`, and those of `nodes.md` and `certificates.md` for one operator.

use crate::runbook::{Runbook, free_address};

#[test]
fn cluster_runbooks_survive_a_crash_and_change_members() {
    let mut book = Runbook::open("cluster.md", 3)
        .with_page("nodes.md")
        .with_page("certificates.md");
    book.follow("Create a cluster", 1);
    book.follow("Create a cluster", 2);
    book.verify("Create a cluster", 3);
    book.follow("More channels", 0);
    for step in [1, 5] {
        book.follow_on(&[1], "New keys", step);
    }
    book.run("ordain crypto renew --new-key orderer2 orderer3; ordain config rotate --yes");

    book.run("kill -9 $(cat orderer1.pid); on_node 2");
    book.run("echo 'without node 1' | ordain broadcast --acknowledge committed --orderer $NODE");
    book.run("start_node 1");
    book.verify_all_well("When a node fails", 2, 3);

    book.run(&format!("NEW_NODE={}", free_address()));
    book.run("ordain network add-node --address $NEW_NODE --only-files; start_node 4");
    book.run("ordain network add-node --address $NEW_NODE");
    book.run("on_node 4; ordain channel info --admin $ADMIN | grep 'active: [1-4] [1-4] [1-4] [1-4]'");

    book.run("on_node 3");
    book.follow("Remove a consenter", 1);
    book.verify("Remove a consenter", 2);
    book.follow("Add an existing node", 3);
    book.verify("Add an existing node", 4);
    book.run("await_info 'raft member 5'");

    book.follow("Nodes in different regions", 0);
    book.follow("Removing a channel", 2);
    let listed = book.follow("Removing a channel", 3);
    assert!(!listed.contains("mychannel"), "{listed}");
    book.finish();
}

#[test]
fn identities_are_created_from_flags_and_from_a_file() {
    Runbook::open("certificates.md", 0).follow("Create identities", 0);
}
