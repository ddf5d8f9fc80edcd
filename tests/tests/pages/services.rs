//! Runs the commands of `docs/services/README.md` verbatim on free ports, from an empty folder to the first payment
//! between two members. Then runs the commands of `votes.md` with the same members.

use std::fs;

use tests::fixture::binaries;
use tests::fixture::page::{self, Shell, Step};
use tests::fixture::ports;

/// The page promises that the first payment takes six commands.
const COMMANDS_MAX: usize = 6;

/// Variable that adds a listener to the settings of all agents. With port 0, each agent gets its own port.
const LISTENERS: &str = "ORDAIN_AGENT_CHANNEL_LISTENERS";

/// The shop casts the deciding vote, and the bank's agent counts the event as undecided until it has processed that
/// block. A reader reconfigures the agent at this point of the page, but the test continues immediately.
const WAIT_FOR_DECISION: &str =
    r#"until ordain-agent listeners --json | grep -q '"waiting_events": *0'; do sleep 0.1; done"#;

#[test]
fn page_commands_complete_a_payment_and_a_vote() {
    assert!(binaries::agent().exists());
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let secret = folder.path().join("webhook.secret");
    fs::write(&secret, "s".repeat(64)).expect("a secret");
    let webhook = format!(
        "{{Secret: {}, Types: [kv_set], Listen: '127.0.0.1:0'}}",
        secret.display()
    );
    let mut shell = Shell::start(folder.path(), &[(LISTENERS, format!("webhook: {webhook}"))]);
    let agents = agents_on_free_ports();
    let steps = ["services/README.md", "services/votes.md"].map(page::read);
    assert!(steps[0][0].command.lines().count() <= COMMANDS_MAX);
    for Step { command, output } in steps.into_iter().flatten() {
        let mut command = command.replace("--agents", &agents);
        if command.trim() == "ordain-agent listeners" {
            command = format!("{WAIT_FOR_DECISION}\n{command}");
        }
        shell.step(&Step { command, output });
    }
    for log in ["bank.log", "shop.log"] {
        let text = fs::read_to_string(folder.path().join("pay").join(log)).expect("a log");
        assert!(text.contains("Beginning to serve requests"), "{text}");
        assert!(!text.contains(" ERRO "), "{text}");
    }
}

#[test]
fn first_payment_succeeds_although_the_partner_starts_late() {
    assert!(binaries::agent().exists());
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let mut shell = Shell::start(folder.path(), &[]);
    let Step { command, output } = page::read("services/README.md").swap_remove(0);
    let late_start = r#"sed -i 's/^start shop \. \(.*\)/start shop . sh -c "sleep 5; exec \1"/' start
grep -q 'sleep 5' start
./start"#;
    assert!(command.contains("./start"));
    let command = command
        .replace("--agents", &agents_on_free_ports())
        .replace("./start", late_start);
    shell.step(&Step { command, output });
}

fn agents_on_free_ports() -> String {
    format!(
        "--agents={} --nodes 127.0.0.1:{}",
        ports::free_for_agents(),
        ports::free()
    )
}
