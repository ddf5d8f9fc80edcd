//! Runs the commands of `docs/operating/consortium.md`, and founds channels with careless and dishonest members.

use tests::fixture::page::{self, Shell};

use crate::runbook::{Runbook, free_address};

#[test]
fn tutorial_founds_a_channel_between_two_organisations() {
    let mut text = include_str!("../../../docs/operating/consortium.md").to_owned();
    for address in ["127.0.0.1:7050", "127.0.0.1:7060", "127.0.0.1:7070"] {
        text = text.replace(address, &free_address());
    }
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut shell = Shell::start(folder.path(), &[]);
    for step in page::steps(&text) {
        shell.step(&step);
    }
}

fn run(command: &str) {
    let mut book = Runbook::open("consortium.md", 4);
    book.run(include_str!("consortium.sh"));
    book.run(command);
}

#[test]
fn manipulated_genesis_blocks_are_refused() {
    run("manipulated_blocks");
}

#[test]
fn invalid_and_conflicting_member_files_are_refused() {
    run("manipulated_member_files");
}

#[test]
fn raft_orders_with_an_external_intermediate_ca() {
    run("external_ca etcdraft");
}

#[test]
fn bft_orders_with_an_external_intermediate_ca() {
    run("external_ca bft");
}
