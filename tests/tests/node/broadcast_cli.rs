//! `ordain broadcast` waits for the commit, and fills the blocks meanwhile.

use std::fs::File;
use std::process::Output;
use std::time::Duration;

use client::genesis::BatchSpec;
use tests::fixture::command::{assert_has, ended_with, ordain_command, stdout};
use tests::fixture::network::{Network, NetworkSpec};

const BLOCK_ENVELOPES: u32 = 500;

/// Starts a node that cuts only full blocks.
async fn running() -> Network {
    let batch = BatchSpec {
        max_message_count: BLOCK_ENVELOPES,
        timeout: Duration::from_hours(1),
        ..BatchSpec::default()
    };
    let mut network = Network::new(&NetworkSpec {
        batch,
        ..NetworkSpec::default()
    });
    network.node.start();
    network.join().await;
    network
}

fn broadcast(network: &Network, lines: u32, options: &[&str]) -> Output {
    let input = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&input, "line\n".repeat(lines as usize)).expect("written");
    let mut command = ordain_command(&network.connection_file(), &[&["broadcast"], options].concat());
    let command = command.stdin(File::open(&input).expect("the input"));
    command.output().expect("ordain should run")
}

#[tokio::test(flavor = "multi_thread")]
async fn envelope_without_a_block_succeeds_only_at_level_accepted() {
    let network = running().await;
    let waited = broadcast(&network, 1, &["--timeout", "1s"]);
    assert_has(&ended_with(1, &waited), "unanswered: ");
    assert_eq!(stdout(&waited), "");
    ended_with(0, &broadcast(&network, 1, &["--acknowledge", "accepted"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn full_blocks_do_not_wait_for_the_batch_timeout() {
    let network = running().await;
    for options in [&["--timeout", "1m"][..], &["--timeout", "1m", "--position"]] {
        let output = broadcast(&network, 2 * BLOCK_ENVELOPES, options);
        ended_with(0, &output);
        assert_eq!(stdout(&output).lines().count(), 2 * BLOCK_ENVELOPES as usize);
    }
}
