//! The commands of `docs/services/README.md`, run as they stand there, on free ports: from nothing to the first payment between two
//! members. Then those of `votes.md`, where the same members vote.

use std::fs;

use tests::fixture::binaries;
use tests::fixture::page::{self, Shell, Step};
use tests::fixture::ports;

/// The page promises six commands to the first payment.
const COMMANDS_MAX: usize = 6;

/// Where the settings of all agents can have a listener. Port 0: each has a port of its own.
const LISTENERS: &str = "ORDAIN_AGENT_CHANNEL_LISTENERS";

#[test]
fn the_commands_of_the_pages_lead_to_a_payment_and_to_a_vote() {
    assert!(binaries::agent().exists());
    let folder = tempfile::tempdir().expect("a temporary folder");
    let secret = folder.path().join("webhook.secret");
    fs::write(&secret, "s".repeat(64)).expect("a secret");
    let webhook = format!(
        "{{Secret: {}, Types: [kv_set], Listen: '127.0.0.1:0'}}",
        secret.display()
    );
    let mut shell = Shell::start(folder.path(), &[(LISTENERS, format!("webhook: {webhook}"))]);
    let agents = format!(
        "--agents={} --nodes 127.0.0.1:{}",
        ports::free_for_agents(),
        ports::free()
    );
    let steps = ["services/README.md", "services/votes.md"].map(page::read);
    assert!(steps[0][0].command.lines().count() <= COMMANDS_MAX);
    for Step { command, output } in steps.into_iter().flatten() {
        let command = command.replace("--agents", &agents);
        shell.step(&Step { command, output });
    }
    for log in ["bank.log", "shop.log"] {
        let text = fs::read_to_string(folder.path().join("pay").join(log)).expect("a log");
        assert!(text.contains("Beginning to serve requests"), "{text}");
        assert!(!text.contains(" ERRO "), "{text}");
    }
}
