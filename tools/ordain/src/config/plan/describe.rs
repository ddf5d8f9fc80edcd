//! Describes a step in one line. The text is derived from the two configs, so the plan's author cannot choose it.

use std::collections::BTreeSet;

use client::config_change::{Change, ChangeKind, Detail, changes};
use configtx::tree::Kind;
use configtx::validator::consenters::{address, entries};
use configtx::{Bundle, keys, maintenance};
use protos::wire::common::Consenter;

use super::nodes::{is_read_only, orderer_org};
use super::sequence::root;
use crate::config_block::fingerprint;
use crate::consenters::is_same_node;
use crate::shares::{self, owners};

/// Keeps the line readable. The complete review shows the rest.
const PARTS_MAX: usize = 8;
/// The labels with which the review's lines about an MSP begin.
const MSP_ENTRIES: [&str; 6] = [
    "root CA",
    "intermediate CA",
    "TLS root CA",
    "TLS intermediate CA",
    "admin",
    "revocation list",
];

pub(crate) fn step(before: &Bundle, after: &Bundle) -> String {
    let mut parts = [members(before, after), consenters(before, after)].concat();
    let changes_shares = !parts.is_empty();
    let [was_on, is_on] = [before, after].map(|config| maintenance::is_on(config.orderer()));
    if was_on != is_on {
        let verb = if is_on { "enters" } else { "ends" };
        parts.push(format!("{verb} maintenance mode"));
    }
    parts.extend(settings(before, after));
    if parts.len() > PARTS_MAX {
        let omitted = parts.split_off(PARTS_MAX).len();
        parts.push(format!("makes {omitted} more changes"));
    }
    let text = parts.join(", ");
    if changes_shares {
        return format!("{text}; leaves {}", shares::summary(after));
    }
    text
}

/// Describes the effects that a signer could overlook among the changes.
pub(crate) fn warnings(before: &Bundle, after: &Bundle) -> Vec<String> {
    let mut warnings = Vec::new();
    for id in after.msps().msp_ids() {
        if is_read_only(after, id) && orderer_org(after, id).is_some() && orderer_org(before, id).is_none() {
            warnings.push(format!(
                "{id} is read-only, but as an orderer organisation it can write with the identity of a node"
            ));
        }
    }
    let kept = entries(after);
    for entry in entries(before).iter().filter(|entry| !kept.contains(entry)) {
        if owners(before, entry).len() > 1 && consensus_type(before) == consensus_type(after) {
            warnings.push(format!(
                "the plan changes consenter {}, whose TLS CA several members list; check who runs that node",
                name(before, entry)
            ));
        }
    }
    warnings
}

fn members(before: &Bundle, after: &Bundle) -> Vec<String> {
    let removed = before.msps().msp_ids().filter(|id| !after.msps().contains(id));
    let mut parts: Vec<_> = removed.map(|id| format!("removes {id}")).collect();
    for id in after.msps().msp_ids() {
        if !before.msps().contains(id) {
            parts.push(format!(
                "adds {id} (fingerprint of {id}: {})",
                fingerprint(after, id)
            ));
        }
    }
    parts
}

fn consensus_type(config: &Bundle) -> &str {
    &config.orderer().consensus_type.kind
}

fn consenters(before: &Bundle, after: &Bundle) -> Vec<String> {
    if consensus_type(before) != consensus_type(after) {
        return vec![format!("changes the consensus type to {}", consensus_type(after))];
    }
    let (mut old, new) = (entries(before), entries(after));
    let added: Vec<_> = new.iter().filter(|entry| !old.contains(entry)).collect();
    old.retain(|entry| !new.contains(entry));
    let mut parts = Vec::new();
    for entry in added {
        let mut candidates = old.iter();
        let index = candidates.position(|one| address(one) == address(entry) || is_same_node(one, entry));
        let now = name(after, entry);
        parts.push(match index.map(|index| name(before, &old.remove(index))) {
            None => format!("adds consenter {now}"),
            Some(was) if was == now => format!("changes the certificates of consenter {now}"),
            Some(was) => format!("moves consenter {was} to {now}"),
        });
    }
    let removed = old.iter().map(|entry| name(before, entry));
    parts.extend(removed.map(|name| format!("removes consenter {name}")));
    parts
}

fn name(config: &Bundle, entry: &Consenter) -> String {
    let owners = Vec::from_iter(owners(config, entry));
    if owners.is_empty() {
        return address(entry);
    }
    format!("{} of {}", address(entry), owners.join(" or "))
}

/// Names the changed elements that the other parts do not describe.
fn settings(before: &Bundle, after: &Bundle) -> Vec<String> {
    let mut parts = Vec::new();
    let mut whole_group: Option<String> = None;
    for change in changes(&root(before), &root(after)) {
        let path = &change.key.path;
        if whole_group.as_ref().is_some_and(|group| path.starts_with(group)) {
            continue;
        }
        if change.key.kind == Kind::Group && change.what() != ChangeKind::Changed {
            whole_group = Some(format!("{path}/"));
        } else if is_described(&change, before, after) {
            continue;
        }
        let name = path.trim_start_matches("/Channel/");
        parts.push(format!("{} {name}{}", verb(change.what()), msp_entries(&change)));
    }
    parts
}

fn verb(kind: ChangeKind) -> &'static str {
    match kind {
        ChangeKind::Added => "adds",
        ChangeKind::Removed => "removes",
        ChangeKind::Changed => "changes",
    }
}

/// Names the kinds of entries that a change of an MSP adds and removes.
fn msp_entries(change: &Change) -> String {
    if change.key.kind != Kind::Value || change.key.path.rsplit('/').next() != Some(keys::MSP) {
        return String::new();
    }
    let describe = |detail: &Detail| {
        let kind = MSP_ENTRIES.iter().find(|kind| detail.name.starts_with(*kind));
        kind.map_or("changes settings".to_owned(), |kind| {
            format!("{} {kind}", verb(detail.what()))
        })
    };
    let kinds: BTreeSet<_> = change.details.iter().map(describe).collect();
    format!(" ({})", Vec::from_iter(kinds).join(", "))
}

fn is_described(change: &Change, before: &Bundle, after: &Bundle) -> bool {
    let mut details = change.details.iter().map(|detail| detail.name.as_str());
    match change.key.path.strip_prefix("/Channel/Orderer/") {
        Some(keys::CONSENSUS_TYPE | keys::ORDERERS) => {
            consensus_type(before) != consensus_type(after)
                || details.all(|name| name == "state" || name.starts_with("consenter "))
        }
        // On BFT, the nodes accept only the policy that is derived from the consenters.
        Some(keys::BLOCK_VALIDATION) if after.orderer().is_bft() => details.all(|name| name != "mod_policy"),
        _ => change.key.kind == Kind::Group && details.next().is_none(),
    }
}
