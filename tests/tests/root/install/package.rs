//! Tests the package in isolation: unpacked into an empty folder, without this machine's programs and environment.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tests::fixture::command::succeed;
use tests::fixture::{binaries, page};

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Fetches the crates and the tool that packaging needs.
pub(crate) fn fetch_crates() {
    succeed(Command::new(workspace().join("packaging/notices")).arg("--prepare"));
}

pub(crate) async fn package_runs_quickstart_in_isolation() {
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let (made, root) = (folder.path().join("made"), folder.path().join("root"));
    let built = binaries::orderer().parent().expect("a folder");
    let mut package = Command::new(workspace().join("packaging/package"));
    succeed(package.arg("--out").arg(&made).env("ORDAIN_BINARIES", built));
    succeed(
        Command::new("sha256sum")
            .args(["--check", "SHA256SUMS"])
            .current_dir(&made),
    );

    let names = fs::read_dir(&made).expect("the packages");
    let mut files = names.map(|entry| entry.expect("the folder entry should be readable").path());
    let package = files.find(|path| path.extension().is_some_and(|extension| extension == "deb"));
    let package = package.expect("a .deb");
    succeed(Command::new("dpkg-deb").arg("--extract").arg(&package).arg(&root));
    for part in [
        "etc/hyperledger/fabric/orderer.yaml",
        "usr/share/bash-completion/completions/orderer",
        "usr/share/doc/ordain/LICENSE",
        "usr/share/doc/ordain/THIRD-PARTY-NOTICES",
        "usr/share/doc/ordain/components.cdx.json",
        "usr/share/doc/ordain/operating/alerts.yaml",
        "usr/share/doc/ordain/operating/grafana.json",
        "usr/share/doc/ordain/agent/ordain-agent/proto/agent.proto",
        "usr/lib/systemd/system/ordain-agent.service",
        "etc/ordain/agent.yaml",
        "usr/share/man/man1/ordain-config-fetch.1.gz",
        "usr/share/man/man1/orderer.1.gz",
    ] {
        let length = fs::metadata(root.join(part)).expect(part).len();
        assert!(length > 0, "{part} is empty");
    }

    let programs = root.join("usr/bin");
    let mut quickstart = Command::new(programs.join("orderer"));
    quickstart.args(["quickstart", "--exit"]).current_dir(&folder);
    succeed(quickstart.env_clear().env("PATH", &programs));
    pay(folder.path(), &programs);
}

/// Runs the agent's introductory page with the installed binaries.
fn pay(folder: &Path, programs: &Path) {
    let page = page::read("services/README.md").remove(0).command;
    let script = format!("trap 'kill $(cat *.pid)' EXIT\n{page}");
    let path = format!("{}:/usr/bin:/bin", programs.display());
    let mut shell = Command::new("sh");
    shell.args(["-euc", &script]).current_dir(folder);
    succeed(shell.env_clear().env("PATH", path));
}
