use super::*;
use crate::testing::{BFT, RAFT, file, genesis};

fn options(command: &str) -> Options {
    Options {
        kind: match command {
            "plan" => Kind::Plan,
            "replace-consenter" => Kind::Replacement("a:12".to_owned()),
            _ => Kind::Single,
        },
        skips_connections: command == "remove-consenter",
        returns_node_response: command == "channel update",
    }
}

/// The change of the nodes, the command, and the conditions before and after it. The nodes are written as for [`file`],
/// and `bft` selects that consensus type. A `?` marks a condition that needs no evidence.
#[rustfmt::skip]
const TABLE: &[(&str, &str, &str)] = &[
    ("10 11 12 > 10 11 12", "single", ">"),
    ("10 11 12 > 10 11 12", "plan", ">"),
    // An addition.
    ("10 11 > 10 11 12", "single", "Independent Quorum? > Votes(a:12)"),
    ("10 11 > 10 11 12", "plan", "CaughtUp(a:12) Arrivals Independent Quorum > Votes(a:12)"),
    ("10 11 > 10 11 12", "replace-consenter", "Replacement(a:12) Independent Quorum > Votes(a:12)"),
    ("bft 10 11 12 > bft 10 11 12 13", "single", "Independent Quorum > Votes(a:13)"),
    ("10 11 > 10 11 12", "channel update", "Independent > Votes(a:12)"),
    // A removal.
    ("10 11 12 > 10 11", "single", "Independent Quorum? Connected? Gateways > Ordering"),
    ("10 11 12 > 10 11", "remove-consenter", "Independent Quorum? Gateways > Ordering"),
    ("10 11 12 > 10 11", "plan", "Arrivals Independent Quorum Connected Gateways > Ordering"),
    ("10 12 11 > 10 12", "replace-consenter", "Replacement(a:12) Independent Quorum Connected Gateways > Ordering"),
    ("bft 10 11 12 13 > bft 10 11 12", "single", "Independent Quorum Connected? Gateways > Ordering"),
    ("10 11 12 > 10 11", "channel update", "Independent Connected? Gateways >"),
    ("bft 10 11 12 13 > bft 10 11 12", "channel update", "Independent Quorum? Connected? Gateways >"),
    // A move.
    ("10 11 12 > 10 11 12@20", "single", "Independent Quorum Successor Gateways > SuccessorVotes"),
    ("10 11 12 > 10 11 12@20", "plan", "Own(a:20) Arrivals Independent Quorum Gateways >"),
    // New keys at the same address.
    ("10 11 12 > 10 11 13@12", "single", "Independent Quorum? Successor > SuccessorVotes"),
    ("10 11 12 > 10 11 13@12", "plan", "Arrivals Independent Quorum >"),
    // Another node gets a consenter's ID.
    ("bft 10 11 12 13 > bft 10 11 12 14", "single", "Independent Quorum Successor Gateways > SuccessorVotes"),
    ("bft 10 11 12 13 > bft 10 11 12 14", "plan", "CaughtUp(a:14) Arrivals Independent Quorum Gateways > Votes(a:14)"),
    ("bft 10 11 12 13 > bft 10 11 12 14", "channel update", "Independent Quorum? Successor Gateways > Votes(a:14)"),
    ("bft 10 11 12 13 > bft 10 11 12 14@13", "plan", "CaughtUp(a:13) Arrivals Independent Quorum >"),
    // A migration.
    ("10 11 12 13 > bft 10 11 12 13", "single", "ReadyForBft? Gateways >"),
    ("10 11 12 13 > bft 10 11 12 13", "plan", "ReadyForBft Gateways >"),
];

#[test]
fn conditions_follow_from_the_two_configs() {
    let config = |text: &str| match text.strip_prefix("bft") {
        Some(nodes) => genesis(BFT, &[file(nodes)]),
        None => genesis(RAFT, &[file(text)]),
    };
    for (change, command, expected) in TABLE {
        let (before, after) = change.split_once(" > ").unwrap();
        let (before, after) = (&config(before), &config(after));
        let found = conditions(Transition { before, after }, &options(command));
        let found = format!("{:?} > {:?}", found.before, found.after)
            .replace("(Required)", "")
            .replace("(Optional)", "?")
            .replace(['[', ']', ',', '"'], "");
        assert_eq!(found.trim(), *expected, "{change}, {command}");
    }
}
