//! Fixed scenarios in which a command must refuse or warn, because its result would endanger the channel.

use tests::fixture::page::{Shell, Step};
use tests::fixture::ports;

/// Runs functions of `regressions.sh`.
fn run(commands: &[&str]) {
    let addresses = [(); 5].map(|()| format!("127.0.0.1:{}", ports::free()));
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut shell = Shell::start(folder.path(), &[("NODES", addresses.join(","))]);
    for command in [include_str!("regressions.sh")].iter().chain(commands) {
        shell.step(&Step {
            command: (*command).to_owned(),
            output: None,
        });
    }
}

#[test]
fn raft_move_to_a_silent_address_fails_with_the_way_back() {
    run(&["start_network etcdraft 3", "move_to_silent_address"]);
}

#[test]
fn bft_move_to_a_silent_address_fails_with_the_way_back() {
    run(&["start_network bft 4", "move_to_silent_address"]);
}

#[test]
fn sole_consenter_can_move_before_its_restart() {
    run(&[
        "start_network etcdraft 1",
        "sole_consenter_moves_before_its_restart",
    ]);
}

#[test]
fn second_pending_move_causes_a_warning() {
    run(&["start_network etcdraft 3", "second_pending_move"]);
}

#[test]
fn bft_changes_beside_a_dead_node_are_refused() {
    run(&["start_network bft 4", "changes_beside_a_dead_node"]);
}

#[test]
fn admission_to_a_further_channel_refuses_a_forwarded_port() {
    run(&["admission_with_a_forwarded_port"]);
}
