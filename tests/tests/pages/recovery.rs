//! Runs the commands of `docs/operating/recover.md` in consortia. Each organisation has one node, and runs every
//! command in its own directory, which contains only its own keys.

use crate::runbook::Runbook;

const ALL: [u32; 3] = [1, 2, 3];
const VERIFY: &str = "Verify a recovery";
const LOST_DISK: &str = "A lost disk";
const LOST_LOG: &str = "A lost Raft log";
const RESTORE: &str = "Restoring all members from a backup";

/// Opens a page with the shell functions of a consortium.
pub(crate) fn open(page: &str, nodes: usize) -> Runbook {
    let mut book = Runbook::open(page, nodes);
    book.run(include_str!("emergencies.sh"));
    book.run(include_str!("recovery.sh"));
    book
}

#[test]
fn consortium_members_recover_from_each_injected_fault() {
    let mut book = open("recover.md", 4);
    book.run("found 3; ordain bench -n 500; on_node 3");
    repair_corrupt_blocks(&mut book);
    book.run("lose_log; systemctl start orderer");
    replace_raft_log(&mut book);
    move_all_members(&mut book);
    repair_policy_that_refuses_all_nodes(&mut book);
    restore_all_members(&mut book);
    end_fork_and_keep_identity(&mut book);
    replace_lost_disk(&mut book);
    book.run("found 2");
    allow_vote_of_second_member(&mut book);
    recover_sole_member(&mut book);
    book.run("found 4 --consensus bft");
    recover_bft_members(&mut book);
    book.finish();
}

fn repair_corrupt_blocks(book: &mut Runbook) {
    let inject = "corrupt $DATA/chains/$CHANNEL/blocks-00000000000000000000.v1";
    book.run("await_ready; order --orderer $NODE; systemctl stop orderer");
    book.run(inject);
    book.follow_failing("Corrupt blocks", 1, 2);
    book.follow("Corrupt blocks", 2);
    book.verify("Corrupt blocks", 3);

    book.run("await_three_active; order --orderer $NODE; ordain backup -o $BACKUP --orderer $NODE");
    book.run(inject);
    for step in 1..=4 {
        book.follow("Replace the blocks with a backup", step);
    }
    book.verify(VERIFY, 0);

    book.follow("Rejoin the channel", 1);
    book.follow("Rejoin the channel", 2);
    book.verify(VERIFY, 0);
    book.run("await_three_active");
}

/// Organisation 3 cannot submit its update until organisation 1 has signed it.
fn sign_and_submit(book: &mut Runbook) {
    book.run("refused 'signatures are missing' ordain config submit $UPDATE --yes");
    book.follow_on(&[1], LOST_LOG, 3);
    book.follow_on(&[3], LOST_LOG, 4);
}

fn add_again(book: &mut Runbook, raft_id: u32) {
    book.follow(LOST_LOG, 5);
    sign_and_submit(book);
    book.run(&format!("await_info 'raft member {raft_id} .*leads'"));
    book.follow(LOST_LOG, 6);
    book.verify(VERIFY, 0);
}

/// Gives the node of organisation 3 the Raft ID 4.
pub(crate) fn replace_raft_log(book: &mut Runbook) {
    book.run("await_info 'local log ends'");
    book.follow(LOST_LOG, 0);
    book.follow(LOST_LOG, 2);
    sign_and_submit(book);
    add_again(book, 4);
}

fn move_all_members(book: &mut Runbook) {
    book.follow_on(&ALL, "Moving a data directory", 1);
    book.run("on_all copy_data");
    book.follow_on(&ALL, "Moving a data directory", 3);
    book.verify(VERIFY, 0);
}

fn repair_policy_that_refuses_all_nodes(book: &mut Runbook) {
    const REFUSED: &str = "A refused identity";
    book.run(
        r#"on_all await_ready; on_node 1
        ordain config set-policy /Channel/Orderer/BlockValidation "OR('BankMSP.admin')" --output $UPDATE --allow-lockout
        sign_and_submit --allow-lockout
        await_doctor 'does not accept the identity'
        export ORDERER_GENERAL_LOCALMSPDIR=$ADMIN_MSP"#,
    );
    book.follow(REFUSED, 2);
    book.run("unset ORDERER_GENERAL_LOCALMSPDIR; await_ready");
    book.follow(REFUSED, 3);
    book.run("(on_node 2 && ordain config sign $UPDATE)");
    book.follow(REFUSED, 4);
    book.run("on_all await_ready; on_node 1; systemctl restart orderer");
    book.verify(VERIFY, 0);
}

