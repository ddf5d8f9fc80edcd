//! Runs the commands of `docs/operating/install.md` verbatim as root, on private temporary overlays of `/etc`, `/usr`
//! and `/var`. Then tests the package in isolation.
//!
//! systemd cannot run inside a test. The script in the adjacent `bin` folder replaces it: it reads the unit file that
//! the page installs and executes the unit's directives.

pub(crate) mod package;

use std::path::Path;
use std::process::Command;

use tests::fixture::binaries;
use tests::fixture::page::{self, Shell};

pub(crate) async fn page_commands_install_run_and_stop_a_node() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let built = binaries::orderer()
        .parent()
        .expect("a folder")
        .display()
        .to_string();
    let stand_ins = tests.join("tests/root/install/bin").display().to_string();
    let layers = tempfile::tempdir().expect("a temporary folder should be created");
    mount(&["-t", "tmpfs", "tmpfs", &layers.path().display().to_string()]);
    for folder in ["etc", "usr", "var"] {
        overlay(layers.path(), folder);
    }
    let source = tests.join("..").display().to_string();
    let variables = [("SOURCE", source), ("ORDAIN_BINARIES", built)];
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let mut shell = Shell::start(folder.path(), &variables);
    // The stand-ins must shadow any other programs with the same names.
    run(&mut shell, &format!("PATH={stand_ins}:$PATH"));
    run(&mut shell, r#""$SOURCE/packaging/package" --out "$PWD""#);
    for step in page::read("operating/install.md") {
        if step.command.contains("--purge") {
            run(&mut shell, "dpkg --install ordain_*.deb");
            run(&mut shell, "grep LISTENADDRESS=0.0.0.0 /etc/default/orderer");
        }
        shell.step(&step);
    }
    let key = run(
        &mut shell,
        "stat -c '%a %U' /etc/hyperledger/fabric/tls/server.key",
    );
    assert_eq!(key.trim(), "600 orderer");
    run(
        &mut shell,
        "grep -rq installed /var/hyperledger/production/orderer/chains/mychannel",
    );
    let log = std::fs::read_to_string("/run/journal-of-orderer").expect("the node's log should be readable");
    assert_eq!(log.matches("Beginning to serve requests").count(), 2, "{log}");
    assert_eq!(
        log.matches("Received signal: 15 (terminated)").count(),
        2,
        "{log}"
    );
    assert!(log.contains("Received signal: 1 (hangup)"), "{log}");
    assert!(!log.contains("ERRO"), "{log}");
}

fn run(shell: &mut Shell, command: &str) -> String {
    shell.step(&page::Step {
        command: command.to_owned(),
        output: None,
    })
}

/// Mounts an empty overlay over a system folder. All writes go to the overlay.
fn overlay(layers: &Path, folder: &str) {
    let (upper, work) = (layers.join(folder), layers.join(format!("{folder}.work")));
    for layer in [&upper, &work] {
        std::fs::create_dir(layer).expect("a folder");
    }
    let options = format!(
        "lowerdir=/{folder},upperdir={},workdir={}",
        upper.display(),
        work.display()
    );
    mount(&["-t", "overlay", "overlay", "-o", &options, &format!("/{folder}")]);
}

fn mount(arguments: &[&str]) {
    let status = Command::new("mount").args(arguments).status();
    assert!(
        status.expect("mount runs").success(),
        "cannot mount {arguments:?}; does this container lack mount privileges?"
    );
}
