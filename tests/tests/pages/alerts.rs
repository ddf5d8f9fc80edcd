//! Runs the commands of `docs/operating/runbooks.md` and `monitor.md` as the members of a consortium.

use crate::recovery::{open, replace_raft_log};
use crate::runbook::Runbook;

/// The exit status of `ordain doctor` and `ordain status` for a problem.
const PROBLEM: u8 = 3;
const EXPIRED: &str = "CertificateExpired";
const NO_ARCHIVE: &str = "If you have no archive";

#[test]
fn runbooks_resolve_each_injected_fault() {
    let book = open("runbooks.md", 3).with_page("monitor.md");
    let mut book = book.with_page("retention.md").with_page("recover.md");
    book.run("export ORDERER_FILELEDGER_SEGMENTSIZE='64 KB'; found 3");
    book.run("for _ in 1 2 3; do ordain bench -n 100; done; order; on_all await_ready");
    lose_one_node_and_then_the_quorum(&mut book);
    correct_msp_id(&mut book);
    move_blocks_to_archive(&mut book);
    rebuild_archive(&mut book);
    rejoin_quarantined_channel(&mut book);
    prune_without_archive(&mut book);
    book.finish_except(EXPIRED);
}

fn lose_one_node_and_then_the_quorum(book: &mut Runbook) {
    book.run("on_node 3; systemctl stop orderer");
    book.follow_failing("NodeDown", 1, PROBLEM);
    // The page shows the status of a node that is not the leader.
    book.run("on_node 1; order; await_doctor 'does not answer the leader'");
    book.run("if ordain status --once | grep -q 'ready  *leader'; then on_node 2; fi");
    book.run("await_doctor 'does not answer the leader'");
    book.follow_failing("Manual checks", 1, PROBLEM);
    book.follow_failing("Manual checks", 2, PROBLEM);
    book.follow_failing("OneMoreLossStopsOrdering", 1, PROBLEM);

    book.run("on_node 2; systemctl stop orderer; on_node 1; await_info 'consenters are responding'");
    book.run("until ordain status --once | grep -q no_quorum; do sleep 0.2; done");
    book.follow_failing("NoQuorum", 1, PROBLEM);
    book.follow("NoLeader", 1);

    book.follow_on(&[2, 3], "NodeDown", 2);
    book.verify_all_well("NodeDown", 3, 1);
    book.run("on_node 1");
    book.verify("NoLeader", 2);
    book.verify("NoQuorum", 3);
    book.verify_all_well("OneMoreLossStopsOrdering", 3, 1);
}

fn correct_msp_id(book: &mut Runbook) {
    book.run("export ORDERER_GENERAL_LOCALMSPID=BankMsp; systemctl restart orderer");
    book.run("unset ORDERER_GENERAL_LOCALMSPID; await_doctor 'does not accept the identity'");
    book.follow_failing("IdentityRefused", 1, PROBLEM);
    book.follow("IdentityRefused", 2);
    book.verify_all_well("IdentityRefused", 3, 1);
}

/// A threshold above the disk's size stands for a full disk, which only root can create.
fn fill_disk(book: &mut Runbook, org: u32) {
    book.run(&format!(
        "on_node {org}; export ORDERER_GENERAL_DISKGUARD_MINFREE='1000000 GB'; systemctl restart orderer"
    ));
    book.run("await_doctor 'intake will resume'; await_three_active");
}

fn free_disk(book: &mut Runbook) {
    book.run("unset ORDERER_GENERAL_DISKGUARD_MINFREE; systemctl restart orderer");
}

fn move_blocks_to_archive(book: &mut Runbook) {
    fill_disk(book, 3);
    book.follow_failing("IntakePaused", 1, PROBLEM);
    book.run("mkdir archive; export ORDERER_FILELEDGER_ARCHIVE=$PWD/archive");
    book.follow("IntakePaused", 3);
    book.run("await_three_active");
    book.follow("IntakePaused", 4);
    free_disk(book);
    book.verify("IntakePaused", 5);
}

fn rebuild_archive(book: &mut Runbook) {
    book.run("rm -r archive/$CHANNEL");
    book.follow("ArchiveIncomplete", 1);
    book.follow("Rebuilding a lost archive", 0);
    book.run("until ordain channel accept-archive $CHANNEL --admin $ADMIN --dry-run | grep -v missing; do sleep 0.2; done");
    book.verify("ArchiveIncomplete", 3);
}

fn rejoin_quarantined_channel(book: &mut Runbook) {
    book.run("systemctl stop orderer");
    book.run("for file in $DATA/chains/$CHANNEL/kept-* $DATA/chains/$CHANNEL/config.copy; do echo junk > $file; done");
    book.run("systemctl start orderer; await_info 'inactive.*height 0'");
    book.follow("ChannelQuarantined", 1);
    book.follow("Rejoin the channel", 1);
    book.follow("Rejoin the channel", 2);
    replace_raft_log(book);
    book.verify_all_well("ChannelQuarantined", 2, 1);
    book.run("order --orderer $NODE; unset ORDERER_FILELEDGER_ARCHIVE");
}

fn prune_without_archive(book: &mut Runbook) {
    book.run("on_node 1; await_three_active; ordain channel prune $CHANNEL --older-than 0s");
    fill_disk(book, 2);
    book.follow(NO_ARCHIVE, 1);
    book.follow(NO_ARCHIVE, 2);
    book.follow_failing(NO_ARCHIVE, 3, PROBLEM);
    book.run("orderer ledger import $BACKUP --genesis $GENESIS --location $SCRATCH/restored");
}

#[test]
#[ignore = "needs openssl"]
fn prometheus_certificate_is_admitted_and_expired_certificate_renewed() {
    const PROMETHEUS: &str = "Set up Prometheus";
    let mut book = open("runbooks.md", 2).with_page("monitor.md");
    book.run("found_members; OPERATIONS=$(address operations 1)");
    book.follow(PROMETHEUS, 1);
    book.run(
        "cp prometheus.crt orderer1/tls
        sed -i '/^Operations:/,$ s|tls/admins.crt|&, tls/prometheus.crt|' orderer1/orderer.yaml",
    );
    book.follow(PROMETHEUS, 2);
    book.verify(PROMETHEUS, 3);

    book.run("expire_certificate; systemctl restart orderer");
    book.run("await_doctor \"the server's certificate has expired\"; NODE_DIR=orderer1");
    book.follow_failing(EXPIRED, 1, 2);
    book.follow(EXPIRED, 2);
    book.run("NODE_DIR=$PWD/orderer1");
    book.follow(EXPIRED, 3);
    book.verify(EXPIRED, 4);
}
