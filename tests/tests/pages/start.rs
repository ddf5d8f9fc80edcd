//! Runs the commands of `docs/start.md` verbatim in a shell, in an empty folder, with the real binaries and without
//! pauses, as if they were all pasted together.

use sdk::Address;
use sdk::connection_file::ConnectionFile;
use tests::fixture::page::{self, Shell, Step};
use tests::fixture::ports;

/// The page promises six commands, two of which share a code block.
const BLOCKS_MAX: usize = 5;

#[test]
fn page_commands_create_a_two_organisation_channel() {
    let steps = page::read("start.md");
    assert!(steps.len() <= BLOCKS_MAX, "{} blocks", steps.len());
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let mut shell = Shell::start(folder.path(), &[]);
    let printed: String = steps.iter().map(|step| shell.step(step)).collect();
    for text in ["hello", "and again", "Org1MSP"] {
        assert!(printed.contains(text), "no {text:?} in:\n{printed}");
    }
    let file = ConnectionFile::read(&folder.path().join("my-network/connection.json"));
    let node = file.expect("the connection file").orderers.remove(0);
    let ports = [Some(node.address), node.admin, node.operations].map(|address| {
        let address: Address = address
            .expect("the address should be valid")
            .parse()
            .expect("the address should be valid");
        address.port()
    });
    page::wait_until_listening(true, &ports);
    drop(shell);
    page::wait_until_listening(false, &ports);
}

/// The payload that the commands printed by `ordain network init` order and read back.
const HELLO_IN_BASE64: &str = "\"aGVsbG8=\"";

#[test]
fn network_init_prints_working_commands() {
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let mut shell = Shell::start(folder.path(), &[]);
    let mut run = |command: String| {
        shell.step(&Step {
            command,
            output: None,
        })
    };
    let nodes = [(); 3].map(|()| format!("127.0.0.1:{}", ports::free()));
    let instructions = run(format!(
        "ordain network init 'my network' --nodes {}",
        nodes.join(",")
    ));
    let commands = instructions.lines().filter_map(|line| line.strip_prefix("  "));
    let (nodes, others): (Vec<&str>, Vec<&str>) = commands.partition(|command| command.ends_with("orderer"));
    assert_eq!((nodes.len(), others.len()), (3, 4), "{instructions}");
    for node in nodes {
        run(format!("({node} 2> orderer.log) &"));
    }
    let with_retries = |command: &str| {
        // The nodes may still be electing a leader.
        if command.contains("broadcast") {
            format!("until {command}; do sleep 0.1; done")
        } else {
            command.to_owned()
        }
    };
    let printed: String = others
        .into_iter()
        .map(|command| run(with_retries(command)))
        .collect();
    assert!(printed.contains(HELLO_IN_BASE64), "{printed}");
}

#[test]
fn log_level_is_shown_and_changed_at_runtime() {
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let mut shell = Shell::start(folder.path(), &[]);
    let mut run = |command: String| {
        shell.step(&Step {
            command,
            output: None,
        })
    };
    let address = format!("127.0.0.1:{}", ports::free());
    run(format!("ordain network init net --nodes {address} && cd net"));
    run("(cd orderer1 && exec orderer 2> orderer.log) &".to_owned());
    run("ordain channel join".to_owned());
    let shown = |spec: &str| format!("{address:<24} {spec}\n");
    assert_eq!(run("ordain node log-level".to_owned()), shown("info"));
    let changed = shown("grpc=debug:info");
    assert_eq!(run("ordain node log-level info:grpc=debug".to_owned()), changed);
    assert_eq!(run("ordain node log-level".to_owned()), changed);
    let refused = run("ordain node log-level a=b=c || true".to_owned());
    assert!(refused.contains("invalid logging specification"), "{refused}");
}
