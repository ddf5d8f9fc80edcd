//! Properties of every `ordain` command. Commands are discovered from the binary, so new ones are covered
//! automatically.

use std::path::Path;
use std::process::{Command, Output};

use sdk::ConnectionFile;
use sdk::connection_file::{IdentityFiles, OrdererAddresses};
use serde_json::Value;

/// An address with no listener.
const NOWHERE: &str = "127.0.0.1:1";
/// An address with no listener that is not in the connection file.
const UNLISTED: &str = "127.0.0.1:2";

fn ordain(folder: &Path, arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_ordain"))
        .current_dir(folder)
        .args(arguments)
        .output()
        .unwrap()
}

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn folder() -> tempfile::TempDir {
    tempfile::tempdir().unwrap()
}

/// Returns every command as its words after `ordain`, by walking the help output.
fn commands() -> Vec<Vec<String>> {
    let mut found = vec![Vec::new()];
    let mut next = 0;
    while let Some(command) = found.get(next).cloned() {
        let help = text(&with(&command, "--help").stdout);
        for line in command_list(&help) {
            let names = line.strip_prefix("  ").and_then(|line| line.split("  ").next());
            for name in names
                .unwrap_or_default()
                .split([',', ' '])
                .filter(|name| !["", "help"].contains(name))
            {
                found.push([&command[..], &[name.to_owned()]].concat());
            }
        }
        next += 1;
    }
    found.remove(0);
    assert!(found.len() > 10, "{found:?}");
    found
}

/// Returns the lines below `Commands:`, including the headings of groups and the empty lines between them.
fn command_list(help: &str) -> Vec<&str> {
    let below = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    below
        .take_while(|line| line.is_empty() || line.starts_with(' '))
        .collect()
}

fn with(command: &[String], more: &'static str) -> Output {
    let arguments: Vec<_> = command.iter().map(String::as_str).chain([more]).collect();
    ordain(folder().path(), &arguments)
}

#[test]
fn every_command_has_help_on_stdout_without_colours() {
    for command in commands() {
        let output = with(&command, "--help");
        let help = text(&output.stdout);
        assert_eq!(output.status.code(), Some(0), "{command:?}");
        let usage = format!("Usage: ordain {}", command.join(" "));
        assert!(help.contains(&usage), "no {usage:?} in:\n{help}");
        assert!(help.contains("Example"), "{help}");
        assert!(!help.contains('\x1b'), "colours in a pipe: {help}");
    }
}

#[test]
fn every_form_of_help_groups_the_commands() {
    for (parent, headings) in [
        ("", [" Use", " Operate", " Change", " Other"]),
        ("config", [" Review", " Tasks", " Single edits", " Other"]),
    ] {
        let long = text(&ordain(folder().path(), &words(&format!("{parent} --help"))).stdout);
        let list = command_list(&long);
        for heading in headings {
            assert!(list.iter().any(|line| line.starts_with(heading)), "{long}");
        }
        for line in [
            format!("{parent} -h"),
            format!("{parent} help"),
            format!("help {parent}"),
            parent.to_owned(),
        ] {
            let output = ordain(folder().path(), &words(&line));
            let help = text(&[output.stdout, output.stderr].concat());
            assert_eq!(command_list(&help), list, "ordain {line}");
        }
    }
}

/// A list whose entries take several lines is hard to scan.
#[test]
fn command_summaries_fit_in_80_columns() {
    for command in commands().into_iter().chain([Vec::new()]) {
        let help = text(&with(&command, "--help").stdout);
        for line in command_list(&help) {
            assert!(line.chars().count() <= 80, "{command:?}: {line}");
        }
    }
}

