//! Runs the commands of `docs/services/relay.md` verbatim on free ports, after the commands of the page that precedes
//! it.

use tests::fixture::binaries;
use tests::fixture::page::{self, Shell, Step};
use tests::fixture::ports;

/// The ports that the page uses.
const PORTS: [&str; 3] = ["9054", "9055", "8080"];

#[test]
fn page_commands_sell_and_buy_a_file() {
    assert!(binaries::agent().exists());
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let free = PORTS.map(|port| (port, ports::free().to_string()));
    let agents = format!(
        "--agents={} --nodes 127.0.0.1:{}",
        ports::free_for_agents(),
        ports::free()
    );
    let with_free_ports = |text: String| {
        // Match the preceding character too, because a free port may end in the digits of a documented port.
        let text = free.iter().fold(text, |text, (shown, free)| {
            text.replace(&format!(":{shown}"), &format!(":{free}"))
                .replace(&format!(" {shown}"), &format!(" {free}"))
        });
        text.replace("--agents", &agents)
    };
    let mut shell = Shell::start(folder.path(), &[]);
    for page in ["services/README.md", "services/relay.md"] {
        for Step { command, output } in page::read(page) {
            shell.step(&Step {
                command: with_free_ports(command),
                output: output.map(with_free_ports),
            });
        }
    }
    for log in ["bank.log", "shop.log"] {
        let text = std::fs::read_to_string(folder.path().join("pay").join(log)).expect("a log");
        assert!(!text.contains(" ERRO "), "{text}");
    }
}
