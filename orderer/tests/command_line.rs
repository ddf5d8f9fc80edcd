//! Tests the binary's command line as users and scripts see it.

use std::path::Path;
use std::process::{Command, Output};

#[expect(dead_code, reason = "its `main` is for Cargo")]
#[path = "../build.rs"]
mod build;

/// Runs `orderer` in `folder`, with `variables` as its only environment.
fn orderer(folder: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_orderer"))
        .args(arguments)
        .current_dir(folder)
        .env_clear()
        .envs(variables.iter().copied())
        .output()
        .expect("the binary runs")
}

fn folder() -> tempfile::TempDir {
    tempfile::tempdir().expect("a folder")
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn version_names_version_commit_and_platform() {
    let output = orderer(folder().path(), &["version"], &[]);
    assert_eq!(output.status.code(), Some(0));
    let text = stdout(&output);
    assert!(text.starts_with("orderer:\n Version: "), "{text}");
    assert!(
        text.contains("\n Commit SHA: ") && text.contains("\n OS/Arch: linux/"),
        "{text}"
    );
}

#[test]
fn version_json_has_the_same_fields() {
    let output = orderer(folder().path(), &["version", "--json"], &[]);
    assert_eq!(output.status.code(), Some(0));
    let printed: serde_json::Value = serde_json::from_str(&stdout(&output)).expect("JSON");
    let lines = stdout(&orderer(folder().path(), &["version"], &[]));
    for (key, line) in [
        ("Version", " Version: "),
        ("CommitSHA", " Commit SHA: "),
        ("Ed25519", " Ed25519: "),
    ] {
        let value = printed[key].as_str().expect(key);
        assert!(
            lines.contains(&format!("{line}{value}\n")),
            "{key}: {value} in {lines}"
        );
    }
    let platform = format!(" OS/Arch: {}/{}\n", printed["OS"], printed["Arch"]).replace('"', "");
    assert!(lines.contains(&platform), "{platform} in {lines}");
}

/// Mimics the checkout of `cargo install --git`: a dedicated branch, reset to the commit.
#[test]
fn commit_is_detected_only_in_cargo_checkouts() {
    const COMMIT: &str = "d9d53a349dd066da0f59bb73cdb46a75f2d534a1";
    let checkout = folder();
    let git = checkout.path().join(".git");
    std::fs::create_dir_all(git.join("refs/heads")).expect("a folder");
    std::fs::write(git.join("HEAD"), "ref: refs/heads/master\n").expect("written");
    std::fs::write(git.join("refs/heads/master"), format!("{COMMIT}\n")).expect("written");
    assert_eq!(build::checkout_commit(checkout.path()), None, "a working tree");
    std::fs::write(checkout.path().join(".cargo-ok"), "").expect("written");
    let found = build::checkout_commit(checkout.path());
    assert_eq!(found.as_deref(), Some(COMMIT));
    std::fs::remove_file(git.join("refs/heads/master")).expect("removed");
    assert_eq!(build::checkout_commit(checkout.path()), None, "nothing to read");
}

#[test]
fn completions_include_commands_and_flags() {
    for shell in ["bash", "zsh", "fish"] {
        let output = orderer(folder().path(), &["completions", shell], &[]);
        assert_eq!(output.status.code(), Some(0), "{shell}");
        let script = stdout(&output);
        for word in ["quickstart", "kill-leader", "doctor", "ledger", "completions"] {
            assert!(script.contains(word), "{shell} does not know {word}");
        }
    }
}

#[test]
fn man_pages_are_written_or_the_folder_is_named() {
    let work = folder();
    let output = orderer(work.path(), &["man-pages", "pages"], &[]);
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let page = std::fs::read_to_string(work.path().join("pages/orderer-quickstart.1")).expect("a page");
    assert!(page.contains("kill\\-leader"), "{page}");
    std::fs::write(work.path().join("file"), "").expect("written");
    let output = orderer(work.path(), &["man-pages", "file"], &[]);
    assert_eq!(output.status.code(), Some(1));
    let printed = stderr(&output);
    assert!(
        printed.contains("the directory file: ") && printed.contains("next: "),
        "{printed}"
    );
}

#[test]
fn settings_file_above_the_size_limit_is_refused() {
    let work = folder();
    let huge = std::fs::File::create(work.path().join("huge")).expect("a file");
    huge.set_len(1 << 40).expect("a length");
    let printed = stderr(&orderer(work.path(), &["start", "--config", "huge"], &[]));
    assert!(printed.contains("exceeds the limit of 256 MiB"), "{printed}");
}

#[test]
fn the_version_is_a_flag_as_well() {
    for flag in ["--version", "-V"] {
        let output = orderer(folder().path(), &[flag], &[]);
        assert_eq!(output.status.code(), Some(0));
        assert_eq!(
            stdout(&output),
            format!("orderer {}\n", env!("CARGO_PKG_VERSION"))
        );
    }
}

#[test]
fn help_shows_examples_and_exits_with_0() {
    let output = orderer(folder().path(), &["--help"], &[]);
    assert_eq!(output.status.code(), Some(0));
    for part in [
        "quickstart",
        "FABRIC_CFG_PATH",
        "ORDERER_GENERAL_LISTENPORT",
        "FABRIC_LOGGING_SPEC",
    ] {
        assert!(stdout(&output).contains(part), "{part}");
    }
}

#[test]
fn help_has_no_colours_in_a_pipe() {
    for command in [
        "start",
        "version",
        "doctor",
        "quickstart",
        "config",
        "ledger",
        "completions",
        "man-pages",
    ] {
        let output = orderer(folder().path(), &[command, "--help"], &[]);
        assert_eq!(output.status.code(), Some(0), "{command}");
        assert!(!stdout(&output).contains('\x1b'), "{command}");
    }
}

#[test]
fn invalid_flag_exits_with_1_and_suggests_help() {
    for arguments in [
        &["start", "--fast"][..],
        &["version", "--fast"],
        &["quickstart", "--count", "many"],
        &["--fast"],
    ] {
        let output = orderer(folder().path(), arguments, &[]);
        let text = stderr(&output);
        assert_eq!(output.status.code(), Some(1), "{text}");
        assert!(text.contains("--help") && !text.contains('\x1b'), "{text}");
    }
}

#[test]
fn unknown_command_exits_with_1() {
    let output = orderer(folder().path(), &["begin"], &[]);
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("begin"));
}