#[test]
fn unknown_flag_exits_2_and_points_to_help() {
    for command in commands() {
        let output = with(&command, "--no-such-flag");
        let errors = text(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{command:?}: {errors}");
        assert!(errors.contains("--no-such-flag"), "{command:?}: {errors}");
        assert!(errors.contains("--help"), "{command:?}: {errors}");
        assert!(output.stdout.is_empty() && !errors.contains('\x1b'), "{errors}");
    }
}

#[test]
fn colours_require_terminal_and_respect_no_color() {
    let output = Command::new(env!("CARGO_BIN_EXE_ordain"))
        .args(["bench", "--no-such-flag"])
        .env("NO_COLOR", "1")
        .env("TERM", "xterm-256color")
        .output()
        .unwrap();
    assert!(!text(&output.stderr).contains('\x1b'));
}

#[test]
fn completions_include_every_command() {
    let commands = commands();
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let output = ordain(folder().path(), &["completions", shell]);
        assert_eq!(output.status.code(), Some(0), "{shell}");
        let script = text(&output.stdout);
        for command in &commands {
            let name = command.last().unwrap();
            assert!(
                script.contains(name.as_str()),
                "{shell} does not know {command:?}"
            );
        }
    }
}

fn has_advice(command: &str, errors: &str) -> bool {
    errors.contains(if command.contains("--json") {
        r#""next":""#
    } else {
        "next: "
    })
}

/// A minimal block that passes the client's check; only the node validates it further.
const BLOCK: [u8; 4] = [0x0a, 0, 0x12, 0];

/// Commands that contact a node, with all required arguments except the connection.
const REMOTE: [&str; 26] = [
    "block 3",
    "channel create other",
    "channel info",
    "channel info --channel mych",
    "channel fetch config",
    "deliver",
    "deliver --from 3 --to 4 --json",
    "broadcast there",
    "bench -n 5",
    "bench --read",
    "channel list",
    "channel list --json",
    "channel info mych",
    "channel join --block there --timeout 1s",
    "channel remove mych --yes",
    "channel fetch mych newest",
    "channel prune mych --older-than 30d",
    "channel accept-archive mych",
    "config fetch",
    "config fetch --block --format protobuf",
    "config set-batch --max-messages 5 --yes",
    "config set-options election_tick=12 --yes",
    "config maintenance on --dry-run",
    "config rotate --dry-run",
    "proof 0000",
    "find 0000000000000000000000000000000000000000000000000000000000000000",
];

