//! Runs the commands of `docs/operating/backup.md`, `recover.md` and `retention.md`.

use tests::fixture::page::{self, Shell};

use crate::runbook::{Runbook, free_address, read_page};

const ALL: [u32; 3] = [1, 2, 3];
/// Overwrites bytes in the middle of a file, which `ordain bench` has filled with envelopes.
const CORRUPT: &str = "corrupt() { printf CORRUPT | dd of=$1 bs=1 seek=100000 conv=notrunc 2> /dev/null; }";

#[test]
fn backup_runbook_creates_valid_incremental_backups() {
    let mut book = Runbook::open("backup.md", 1);
    book.run("start_network; ordain bench -n 500");
    book.follow("Back up a channel", 1);
    book.run("order");
    let appended = book.follow("Back up a channel", 1);
    assert!(appended.contains("mychannel: 1 block"), "{appended}");
    book.follow("Back up a channel", 2);
    book.run("BACKUP=$PWD/from-disk.blocks");
    book.follow("Export from a data directory", 0);
    book.finish();
}

#[test]
fn recovery_runbooks_repair_each_injected_fault() {
    let mut book = Runbook::open("recover.md", ALL.len());
    book.run(CORRUPT);
    book.run("start_network; ordain bench -n 500; on_node 3");
    repair_corrupt_blocks(&mut book);
    replace_corrupt_raft_log(&mut book);
    replace_lost_disk(&mut book);
    move_all_members(&mut book);
    restore_all_members(&mut book);
    book.run(&format!("NODES={}", free_address()));
    recover_sole_member(&mut book);
    book.finish();
}

fn repair_corrupt_blocks(book: &mut Runbook) {
    let inject = "corrupt $DATA/chains/$CHANNEL/blocks-00000000000000000000.v1";
    book.run("until ordain status --once > status.log; do sleep 0.2; done; order --orderer $NODE");
    book.run("systemctl stop orderer");
    book.run(inject);
    book.follow_failing("Corrupt blocks", 1, 2);
    book.follow("Corrupt blocks", 2);
    book.verify("Corrupt blocks", 3);

    book.run("await_info 'active: [1-3] [1-3] [1-3]'; order --orderer $NODE; ordain backup -o $BACKUP --orderer $NODE");
    book.run(inject);
    book.follow("Replace the blocks with a backup", 1);
    book.follow("Replace the blocks with a backup", 2);
    book.follow("Replace the blocks with a backup", 3);
    book.follow("Replace the blocks with a backup", 4);
    book.verify("Verify a recovery", 0);

    book.follow("Rejoin the channel", 1);
    book.follow("Rejoin the channel", 2);
    book.verify("Verify a recovery", 0);
    book.run("await_info 'active: [1-3] [1-3] [1-3]'");
}

fn replace_corrupt_raft_log(book: &mut Runbook) {
    book.run("systemctl stop orderer; corrupt $DATA/etcdraft/wal/.raft-engine/*1.raftlog");
    book.run("systemctl start orderer; await_info log");
    book.follow("A lost Raft log", 2);
    book.follow("A lost Raft log", 3);
    book.verify("A lost Raft log", 4);
    book.run("await_info 'raft member 4'");
}

fn replace_lost_disk(book: &mut Runbook) {
    book.run("BACKUP=$PWD/mychannel.blocks; ordain backup -o $BACKUP");
    book.run("systemctl stop orderer; rm -r $DATA");
    book.follow("A lost disk", 2);
    book.follow("A lost disk", 3);
    book.verify("A lost disk", 4);
    book.follow("A lost disk", 5);
    book.verify("Verify a recovery", 0);
    book.run("await_info 'raft member 5'");
}

fn move_all_members(book: &mut Runbook) {
    book.follow_on(&ALL, "Moving a data directory", 1);
    book.run("for data in orderer?/data; do cp -a $data copy; rm -r $data; mv copy $data; done");
    book.follow_on(&ALL, "Moving a data directory", 3);
    book.verify("Verify a recovery", 0);
}

fn restore_all_members(book: &mut Runbook) {
    book.run("ordain backup -o $BACKUP");
    book.run("for node in 1 2 3; do on_node $node; systemctl stop orderer; rm -r $DATA; done; on_node 1");
    let checked = book.follow("Restoring all members from a backup", 2);
    assert!(
        checked.contains("raft member 1 of [1, 2, 5], next id 6"),
        "{checked}"
    );
    let (_, stopped_at) = checked.rsplit_once("--all-stopped-at ").expect("the option");
    book.run(&format!("STOPPED_AT={stopped_at}"));
    book.follow_on(&ALL, "Restoring all members from a backup", 3);
    book.verify("Verify a recovery", 0);
    book.run("await_info 'active: [1-5] [1-5] [1-5]'");
    book.run("for node in 1 2 3; do on_node $node; systemctl stop orderer; done");
}

fn recover_sole_member(book: &mut Runbook) {
    book.run("start_network; order; systemctl stop orderer; rm -r $DATA/etcdraft");
    book.run("systemctl start orderer; await_info accept-copy");
    book.follow("Single-member channels", 1);
    book.follow("Single-member channels", 2);
    book.verify("Verify a recovery", 0);
}

#[test]
fn retention_commands_prune_and_copy_a_channel() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut shell = Shell::start(folder.path(), &[("NODES", free_address())]);
    for step in page::steps(&read_page("retention.md")) {
        shell.step(&step);
    }
}