#[test]
fn missing_config_lists_search_paths_and_quickstart() {
    let (work, named) = (folder(), folder());
    let path = named.path().display().to_string();
    for arguments in [&[][..], &["start"][..]] {
        let output = orderer(work.path(), arguments, &[("FABRIC_CFG_PATH", &path)]);
        let text = stderr(&output);
        assert_eq!(output.status.code(), Some(1));
        for part in [&path, "/etc/hyperledger/fabric", "orderer quickstart"] {
            assert!(text.contains(part), "{part} in {text}");
        }
    }
}

#[test]
fn a_mistyped_key_is_refused_with_its_line() {
    let work = folder();
    std::fs::write(work.path().join("orderer.yaml"), "General:\n  ListenPrt: 1\n").expect("written");
    let output = orderer(work.path(), &[], &[]);
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    assert!(
        text.contains("orderer.yaml:2: unknown key General.ListenPrt; did you mean General.ListenPort?"),
        "{text}"
    );
}

#[test]
fn a_bad_logging_spec_is_refused_with_2() {
    let output = orderer(folder().path(), &[], &[("FABRIC_LOGGING_SPEC", "loud")]);
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("invalid logging specification 'loud': bad segment 'loud'"));
}

#[test]
fn missing_identity_logs_config_and_exits_with_2() {
    let work = folder();
    let text = "General: {ListenPort: 27051, LocalMSPDir: nowhere}\nFileLedger: {Location: data}\n";
    std::fs::write(work.path().join("orderer.yaml"), text).expect("written");
    let output = orderer(work.path(), &[], &[("ORDERER_GENERAL_LOCALMSPID", "Org7")]);
    let log = stderr(&output);
    assert_eq!(output.status.code(), Some(2), "{log}");
    assert!(
        log.contains("\tGeneral.ListenPort = 27051\n") && log.contains("\tGeneral.LocalMSPID = \"Org7\"\n")
    );
    assert!(log.contains("without TLS"), "{log}");
    let last = log.lines().last().expect("a line");
    assert!(
        last.contains(" ERRO [orderer.common.server]") && last.contains("nowhere"),
        "{log}"
    );
}
