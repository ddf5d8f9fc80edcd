//! Runs the commands of `docs/operating/emergencies.md` for separate organisations.

use crate::runbook::Runbook;

const EXPIRED: &str = "Everything has expired";
const LOST: &str = "A Raft majority is lost";

fn open(nodes: usize) -> Runbook {
    let mut book = Runbook::open("emergencies.md", nodes);
    book.run(include_str!("emergencies.sh"));
    book
}

fn recover_from_expiry(consensus: &str, all: &[u32]) -> Runbook {
    let mut book = open(all.len());
    book.run(&format!("long_ago found_consortium {consensus}"));
    book.run("refused expired ordain deliver");
    book.follow_on(all, EXPIRED, 1);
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
    book.run("refused 'not satisfied' recover --update $UPDATE --yes");
    book.follow_on(&[2], LOST, 3);
    book.run("refused 'not the first' recover --update $UPDATE --yes");
    book.run("on_node 1; refused 'not a terminal' recover --update $UPDATE");
    book.follow(LOST, 4);
    book.verify(LOST, 5);
}

#[test]
fn raft_recovers_from_expiry_and_a_lost_majority() {
    let mut book = recover_from_expiry("etcdraft", &[1, 2, 3]);
    book.run("on_node 1; systemctl stop orderer; on_node 2; order; ordain backup -o $BACKUP");
    force_recovery(&mut book);
    // A backup continues only on the same history.
    book.run("ordain backup -o $BACKUP");
    book.run("add_survivor_again");
    book.finish();
}

#[test]
fn bft_recovers_from_expiry_but_cannot_be_forced() {
    let mut book = recover_from_expiry("bft", &[1, 2, 3, 4]);
    book.run("systemctl stop orderer; refused 'not Raft' recover --output $UPDATE");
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
    let address = crate::runbook::free_address();
    book.run(&format!(
        "start_peer {address} App1 crypto/peer*/*/users/Admin*/msp orderer1/tls genesis.block"
    ));
    book.run("on_node 2; order; await_peer; BACKUP=$PEER_DIR/data/ledgersData/chains/chains/$CHANNEL");
    force_recovery(&mut book);
    book.run("await_peer");
}
