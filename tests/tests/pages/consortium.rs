//! Runs the commands of `docs/operating/consortium.md`, and founds channels with careless and dishonest members.

use tests::fixture::page::{self, Shell};

use crate::runbook::{Runbook, free_address};

const PAGE: &str = include_str!("../../../docs/operating/consortium.md");

#[test]
fn tutorial_founds_a_channel_between_two_organisations() {
    follow(PAGE.split_once("## With your own CA").unwrap().0);
}

#[test]
#[ignore = "needs openssl"]
fn tutorial_continues_with_an_external_ca() {
    follow(PAGE);
}

fn follow(page: &str) {
    let mut text = page.to_owned();
    for port in [7050, 7060, 7070, 7110, 7120, 7130, 7140, 7150] {
        text = text.replace(&format!("127.0.0.1:{port}"), &free_address());
    }
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut shell = Shell::start(folder.path(), &[]);
    for step in page::steps(&text) {
        shell.step(&step);
    }
}

fn run(command: &str) -> Runbook {
    let mut book = Runbook::open("consortium.md", 4);
    book.run(include_str!("consortium.sh"));
    book.run(command);
    book
}

/// Moves to other intermediate CAs of the same root, to generated roots, and to a longer chain.
fn replace_external_cas(consensus: &str) {
    let mut book = run(&format!("external_ca {consensus}"));
    book.run("cd ../b; stage_cas root; replace_cas 2");
    book.run("replace_cas 1");
    book.run("stage_cas_of_another_root; replace_cas 3");
}

#[test]
#[ignore = "needs jq"]
fn manipulated_genesis_blocks_are_refused() {
    run("manipulated_blocks");
}

#[test]
#[ignore = "needs jq"]
fn invalid_and_conflicting_member_files_are_refused() {
    run("manipulated_member_files");
}

#[test]
#[ignore = "needs jq and openssl"]
fn raft_member_uses_and_replaces_intermediate_cas() {
    replace_external_cas("etcdraft");
}

#[test]
#[ignore = "needs jq and openssl"]
fn bft_member_uses_and_replaces_intermediate_cas() {
    replace_external_cas("bft");
}

#[test]
fn doctor_prints_the_command_that_narrows_writers() {
    run("wide_writers");
}
