//! Runs the commands of `docs/operating/backup.md` and `retention.md`.

use crate::runbook::Runbook;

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
fn retention_commands_prune_and_copy_a_channel() {
    let mut book = Runbook::open("retention.md", 1);
    book.follow("Pruning manually", 0);
    book.run("NODE_DIR=$PWD");
    book.follow("Backing up a pruned channel", 0);
    book.run("on_node 1; rm -r archive/mychannel");
    book.follow("Accepting an archive", 1);
    book.follow("Accepting an archive", 2);
    // Rebuilding needs other nodes, so `alerts` tests it.
    book.finish_except("Rebuilding a lost archive");
}
