//! Runs the pages for operators from Fabric on networks that only Fabric's programs have made, with a real peer.
//!
//! The peer restarts once after it has joined, and then only if a command asks for it.

use std::fs;
use std::time::{Duration, Instant};

use sdk::connection_file::IdentityFiles;
use tests::fixture::gateway::Application;

use crate::runbook::{Runbook, read_page};

const TAKE_OVER: &str = "export ORDERER_FILELEDGER_FABRICDATA=take-over";
const ADD_OR_REPLACE: &str = "Add or replace a node";
const NEW_KEYS: &str = "New keys with Fabric CA";
/// The gateway redials a restarted node only after a delay.
const GATEWAY_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[test]
#[ignore = "needs Fabric 3 and Fabric CA; `.ci/long fabric-pages` runs it"]
fn fabric_pages_work_with_fabric_ca() {
    let mut book = open("ca");
    book.follow("Before you start", 2);
    try_and_tune(&mut book);

    book.run("on_node 2; cp $NODE_DIR/tls/server.crt old.crt");
    book.follow("Renew with Fabric CA", 1);
    book.follow("Renew with Fabric CA", 2);
    book.follow("Renew with Fabric CA", 3);
    book.run("if cmp old.crt $NODE_DIR/tls/server.crt; then false; fi");
    check_applications(&mut book);
    book.run("on_node 3");
    book.follow(NEW_KEYS, 1);
    book.follow_within(NEW_KEYS, 2, "rotate_with_restart");
    check_applications(&mut book);
    admit_other_orderers(&mut book);
    book.run("on_node 5");
    book.follow(ADD_OR_REPLACE, 1);
    book.run("cp $OWN/orderers/orderer1.example.com/msp/config.yaml $NODE_DIR/msp");
    replace_and_revoke(&mut book, "Revoke with Fabric CA");
    book.run("LEAVER=operator");
    follow_revocation(&mut book, "A successor with Fabric CA", "admin/msp");

    admit_and_go_back(&mut book);
    book.finish_unless(|heading, _| heading.ends_with("with cryptogen") || needs_no_fabric(heading));
}

#[test]
#[ignore = "needs Fabric 3 and Fabric CA; `.ci/long fabric-pages` runs it"]
fn fabric_pages_work_with_cryptogen() {
    let mut book = open("cryptogen");
    try_and_tune(&mut book);

    book.follow("Renew with cryptogen", 1);
    book.run("for node in 1 2 3; do on_node $node; systemctl restart orderer; check_commits; done");
    for channel in ["another", "mychannel"] {
        book.run(&format!("CHANNEL={channel}"));
        book.follow_within("Renew with cryptogen", 3, "confirm_restarts");
    }
    check_applications(&mut book);
    book.follow("New keys with cryptogen", 0);
    check_applications(&mut book);
    admit_other_orderers(&mut book);
    book.run("on_node 5; sed -i 's/Count: 4/Count: 5/' crypto-config.yaml");
    book.run("cryptogen extend --config crypto-config.yaml --input $CRYPTO");
    replace_and_revoke(&mut book, "Revoke with cryptogen");
    follow_revocation(&mut book, "A successor with cryptogen", "admin/msp");

    admit_and_go_back(&mut book);
    book.finish_unless(|heading, number| {
        let needs_fabric_ca = [("Before you start", 2), (ADD_OR_REPLACE, 1)].contains(&(heading, number));
        heading.ends_with("with Fabric CA") || needs_fabric_ca || needs_no_fabric(heading)
    });
}

/// The tests in `migrate.rs` run these sections.
fn needs_no_fabric(heading: &str) -> bool {
    ["Backup jobs", "If files were deleted", "Free the disk space"].contains(&heading)
}

fn open(issuer: &str) -> Runbook {
    let pages = [
        "migrate.md",
        "migrate-tune.md",
        "migrate-routine.md",
        "migrate-back.md",
    ];
    let mut book = Runbook::open_all(&pages, 22);
    book.run(&format!("ISSUER={issuer}"));
    book.run(include_str!("peer.sh"));
    book.run(include_str!("migrate_fabric.sh"));
    book
}

/// Writes the page's connection file, with the addresses of the test.
fn write_connection_file(book: &mut Runbook) {
    let page = read_page("migrate.md");
    let (_, rest) = page.split_once("```json\n").expect("a connection file");
    let mut file = rest.split("```").next().expect("a block").to_owned();
    for node in 1..=3 {
        let addresses = book.run(&format!("on_node {node}; echo $NODE $ADMIN $OPERATIONS"));
        for (port, address) in std::iter::zip([7050, 7053, 9443], addresses.split_whitespace()) {
            file = file.replace(&format!("orderer{node}.example.com:{port}"), address);
        }
    }
    fs::write(book.folder().join("connection.json"), file).expect("a file");
}

