use super::*;
use crate::testing::{BFT, RAFT, file, genesis};

/// The change of the nodes, the command, and the conditions. The nodes are written as for [`file`], and `bft` selects
/// that consensus type. A `?` marks a condition that needs no evidence.
#[rustfmt::skip]
const TABLE: &[(&str, &str, &str)] = &[
    ("10 11 12 > 10 11 12", "single", ""),
    ("10 11 12 > 10 11 12", "plan", ""),
    // An addition.
    ("10 11 > 10 11 12", "single", "Independent Add Quorum?"),
    ("10 11 > 10 11 12", "plan", "Independent Joined(a:12) Arrivals Add Quorum"),
    ("bft 10 11 12 > bft 10 11 12 13", "single", "Independent Add Quorum"),
    ("10 11 > 10 11 12", "channel update", "Independent Add"),
    // A removal.
    ("10 11 12 > 10 11", "single", "Independent Remove Quorum? Connected? OtherCopy Gateways"),
    ("10 11 12 > 10 11", "plan", "Independent Arrivals Remove Quorum Connected OtherCopy Gateways"),
    ("10 11 12 > 10 12", "plan", "Independent Arrivals Remove Quorum Connected OtherCopy Gateways"),
    ("bft 10 11 12 13 > bft 10 11 12", "single", "Independent Remove Quorum Connected? OtherCopy Gateways"),
    ("10 11 12 > 10 11", "channel update", "Independent Remove Connected? OtherCopy Gateways"),
    ("bft 10 11 12 13 > bft 10 11 12", "channel update", "Independent Remove Quorum? Connected? OtherCopy Gateways"),
    // A move.
    ("10 11 12 > 10 11 12@20", "single", "Independent Move Quorum Gateways"),
    ("10 11 12 > 10 11 12@20", "plan", "Independent Own(a:20) Arrivals Move Quorum Gateways"),
    // A new node takes the address that another node leaves.
    ("bft 10 11 12 13 > bft 10 11 12 13@20 14@13", "single", "Independent Move Add Quorum"),
    // New keys at the same address.
    ("10 11 12 > 10 11 13@12", "single", "Independent Rekey Quorum?"),
    ("10 11 12 > 10 11 13@12", "plan", "Independent Arrivals Rekey Quorum"),
    ("bft 10 11 12 13 > bft 10 11 12 14@13", "plan", "Independent Joined(a:13) Arrivals Rekey Quorum"),
    // Another node gets a consenter's ID.
    ("bft 10 11 12 13 > bft 10 11 12 14", "single", "Independent Replace Quorum OtherCopy Gateways"),
    ("bft 10 11 12 13 > bft 10 11 12 14", "plan", "Independent Joined(a:14) Arrivals Replace Quorum OtherCopy Gateways"),
    ("bft 10 11 12 13 > bft 10 11 12 14", "channel update", "Independent Replace Quorum? OtherCopy Gateways"),
    // A migration.
    ("10 11 12 13 > bft 10 11 12 13", "single", "ReadyForBft? EnvelopesFitBft Gateways"),
    ("10 11 12 13 > bft 10 11 12 13", "plan", "ReadyForBft EnvelopesFitBft Gateways"),
];

/// Names a node's change by its kind.
fn name(condition: &Condition) -> String {
    if let Condition::Ready(change) = condition {
        return format!("{change:?}")
            .chars()
            .take_while(char::is_ascii_alphabetic)
            .collect();
    }
    format!("{condition:?}")
        .replace("(Required)", "")
        .replace("(Optional)", "?")
        .replace('"', "")
}

#[test]
fn conditions_follow_from_the_two_configs() {
    let config = |text: &str| match text.strip_prefix("bft") {
        Some(nodes) => genesis(BFT, &[file(nodes)]),
        None => genesis(RAFT, &[file(text)]),
    };
    for (change, command, expected) in TABLE {
        let (before, after) = change.split_once(" > ").unwrap();
        let (before, after) = (&config(before), &config(after));
        let usage = match *command {
            "plan" => Usage::SignedStep,
            "channel update" => Usage::Advisory,
            _ => Usage::Single,
        };
        let found: Vec<_> = conditions(Transition { before, after }, usage)
            .iter()
            .map(name)
            .collect();
        assert_eq!(found.join(" "), *expected, "{change}, {command}");
    }
}
