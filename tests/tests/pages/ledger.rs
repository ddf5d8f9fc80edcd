//! The commands of `docs/operating/backup.md`, `recover.md` and `retention.md`, run as they stand there.

use tests::fixture::page::{self, Shell};
use tests::fixture::ports;

fn run(path: &str, variables: &[(&str, String)]) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut shell = Shell::start(folder.path(), variables);
    for step in page::read(path) {
        shell.step(&step);
    }
}

#[test]
fn the_commands_of_the_page_about_backups_make_copies_that_are_good() {
    run("operating/backup.md", &[]);
}

#[test]
fn the_commands_of_the_page_about_recovery_bring_back_what_was_lost() {
    let node = format!("127.0.0.1:{}", ports::free());
    run("operating/recover.md", &[("NODES", node)]);
}

#[test]
fn the_commands_of_the_page_about_retention_prune_and_copy_a_channel() {
    let node = format!("127.0.0.1:{}", ports::free());
    run("operating/retention.md", &[("NODES", node)]);
}
