//! Runs the commands of `docs/operating/emergencies.md` for separate organisations.

use crate::runbook::{Runbook, free_address};

/// The procedure in `certificates.md` to which "Everything has expired" refers.
const EXPIRED: &str = "Renew generated certificates";
const LOST: &str = "A Raft majority is lost";
const REJOIN: &str = "Bring the other organisations back";

fn open(nodes: usize) -> Runbook {
    let mut book = Runbook::open("emergencies.md", nodes).with_page("certificates.md");
    book.run(include_str!("emergencies.sh"));
    book
}

/// The page's output is for an organisation with one MSP, whereas these have two.
fn renew_cas(book: &mut Runbook, orgs: &[u32]) {
    for org in orgs {
        book.run(&format!("on_node {org}"));
        book.repeat(EXPIRED, 1);
    }
}

fn recover_from_expiry(consensus: &str, all: &[u32]) -> Runbook {
    let mut book = open(all.len());
    book.run(&format!("long_ago found_consortium {consensus}"));
    book.run("refused expired ordain deliver");
    renew_cas(&mut book, all);
    book.follow_on(all, EXPIRED, 2);
    for node in all {
        book.run(&format!("on_node {node}; order"));
        book.follow(EXPIRED, 3);
        book.run(&format!(
            "ordain config set-org-msp App{node} --org-msp crypto/peer*/*/msp --yes"
        ));
    }
    book.verify(EXPIRED, 4);
    book.run("orderer ledger verify");
    book
}

/// Expects node 1 to be stopped, and newer blocks in `BACKUP`.
fn force_recovery(book: &mut Runbook) {
    book.follow_on(&[2, 3], LOST, 1);
    book.follow_on(&[1], LOST, 2);
    book.follow(LOST, 3);
    book.run("refused 'not satisfied' recover --blocks $BACKUP --update $UPDATE --yes");
    book.follow_on(&[2], LOST, 3);
    book.run("refused 'not the first' recover --update $UPDATE --yes");
    book.run("on_node 1; refused 'must follow block' recover --update $UPDATE --yes");
    book.run("refused 'not a terminal' recover --blocks $BACKUP --update $UPDATE");
    book.follow(LOST, 4);
    book.verify(LOST, 5);
}

/// Gives an organisation a new node, next to the recovered node 1.
fn rejoin(book: &mut Runbook, org: u32) {
    book.run(&format!("on_node 1; SURVIVOR=$NODE; NEW_NODE={}", free_address()));
    book.follow_on(&[org], REJOIN, 1);
    book.run("order");
    book.follow(REJOIN, 2);
    book.run("NODE_DIR=$PWD/orderer2");
    book.follow(REJOIN, 3);
    book.follow_on(&[1], REJOIN, 4);
    book.follow_on(&[org], REJOIN, 5);
    book.verify(REJOIN, 6);
    book.run(r#"ordain network export; grep -q "$NEW_NODE" $MSP_ID.json"#);
}

#[test]
fn every_organisation_returns_after_a_forced_recovery() {
    let mut book = open(3);
    book.run("found_members; on_node 1; systemctl stop orderer; on_node 2; order; ordain backup -o $BACKUP");
    force_recovery(&mut book);
    book.run("on_node 2; refused 'other endpoints of the channel have failed' ordain deliver");
    rejoin(&mut book, 2);
    rejoin(&mut book, 3);
    book.run("on_node 1; until ordain doctor; do sleep 0.2; done; systemctl stop orderer");
    book.run("for org in 1 2 3; do on_node $org; order; done");
}

#[test]
#[ignore = "needs faketime and openssl"]
fn raft_recovers_from_expiry_and_a_lost_majority() {
    let mut book = recover_from_expiry("etcdraft", &[1, 2, 3]);
    book.run("on_node 1; systemctl stop orderer; on_node 2; order; ordain backup -o $BACKUP");
    force_recovery(&mut book);
    // A backup continues only on the same history.
    book.run("ordain backup -o $BACKUP");
    book.run("add_survivor_again");
    rejoin(&mut book, 3);
    book.finish();
}

#[test]
#[ignore = "needs faketime and openssl"]
fn bft_recovers_from_expiry_but_cannot_be_forced() {
    let mut book = recover_from_expiry("bft", &[1, 2, 3, 4]);
    book.run("systemctl stop orderer; refused 'not Raft' recover --output $UPDATE");
}

#[test]
#[ignore = "needs faketime and openssl"]
fn majority_is_replaced_while_the_cas_are_expired() {
    let mut book = open(3);
    book.run("long_ago found_consortium etcdraft");
    book.follow_on(&[1, 2, 3], LOST, 1);
    renew_cas(&mut book, &[1, 2]);
    book.run("orderer ledger export $CHANNEL -o $BACKUP");
    book.follow(LOST, 2);
    book.follow_on(&[1, 2], LOST, 3);
    book.follow(LOST, 4);
    book.verify(LOST, 5);
}

#[test]
fn signers_are_warned_and_returning_majority_stops() {
    let mut book = open(3);
    book.run("found_consortium etcdraft; on_node 1; systemctl stop orderer; on_node 2; order");
    book.run(
        "ordain config set-endpoints $MSP_ID $NODE localhost:${NODE#*:} --yes; ordain backup -o $BACKUP",
    );
    book.run("on_node 1; recover --blocks $BACKUP --output $UPDATE; on_node 2");
    book.run("until review 2>&1 | grep 'still ordering'; do sleep 0.2; done");
    book.run("LC_ALL=C sed s/100ms/900ms/g $UPDATE.history > forged; refused 'cannot verify' review forged");
    force_recovery(&mut book);
    book.run("on_node 2; systemctl start orderer; on_node 3; systemctl start orderer");
    book.run("until grep 'a fork.*forced recovery' $ROOT/org[23]/orderer1/orderer.log; do sleep 0.2; done");
    book.run("on_node 1; order --orderer $NODE; orderer ledger verify");
}

#[test]
fn interrupted_recovery_completes_and_old_history_is_reported() {
    let mut book = open(3);
    for part in include_str!("emergencies_fork.sh").split("\n\n") {
        book.run(part);
    }
}

#[test]
#[ignore = "needs Fabric's peer in ORDAIN_PEER"]
fn fabric_peer_supplies_blocks_and_follows_the_recovery() {
    let mut book = open(3);
    book.run(include_str!("peer.sh"));
    book.run("found_consortium etcdraft; on_node 1; systemctl stop orderer");
    let address = free_address();
    book.run(&format!(
        "start_peer {address} App1 crypto/peer*/*/users/Admin*/msp orderer1/tls genesis.block"
    ));
    book.run("on_node 2; order; await_peer; BACKUP=$PEER_DIR/data/ledgersData/chains/chains/$CHANNEL");
    force_recovery(&mut book);
    book.run("await_peer");
}