fn try_and_tune(book: &mut Runbook) {
    book.run("start_fabric_network");
    write_connection_file(book);
    book.verify("Before you start", 4);
    check_applications(book);

    book.run("on_node 4; write_settings; systemctl start orderer");
    book.run(
        "until ordain channel list -c connection.json --admin $ADMIN > list.log 2>&1; do sleep 0.2; done",
    );
    book.follow("Try it as a follower", 2);
    book.run("until ordain channel info $CHANNEL -c connection.json --admin $ADMIN | grep -qw \"height $(height $CHANNEL)\"; do sleep 0.2; done");
    book.run("orderer ledger verify; systemctl stop orderer");

    for node in 1..=3 {
        book.run(&format!("on_node {node}"));
        book.follow("Take over a node", 1);
        book.follow("Take over a node", 2);
        // Fabric ends with a status other than 0.
        book.run(&format!(
            "systemctl stop orderer || true; {TAKE_OVER}; systemctl start orderer"
        ));
        book.verify("Take over a node", 4);
        check_applications(book);
    }

    book.follow("Set the batch timeout", 0);
    book.follow("Shorten the election timeout", 0);
    book.follow("Tune the peers", 1);
    book.run("for node in 1 2 3; do on_node $node; systemctl restart orderer; check_commits; done");
    book.follow("Status and backups", 0);
    check_applications(book);
}

/// Checks that the channels order, and that an application can submit to both through the peer's gateway.
fn check_applications(book: &mut Runbook) {
    book.run("check_commits");
    let application = Application {
        peer: book.run("echo $PEER").trim().to_owned(),
        tls_ca: book.folder().join("peer/tls/ca.crt"),
        identity: IdentityFiles {
            msp_id: "Org1MSP".to_owned(),
            msp: book.run("echo $APP_ADMIN").trim().into(),
        },
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let deadline = Instant::now() + GATEWAY_TIMEOUT;
    for channel in ["mychannel", "another"] {
        while let Err(error) = runtime.block_on(application.submit(channel, "hello")) {
            assert!(Instant::now() < deadline, "{error}");
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

fn admit_other_orderers(book: &mut Runbook) {
    book.run("admit_other_orderers");
    check_applications(book);
}

/// Replaces node 1 with the selected node.
fn replace_and_revoke(book: &mut Runbook, revocation: &str) {
    book.run("write_settings; systemctl start orderer; list_node; NEW_NODE=$NODE");
    book.run("until ordain channel list --admin $ADMIN > list.log 2>&1; do sleep 0.2; done; on_node 1");
    book.follow(ADD_OR_REPLACE, 3);
    book.run("other_signs nodes.plan.steps/*-mychannel.pb");
    let submitted = book.follow_within(ADD_OR_REPLACE, 4, "confirm_restarts");
    for channel in ["mychannel", "another"] {
        assert!(submitted.contains(&format!("votes in {channel}")), "{submitted}");
    }
    book.run("systemctl stop orderer; if grep $NODE connection.json; then false; fi");
    check_applications(book);
    follow_revocation(book, revocation, "$NODE_DIR/msp");
}

/// Checks that the identity in `msp` can write to both channels before the section, and to neither after it.
fn follow_revocation(book: &mut Runbook, heading: &str, msp: &str) {
    book.run(&format!("rm -rf revoked; cp -r {msp} revoked"));
    let write = "echo hello | ordain broadcast --msp-id $MSP_ID --msp revoked --channel $channel";
    book.run(&format!("for channel in mychannel another; do {write}; done"));
    book.follow(heading, 0);
    check_applications(book);
    for channel in ["mychannel", "another"] {
        let refusal = book.run(&format!("channel={channel}; if {write}; then false; fi"));
        assert!(refusal.contains("FORBIDDEN"), "{refusal}");
    }
}

fn admit_and_go_back(book: &mut Runbook) {
    book.follow("Admit an organisation", 0);
    book.run(r"printf '\n\4\22\2\22\0' | ordain broadcast /dev/stdin --msp-id Org2MSP --msp $ORG_MSP/../users/Admin*/msp");
    check_applications(book);
    for node in [2, 3] {
        book.run(&format!("on_node {node}"));
        book.follow("Hand back a node", 1);
        book.follow("Hand back a node", 2);
        book.run("start_fabric; until ordain status --once > status.log 2>&1; do sleep 0.5; done");
        check_applications(book);
    }
    book.run("create_channel_with_other");
}
