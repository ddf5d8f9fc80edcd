//! Checks `safeguards.txt`, which lists each harm that a command can do, and every command that can do it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use tests::fixture::binaries;

use crate::consenters::Network;

const FUNCTIONS: &str = r#"
listed() { grep "\"$1\"" connection.json | cut -d '"' -f 4 | sed -n $2p; }
admin() { listed admin $1; }
node() { listed address $1; }
settle() { until ordain status --once > status.log; do sleep 0.2; done; }
fill() {
    for node in "$@"; do stop_node $node; ORDERER_FILELEDGER_SEGMENTSIZE='16 KB' start_node $node; done
    for _ in $(seq 12); do
        until printf '%05000d\n' 0 | ordain broadcast --acknowledge committed > order.log 2>&1; do sleep 0.2; done
    done
}
"#;

fn read(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the keyword and the rest of each line, grouped by harm.
fn harms() -> Vec<Vec<(String, String)>> {
    let mut harms: Vec<Vec<_>> = Vec::new();
    for line in read("tests/tests/pages/safeguards.txt")
        .replace("\\\n", " ")
        .lines()
    {
        let Some((keyword, rest)) = line.trim().split_once(' ').filter(|_| !line.starts_with('#')) else {
            continue;
        };
        if keyword == "harm" {
            harms.push(Vec::new());
        }
        let harm = harms.last_mut().expect("the file should begin with a harm");
        harm.push((keyword.to_owned(), rest.trim().to_owned()));
    }
    harms
}

/// Adds the help of `name`, or of each command below it. A group counts as a command if it also runs on its own.
fn add_commands(binary: &Path, name: &str, found: &mut BTreeMap<String, String>) {
    let output = Command::new(binary)
        .args(name.split(' ').skip(1))
        .arg("--help")
        .output();
    let help = String::from_utf8(output.expect("the binary runs").stdout).expect("text");
    let list = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let list = list.take_while(|line| line.is_empty() || line.starts_with(' '));
    let mut inner: Vec<_> = list
        .filter_map(|line| line.strip_prefix("  ")?.split([' ', ',']).next())
        .collect();
    inner.retain(|word| !["", "help"].contains(word));
    for word in &inner {
        add_commands(binary, &format!("{name} {word}"), found);
    }
    if inner.is_empty() {
        found.insert(name.to_owned(), help);
    }
}

fn has_flag(help: &str, flag: &str) -> bool {
    let entries = help.lines().take_while(|line| !line.starts_with("Example"));
    let mut entries = entries.filter_map(|line| line.strip_prefix("  ")?.get(4..));
    entries.any(|entry| entry.split(' ').next() == Some(flag))
}

/// Expands `ordain config: a, b`.
fn names(list: &str) -> Vec<String> {
    let (group, list) = list.split_once(':').expect("a group of commands");
    list.split(',')
        .map(|name| format!("{group} {}", name.trim()))
        .collect()
}

fn columns(rest: &str) -> (&str, &str) {
    let (first, second) = rest
        .split_once(" => ")
        .unwrap_or_else(|| panic!("no => in {rest}"));
    (first.trim(), second.trim())
}

#[test]
fn every_command_is_classified_and_has_its_safeguards() {
    let (mut commands, mut classified) = (BTreeMap::new(), BTreeSet::new());
    add_commands(binaries::ordain(), "ordain", &mut commands);
    add_commands(binaries::orderer(), "orderer", &mut commands);
    for harm in harms() {
        let title = &harm[0].1;
        let (mut ways, mut sharing) = (BTreeSet::new(), Vec::new());
        for (keyword, rest) in &harm {
            match keyword.as_str() {
                "harm" | "network" | "run" => {}
                "refuses" => ways.extend(
                    commands
                        .keys()
                        .filter(|name| rest.starts_with(&format!("{name} ")))
                        .cloned(),
                ),
                "shares" => sharing.extend(names(rest)),
                "tested" => {
                    let (list, test) = columns(rest);
                    let (file, function) = test.split_once(' ').expect("a file and a test");
                    assert!(
                        read(file).contains(&format!("fn {function}(")),
                        "{title}: no {test}"
                    );
                    ways.extend(names(list));
                }
                "unguarded" => ways.extend(names(columns(rest).0)),
                _ => panic!("{title}: unknown keyword {keyword}"),
            }
        }
        let flag = title.split(' ').find(|word| word.starts_with("--"));
        let is_guarded = |name: &&String| flag.is_some_and(|flag| has_flag(&commands[*name], flag));
        let guarded: BTreeSet<_> = commands.keys().filter(is_guarded).cloned().collect();
        let lacking: Vec<_> = sharing.iter().filter(|name| !guarded.contains(*name)).collect();
        assert!(lacking.is_empty(), "{title}: {lacking:?} lack the flag");
        ways.extend(sharing);
        assert!(guarded.is_subset(&ways), "{title}: list {:?}", &guarded - &ways);
        classified.extend(ways);
    }
    let all: BTreeSet<_> = commands.into_keys().collect();
    assert_eq!(
        &all ^ &classified,
        BTreeSet::new(),
        "list each command, and no other"
    );
}

#[test]
fn every_listed_way_to_do_harm_is_refused() {
    let mut network = None;
    for (keyword, rest) in harms().into_iter().flatten() {
        match (keyword.as_str(), &mut network) {
            ("network", _) => {
                network = None;
                let nodes = rest.parse().expect("a number of nodes");
                network.insert(Network::ordering(nodes, "")).run(FUNCTIONS);
            }
            ("run", Some(network)) => drop(network.run(&rest)),
            ("refuses", Some(network)) => {
                let (command, expected) = columns(&rest);
                network.assert_fails(command, expected);
            }
            ("run" | "refuses", None) => panic!("no network for {rest}"),
            _ => {}
        }
    }
}
