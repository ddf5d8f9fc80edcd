//! The policies that an update must satisfy, and its signatures, as text or JSON.

use client::config_change::printable;
use configtx::explain::{ChangedElement, ElementChange, Explanation, GoverningPolicy};
use configtx::policy::{PolicyState, Requirement};
use serde_json::{Value, json};

const STEP: &str = "  ";
/// Each organisation chooses the size of its own rules and certificates.
const EXCERPT_CHARS_MAX: usize = 1000;

/// Shortens a description of the current config, which could otherwise push the changes out of sight.
pub(crate) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{}...", printable(&text[..end])),
        None => printable(text),
    }
}

/// Describes each policy and its state, and any changes that no signature can allow.
pub(crate) fn policies(explanation: &Explanation) -> Vec<String> {
    let mut lines = Vec::new();
    for policy in explanation.policies.values() {
        describe(policy, 1, &mut lines);
    }
    lines.extend(explanation.elements.iter().filter_map(unsatisfiable));
    lines
}

fn unsatisfiable(element: &ChangedElement) -> Option<String> {
    let key = &element.key;
    match &element.policy {
        GoverningPolicy::Missing(path) => Some(format!(
            "{STEP}{}, which does not exist: {key} cannot be changed",
            excerpt(path)
        )),
        _ if element.change == ElementChange::Lost => Some(format!(
            "{STEP}warning: {key} does not belong to any group and would be lost"
        )),
        GoverningPolicy::None | GoverningPolicy::Known(_) => None,
    }
}

/// Adds a policy and its sub-policies.
fn describe(policy: &PolicyState, depth: usize, lines: &mut Vec<String>) {
    let indent = STEP.repeat(depth);
    let path = &policy.path;
    let state = if policy.satisfied {
        "satisfied"
    } else {
        "not satisfied"
    };
    match &policy.requirement {
        Requirement::Signatures { rule, signed, .. } => {
            let names: Vec<_> = signed.iter().map(|one| excerpt(&one.subject)).collect();
            let by = if names.is_empty() {
                String::new()
            } else {
                format!(", signed by {}", names.join(" and "))
            };
            lines.push(format!("{indent}{path}: {}: {state}{by}", excerpt(rule)));
        }
        Requirement::SubPolicies {
            needed,
            sub_groups,
            parts,
        } => {
            let has = parts.iter().filter(|part| part.satisfied).count();
            let needed = needed.map_or_else(|| "an unknown number".to_owned(), |needed| needed.to_string());
            lines.push(format!(
                "{indent}{path}: {needed} of {sub_groups}, has {has}: {state}"
            ));
            for part in parts {
                describe(part, depth.saturating_add(1), lines);
            }
        }
    }
}

pub(crate) fn signatures(explanation: &Explanation) -> Vec<String> {
    let Explanation { given, counted, .. } = explanation;
    if *given == 0 {
        return vec!["no signatures".to_owned()];
    }
    let name = |(msp_id, subject): (&str, &str)| format!("{STEP}{}, {}", excerpt(msp_id), excerpt(subject));
    let mut lines = vec!["signed by".to_owned()];
    lines.extend(counted.iter().map(|one| name((&one.msp_id, &one.subject))));
    let ignored = given.saturating_sub(counted.len());
    if ignored > 0 {
        lines.push(format!(
            "{STEP}{ignored} other signature(s) ignored as unknown, invalid or duplicate"
        ));
    }
    lines
}

/// Converts a policy and its sub-policies to JSON.
pub(crate) fn policy_json(policy: &PolicyState) -> Value {
    let asks = match &policy.requirement {
        Requirement::Signatures { rule, .. } => json!({ "rule": rule }),
        Requirement::SubPolicies {
            needed,
            sub_groups,
            parts,
        } => json!({
            "needed": needed,
            "of": sub_groups,
            "parts": parts.iter().map(policy_json).collect::<Vec<_>>(),
        }),
    };
    let signed: Vec<_> = policy.signed().iter().map(ToString::to_string).collect();
    json!({
        "path": policy.path,
        "satisfied": policy.satisfied,
        "asks": asks,
        "signed": signed,
        "missing": policy.could_sign(),
    })
}
