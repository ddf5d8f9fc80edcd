//! Classifies every command of `ordain` and `orderer`: a procedure runs it, or it is listed here.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use tests::fixture::binaries;

use crate::procedures;
use crate::shape::Maker;

/// The commands that change neither a running network nor a node's data.
const UNCHANGING: &[&str] = &[
    "ordain backup",
    "ordain block",
    "ordain channel fetch",
    "ordain channel info",
    "ordain channel list",
    "ordain completions",
    "ordain config diff",
    "ordain config explain",
    "ordain config fetch",
    "ordain config sign",
    "ordain console",
    "ordain crypto extend",
    "ordain crypto generate",
    "ordain crypto template",
    "ordain decode",
    "ordain deliver",
    "ordain diff",
    "ordain doctor",
    "ordain encode",
    "ordain find",
    "ordain genesis",
    "ordain network add-user",
    "ordain network assemble",
    "ordain network init",
    "ordain network init-member",
    "ordain node can-stop",
    "ordain proof",
    "ordain status",
    "ordain verify",
    "ordain version",
    "orderer completions",
    "orderer config check",
    "orderer doctor",
    "orderer health",
    "orderer ledger export",
    "orderer ledger verify",
    "orderer quickstart",
    "orderer version",
];

/// The commands that need a volume of Fabric's orderer. Only the procedures of networks from Fabric run them.
const WITH_FABRIC: &[&str] = &["orderer ledger hand-back", "orderer ledger take-over"];

pub(crate) fn changing(maker: Maker) -> impl Iterator<Item = &'static str> {
    procedures::all(maker)
        .flat_map(|procedure| procedure.commands)
        .copied()
}

/// Returns the name of the command in `line`, if it is one that changes a network or a node's data.
pub(crate) fn changing_in(line: &str) -> Option<&'static str> {
    let line = format!("{line} ");
    changing(Maker::Ordain).find(|name| line.starts_with(&format!("{name} ")))
}

/// Returns the commands without subcommands at or below `words`, according to `--help`.
fn leaves(binary: &Path, words: &[&str]) -> BTreeSet<String> {
    let output = Command::new(binary).args(&words[1..]).arg("--help").output();
    let help = String::from_utf8(output.expect("the binary runs").stdout).expect("text");
    let Some((_, list)) = help.split_once("\nCommands:\n") else {
        return BTreeSet::from([words.join(" ")]);
    };
    let lines = list
        .lines()
        .take_while(|line| line.is_empty() || line.starts_with(' '));
    let items = lines.filter_map(|line| line.strip_prefix("  "));
    let names = items
        .filter_map(|item| item.split("  ").next())
        .flat_map(|names| names.split([',', ' ']));
    names
        .filter(|name| !["", "help"].contains(name))
        .flat_map(|name| leaves(binary, &[words, &[name]].concat()))
        .collect()
}

#[test]
fn every_command_is_classified_once() {
    let mut existing = leaves(binaries::ordain(), &["ordain"]);
    existing.extend(leaves(binaries::orderer(), &["orderer"]));
    let changing: BTreeSet<_> = changing(Maker::Ordain).collect();
    let classified: Vec<_> = changing.iter().chain(UNCHANGING).chain(WITH_FABRIC).collect();
    for name in classified {
        assert!(
            existing.remove(*name),
            "{name} does not exist, or is classified twice"
        );
    }
    assert!(
        existing.is_empty(),
        "add a procedure for each of these commands, or list it in UNCHANGING: {existing:?}"
    );
}
