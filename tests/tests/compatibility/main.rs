//! Holds `rules.txt` against the specifications and the tests: which test proves which rule.
//!
//! What the specifications demand of the process (`docs/spec/behaviour.md` §8 to §12, `docs/spec/dropin.md`) is read out
//! of them, item by item. Each must be a rule of the file, each rule of the file must be in them, and must name tests that
//! exist, or say why it is not followed.
//!
//! | file | what |
//! |---|---|
//! | `rules.txt` | the rules with their tests; `rules` reads it |
//! | `spec` | the items: rows, lines and code of the sections |
//! | `names` | tables that abbreviate names, written out |
//! | `proof` | the tests of the repository, by file and name |
//!
//! It reads text only and needs none of the crates.

mod edges;
mod links;
mod names;
mod proof;
mod rules;
mod spec;
mod troubleshoot;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use proof::Tests;
use rules::Entry;
use spec::Item;

const RULES: &str = "tests/tests/compatibility/rules.txt";

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(path: &str) -> String {
    let path = workspace().join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn entries() -> Vec<Entry> {
    rules::read(&read(RULES))
}

fn items() -> Vec<Item> {
    spec::items(&read("docs/spec/behaviour.md"), &read("docs/spec/dropin.md"))
}

/// Panics with one line for each of `faults`.
fn assert_none(what: &str, faults: &[String]) {
    let lines = faults.join("\n  ");
    assert!(faults.is_empty(), "{what} ({}):\n  {lines}", faults.len());
}

/// The items that a rule stands for: those that are equal to it, or the only one that begins with it.
fn items_of<'a>(sections: &[String], rule: &str, items: &'a [Item]) -> Result<Vec<&'a Item>, String> {
    let text = spec::plain(rule);
    let here = items.iter().filter(|item| sections.contains(&item.section));
    let (equal, longer): (Vec<&Item>, Vec<&Item>) = here
        .filter(|item| item.text.starts_with(&text))
        .partition(|item| item.text == text);
    match (equal.len(), longer.len()) {
        (0, 0) => Err(format!(
            "nothing in {} begins with \"{text}\"",
            sections.join(", ")
        )),
        (0, 1) => Ok(longer),
        (0, many) => Err(format!("{many} items begin with \"{text}\", say more words")),
        _ => Ok(equal),
    }
}

/// Each rule of the file with its line and its items.
fn found(items: &[Item]) -> Vec<(usize, Result<Vec<&Item>, String>)> {
    let entries = entries();
    let rules = entries
        .iter()
        .flat_map(|entry| entry.rules.iter().map(move |rule| (entry, rule)));
    rules
        .map(|(entry, rule)| (entry.line, items_of(&entry.sections, rule, items)))
        .collect()
}

#[test]
fn what_the_specifications_demand_is_in_the_file() {
    let items = items();
    let covered: BTreeSet<&Item> = found(&items)
        .into_iter()
        .flat_map(|(_, found)| found.unwrap_or_default())
        .collect();
    let lacking = items.iter().filter(|item| !covered.contains(item));
    let lacking: Vec<String> = lacking
        .map(|item| format!("{}: {}", item.section, item.text))
        .collect();
    assert_none(&format!("{RULES} lacks"), &lacking);
}

#[test]
fn every_rule_of_the_file_is_in_the_specifications() {
    let items = items();
    let faults: Vec<String> = found(&items)
        .into_iter()
        .filter_map(|(line, found)| found.err().map(|reason| format!("{RULES}:{line}: {reason}")))
        .collect();
    assert_none("rules that no specification has", &faults);
}

#[test]
fn no_rule_is_there_twice() {
    let items = items();
    let mut seen = BTreeMap::new();
    let mut twice = Vec::new();
    for (line, found) in found(&items) {
        for item in found.unwrap_or_default() {
            if let Some(first) = seen.insert(item, line) {
                twice.push(format!("{RULES}:{first} and {line}: {}", item.text));
            }
        }
    }
    assert_none("rules that are there twice", &twice);
}

#[test]
fn every_rule_names_tests_that_exist_or_says_why_it_is_not_followed() {
    let tests = Tests::of(&workspace());
    let mut faults = Vec::new();
    for entry in entries() {
        let mut fault = |reason: &str| faults.push(format!("{RULES}:{}: {reason}", entry.line));
        for reason in entry.tests.iter().filter_map(|name| tests.find(name).err()) {
            fault(&reason);
        }
        if entry.tests.is_empty() && !entry.is_absent {
            fault("no test is named");
        }
        if entry.rules.is_empty() {
            fault("tests without a rule");
        }
    }
    assert_none("rules without proof", &faults);
}

#[test]
fn every_key_of_the_specification_is_one_that_the_node_reads() {
    let table = read("orderer/src/config/keys.rs");
    let unknown: Vec<String> = items()
        .iter()
        .filter(|item| item.section == "behaviour §10.2")
        .filter(|item| !table.contains(&format!("\"{}\"", item.text)))
        .map(|item| item.text.clone())
        .collect();
    assert_none("keys that orderer/src/config/keys.rs lacks", &unknown);
}