/// Restores organisations 1 and 2, while the stopped node 3 has later blocks.
fn restore_all_members(book: &mut Runbook) {
    book.run("BACKUP=$ROOT/restore.blocks; ordain backup -o $BACKUP; on_node 3; await_ready");
    book.run("order --orderer $NODE; systemctl stop orderer; on_node 2; lose_disk; on_node 1; lose_disk");
    let checked = book.follow(RESTORE, 2);
    assert!(checked.contains("4], next id 5"), "{checked}");
    let (_, stopped_at) = checked.rsplit_once("--all-stopped-at ").expect("the option");
    book.run(&format!("STOPPED_AT={stopped_at}"));
    book.follow_on(&[1, 2], RESTORE, 3);
    book.run("order; order");
}

/// Organisation 3 ignores the warning about restores, and starts its node with the old log.
fn end_fork_and_keep_identity(book: &mut Runbook) {
    book.run("on_node 3; systemctl start orderer; await_doctor 'two histories'");
    book.follow_failing("A forked channel", 0, 3);
    book.follow("A forked channel", 2);
    book.run("rm -r $DATA");
    book.follow(LOST_LOG, 2);
    sign_and_submit(book);
    book.follow(LOST_DISK, 2);
    book.verify("Keep the node's identity", 4);
    add_again(book, 5);
    book.run("on_all await_doctor 'no problems found'");
}

fn replace_lost_disk(book: &mut Runbook) {
    book.run("on_node 3; lose_disk");
    book.follow(LOST_DISK, 1);
    book.run("rm -r orderer1; NODE_DIR=$PWD/orderer2");
    book.follow(LOST_DISK, 2);
    book.follow(LOST_DISK, 3);
    book.run("refused signatures ordain config submit $PLAN --yes");
    book.follow_on(&[1], LOST_DISK, 4);
    book.follow_on(&[3], LOST_DISK, 5);
    book.verify(VERIFY, 0);
    book.run("await_info 'raft member 6'; NODE_DIR=$PWD/orderer2; systemctl stop orderer");
    book.run("for org in 1 2; do on_node $org; systemctl stop orderer; done");
}

/// "An interrupted removal" refers to the same commands. Only the simulation can interrupt a removal reliably.
fn allow_vote_of_second_member(book: &mut Runbook) {
    book.run("lose_log; systemctl start orderer; await_info 'local log ends'");
    book.follow("No quorum without the member", 1);
    book.run("on_node 1");
    book.verify("No quorum without the member", 2);
    book.follow_on(&[2], "No quorum without the member", 3);
    book.verify(VERIFY, 0);
}

fn recover_sole_member(book: &mut Runbook) {
    book.run("ordain config remove-consenter $NODE --output $UPDATE; sign_and_submit; await_info follower");
    book.run("systemctl stop orderer; on_node 1; order --orderer $NODE");
    book.run("lose_log; systemctl start orderer; await_info accept-copy");
    book.follow("Single-member channels", 1);
    book.follow("Single-member channels", 2);
    book.verify(VERIFY, 0);
    book.run("systemctl stop orderer");
}

fn recover_bft_members(book: &mut Runbook) {
    book.run("lose_disk");
    book.follow("BFT members", 1);
    book.follow("BFT members", 2);
    book.verify_all_well("BFT members", 3, 1);
    book.run("order; order; on_all await_ready; on_node 3; lose_log; on_node 4; lose_log");
    book.run("for org in 3 4; do on_node $org; systemctl start orderer; done");
    book.run("for org in 3 4; do on_node $org; await_info 'votes may have been lost'; done");
    book.follow_on(&[3, 4], "Too few BFT members vote", 0);
    book.verify(VERIFY, 0);
}