#[test]
fn missing_connection_file_exits_1_with_hint() {
    let folder = folder();
    std::fs::write(folder.path().join("there"), BLOCK).unwrap();
    for command in REMOTE {
        let command = format!("{command} -c missing.json");
        let output = ordain(folder.path(), &words(&command));
        let errors = text(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{command}: {errors}");
        assert!(
            errors.contains("missing.json") && has_advice(&command, &errors),
            "{command}: {errors}"
        );
        assert!(output.stdout.is_empty(), "{command}");
    }
}

#[test]
fn status_shows_unreachable_node_and_exits_1() {
    let folder = folder();
    write_connection(folder.path());
    let output = ordain(folder.path(), &words("status -c connection.json"));
    let shown = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{shown}");
    assert!(shown.contains("not all reachable: 0 of 1 node ready"), "{shown}");
    assert!(shown.contains(&format!("unreachable {NOWHERE}: ")), "{shown}");
    assert!(!shown.contains('\x1b') && output.stderr.is_empty(), "{shown}");
    let output = ordain(folder.path(), &words("status -c connection.json --json"));
    assert!(text(&output.stdout).starts_with(r#"{"verdict":"unreachable","nodes":[{"node":""#));
    let output = ordain(tempfile::tempdir().unwrap().path(), &["status"]);
    assert_eq!(output.status.code(), Some(2), "{}", text(&output.stderr));
}

#[test]
fn default_connection_file_comes_from_folder_or_variable() {
    let (folder, elsewhere) = (folder(), tempfile::tempdir().unwrap());
    write_connection(folder.path());
    let named = folder.path().join("connection.json");
    for location in [folder.path(), elsewhere.path()] {
        std::fs::write(location.join("there"), BLOCK).unwrap();
    }
    for command in REMOTE {
        let here = ordain(folder.path(), &words(command));
        let by_variable = Command::new(env!("CARGO_BIN_EXE_ordain"))
            .current_dir(elsewhere.path())
            .args(words(command))
            .env("ORDAIN_CONNECTION", &named)
            .output()
            .unwrap();
        for (output, why) in [
            (here, "./connection.json (found in this directory"),
            (by_variable, "(set by ORDAIN_CONNECTION"),
        ] {
            let errors = text(&output.stderr);
            assert_eq!(output.status.code(), Some(1), "{command}: {errors}");
            assert!(errors.contains(NOWHERE), "{command}: {errors}");
            assert!(
                errors.contains("connection.json") && errors.contains(why),
                "{errors}"
            );
        }
    }
}

#[test]
fn default_connection_file_is_ignored_for_an_unlisted_address() {
    let folder = folder();
    write_connection(folder.path());
    std::fs::write(folder.path().join("there"), BLOCK).unwrap();
    let user = "--msp crypto/peerOrganizations/a.test/users/User1@a.test/msp --msp-id A";
    let commands = [
        format!("deliver --orderer {UNLISTED} --channel mych {user}"),
        format!("broadcast there --orderer {UNLISTED} --channel mych {user}"),
        format!("deliver --orderer {UNLISTED}"),
        format!("channel list --admin {UNLISTED}"),
        format!("channel join --admin {UNLISTED}"),
        format!("status --operations {UNLISTED}"),
        format!("doctor --admin {UNLISTED}"),
        "config diff there there --channel mych".to_owned(),
    ];
    let run = || -> Vec<Output> {
        let outputs = commands
            .iter()
            .map(|command| ordain(folder.path(), &words(command)));
        outputs.collect()
    };
    let with = run();
    std::fs::remove_file(folder.path().join("connection.json")).unwrap();
    for (command, (with, without)) in commands.iter().zip(with.into_iter().zip(run())) {
        assert_eq!(text(&with.stderr), text(&without.stderr), "{command}");
        assert_eq!(with, without, "{command}");
    }
}

#[test]
fn default_connection_file_applies_to_a_listed_address() {
    let folder = folder();
    write_connection(folder.path());
    for command in ["deliver --orderer", "channel info --admin"] {
        for address in [NOWHERE, "localhost:1"] {
            let output = ordain(folder.path(), &words(&format!("{command} {address}")));
            let errors = text(&output.stderr);
            assert_eq!(output.status.code(), Some(1), "{command}: {errors}");
            assert!(errors.contains("./connection.json"), "{command}: {errors}");
        }
    }
    let output = ordain(folder.path(), &words("config fetch -o config.json"));
    assert!(text(&output.stderr).contains("--output"), "{output:?}");
}

/// Parses standard error, which must be one object with the exit status.
#[track_caller]
fn json_error(output: &Output) -> String {
    let error: Value = serde_json::from_slice(&output.stderr).unwrap_or_else(|_| panic!("{output:?}"));
    assert_eq!(error["status"], output.status.code().unwrap(), "{output:?}");
    error["error"].as_str().unwrap().to_owned()
}

#[test]
fn every_command_reports_usage_errors_as_json() {
    for mut command in commands() {
        command.push("--json".to_owned());
        assert!(json_error(&with(&command, "--no-such-flag")).contains("--no-such-flag"));
    }
}

#[test]
fn remote_commands_report_errors_as_json() {
    let folder = folder();
    std::fs::write(folder.path().join("there"), BLOCK).unwrap();
    for command in REMOTE {
        let command = format!("{} -c missing.json --json", command.replace("--json", ""));
        let error = json_error(&ordain(folder.path(), &words(&command)));
        assert!(error.contains("missing.json"), "{command}: {error}");
    }
}

#[test]
fn local_commands_print_one_json_object() {
    let folder = folder();
    for (command, key) in [
        ("version", "Version"),
        ("network init .", "nodes"),
        ("network add-node --only-files", "address"),
        ("crypto --org A:a.test --output more", "organisations"),
        ("crypto generate", "organisations"),
        ("crypto template", "template"),
        ("crypto renew orderer1", "certificates"),
        ("crypto renew orderer1 --new-key", "certificates"),
        ("genesis --channel other --crypto crypto", "genesis"),
        ("genesis --inspect other.block", "header"),
        ("block other.block", "header"),
        ("decode --list", "types"),
    ] {
        let output = ordain(folder.path(), &words(&format!("{command} --json")));
        let result: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{command}: {output:?}"));
        assert!(
            output.status.success() && result.get(key).is_some(),
            "{command}: {output:?}"
        );
    }
}

#[test]
fn missing_file_exits_1_with_hint() {
    let folder = folder();
    write_connection(folder.path());
    for command in [
        "channel join -c connection.json --block missing",
        "channel update mych -c connection.json --envelope missing",
        "channel list --admin localhost:1 --ca missing",
        "config explain missing -c connection.json",
        "config submit missing -c connection.json --yes",
        "config sign missing -c connection.json",
        "deliver -c connection.json --msp missing",
        "bench -c connection.json --msp missing",
    ] {
        let output = ordain(folder.path(), &words(command));
        let errors = text(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{command}: {errors}");
        assert!(
            errors.contains("missing") && errors.contains("next: "),
            "{command}: {errors}"
        );
    }
}

/// Creates an identity, and a connection file for a node that is not running.
fn write_connection(folder: &Path) {
    let made = ordain(folder, &["crypto", "--org", "A:a.test"]);
    assert!(made.status.success(), "{}", text(&made.stderr));
    let file = ConnectionFile {
        channel: "mych".into(),
        genesis: None,
        identity: IdentityFiles {
            msp_id: "A".into(),
            msp: folder.join("crypto/peerOrganizations/a.test/users/User1@a.test/msp"),
        },
        identities: Vec::new(),
        tls: None,
        admin_tls: None,
        operations_tls: None,
        orderers: vec![OrdererAddresses {
            address: NOWHERE.into(),
            admin: Some(NOWHERE.into()),
            operations: None,
        }],
    };
    file.write(&folder.join("connection.json")).unwrap();
}

#[test]
fn unreachable_node_exits_1_with_hint() {
    let folder = folder();
    write_connection(folder.path());
    std::fs::write(folder.path().join("there"), BLOCK).unwrap();
    for command in REMOTE {
        let command = format!("{command} -c connection.json");
        let output = ordain(folder.path(), &words(&command));
        let errors = text(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{command}: {errors}");
        assert!(
            errors.contains(NOWHERE) && has_advice(&command, &errors),
            "{command}: {errors}"
        );
        assert!(output.stdout.is_empty(), "{command}");
    }
}

#[test]
fn unavailable_key_type_error_lists_available_types() {
    let folder = folder();
    write_connection(folder.path());
    let output = ordain(folder.path(), &words("bench -c connection.json --key p256"));
    let errors = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{errors}");
    for part in ["EcdsaP256", "available: Ed25519 of A", "identities"] {
        assert!(errors.contains(part), "no {part:?} in {errors}");
    }
}

#[test]
fn bench_with_all_identities_reports_a_missing_one() {
    let folder = folder();
    write_connection(folder.path());
    let path = folder.path().join("connection.json");
    let mut file = ConnectionFile::read(&path).unwrap();
    file.identities.push(IdentityFiles {
        msp_id: "A".into(),
        msp: folder.path().join("second-user"),
    });
    file.write(&path).unwrap();
    let output = ordain(folder.path(), &words("bench -c connection.json --all-identities"));
    let errors = text(&output.stderr);
    assert!(errors.contains("second-user"), "{errors}");
}

#[test]
fn load_exceeding_memory_limit_is_rejected() {
    let folder = folder();
    write_connection(folder.path());
    let output = ordain(folder.path(), &words("bench -c connection.json -n 100000000"));
    let errors = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{errors}");
    for part in ["100000000 envelopes", "the limit is 4096 MiB", "--memory"] {
        assert!(errors.contains(part), "no {part:?} in {errors}");
    }
}

#[test]
fn invalid_config_update_file_is_not_submitted() {
    let folder = folder();
    write_connection(folder.path());
    std::fs::write(folder.path().join("junk"), "junk").unwrap();
    let output = ordain(
        folder.path(),
        &words("channel update mych -c connection.json --envelope junk"),
    );
    let errors = text(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(
        errors.contains("junk: ") && errors.contains("CONFIG_UPDATE"),
        "{errors}"
    );
}
