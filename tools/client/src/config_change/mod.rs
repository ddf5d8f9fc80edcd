//! Describes the changes in a config update in human-readable form.
//!
//! ```text
//! Config, Config ──> changes() ──> [Change] ──> Tree (Display) | JSON
//!                       │
//!                       └── facts: a value's message as labelled strings
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`facts`] | a value's content, by its path |
//! | [`policy_text`] | policies in their text syntax |
//! | [`certificate`] | one-line summaries of certificates and revocation lists |
//! | [`tree`] | changes as an indented tree, with or without colours |
//!
//! Control characters are removed from all texts. The tree also escapes other characters that could mislead a reader.

pub mod certificate;
pub mod facts;
pub mod policy_text;
mod printable;
#[cfg(test)]
mod tests;
pub mod tree;
mod written;

use std::collections::{BTreeMap, BTreeSet};

use configtx::keys;
use configtx::tree::{Key, Kind, ROOT};
use protos::wire::common::{ConfigGroup, ConfigPolicy, ConfigValue};
use serde::{Serialize, Serializer};

use facts::Fact;
pub use printable::{escaped, printable};
pub use written::{unreadable_policy, written};

/// A changed element.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Change {
    /// Key of the element.
    #[serde(flatten, serialize_with = "as_path_and_kind")]
    pub key: Key,
    /// The old version, or `None` if the element is new.
    pub old_version: Option<u64>,
    /// The new version, or `None` if the element was removed.
    pub new_version: Option<u64>,
    /// The parts of the element's content that changed.
    pub details: Vec<Detail>,
}

/// A changed part of an element.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Detail {
    /// Label of the part.
    pub name: String,
    /// The old text, or `None` if the part is new.
    pub old: Option<String>,
    /// The new text, or `None` if the part was removed.
    pub new: Option<String>,
}

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// The element was added.
    Added,
    /// The element was removed.
    Removed,
    /// The element's content changed.
    Changed,
}

impl Change {
    /// The kind of change.
    pub fn what(&self) -> ChangeKind {
        what(self.old_version.as_ref(), self.new_version.as_ref())
    }
}

impl Detail {
    /// The kind of change.
    pub fn what(&self) -> ChangeKind {
        what(self.old.as_ref(), self.new.as_ref())
    }
}

fn what<T>(old: Option<&T>, new: Option<&T>) -> ChangeKind {
    match (old, new) {
        (None, _) => ChangeKind::Added,
        (_, None) => ChangeKind::Removed,
        _ => ChangeKind::Changed,
    }
}

fn as_path_and_kind<S: Serializer>(key: &Key, serializer: S) -> Result<S::Ok, S::Error> {
    use serde::ser::SerializeMap as _;
    let mut map = serializer.serialize_map(Some(2))?;
    map.serialize_entry("path", &key.path)?;
    map.serialize_entry("kind", kind_name(key.kind))?;
    map.end()
}

fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Group => "group",
        Kind::Value => "value",
        Kind::Policy => "policy",
    }
}

/// Returns the differences between two root groups, top-down: each group precedes its values, policies and subgroups,
/// in that order. A version change counts as a difference, because a group's version changes with its members.
pub fn changes(old: &ConfigGroup, new: &ConfigGroup) -> Vec<Change> {
    let mut found = Vec::new();
    compare_groups(&format!("/{ROOT}"), Some(old), Some(new), &mut found);
    found
}

fn compare_groups(path: &str, old: Option<&ConfigGroup>, new: Option<&ConfigGroup>, found: &mut Vec<Change>) {
    let details = mod_policy(old.map(|old| &old.mod_policy), new.map(|new| &new.mod_policy));
    let versions = (old.map(|old| old.version), new.map(|new| new.version));
    found.extend(change(Key::group(path), versions, details));
    pairs(
        old.map(|old| &old.values),
        new.map(|new| &new.values),
        |name, old, new| {
            found.extend(compare_values(format!("{path}/{name}"), old, new));
        },
    );
    pairs(
        old.map(|old| &old.policies),
        new.map(|new| &new.policies),
        |name, old, new| {
            found.extend(compare_policies(format!("{path}/{name}"), old, new));
        },
    );
    pairs(
        old.map(|old| &old.groups),
        new.map(|new| &new.groups),
        |name, old, new| {
            compare_groups(&format!("{path}/{name}"), old, new, found);
        },
    );
}

/// Calls `each` for every key of either map, with both values.
fn pairs<'a, T>(
    old: Option<&'a BTreeMap<String, T>>,
    new: Option<&'a BTreeMap<String, T>>,
    mut each: impl FnMut(&str, Option<&'a T>, Option<&'a T>),
) {
    let names: BTreeSet<_> = [old, new]
        .into_iter()
        .flatten()
        .flat_map(BTreeMap::keys)
        .collect();
    for name in names {
        let of = |map: Option<&'a BTreeMap<String, T>>| map.and_then(|map| map.get(name));
        each(name, of(old), of(new));
    }
}

fn compare_values(path: String, old: Option<&ConfigValue>, new: Option<&ConfigValue>) -> Option<Change> {
    if old == new {
        return None;
    }
    let facts =
        |value: Option<&ConfigValue>| value.map_or_else(Vec::new, |value| facts::value(&path, &value.value));
    let mut details = side_by_side(&facts(old), &facts(new));
    let bytes = |value: Option<&ConfigValue>| value.map(|value| value.value.clone());
    if let Some((old, new)) = old
        .zip(new)
        .filter(|_| path.rsplit('/').next() == Some(keys::MSP))
    {
        facts::msp::shorten_replaced_lists(&old.value, &new.value, &mut details);
    }
    let has_same_content = details.iter().all(|detail| detail.name == facts::UNKNOWN_FIELDS);
    if has_same_content && let Some((old, new)) = bytes(old).zip(bytes(new)) {
        details.splice(..0, encoding(&old, &new));
    }
    details.extend(mod_policy(
        old.map(|old| &old.mod_policy),
        new.map(|new| &new.mod_policy),
    ));
    let versions = (old.map(|old| old.version), new.map(|new| new.version));
    change(Key::value(path), versions, details)
}

/// Reports values with equal content but different bytes, caused by field order or unknown fields.
fn encoding(old: &[u8], new: &[u8]) -> Option<Detail> {
    (old != new).then(|| Detail {
        name: "order or encoding".to_owned(),
        old: Some(facts::fingerprint(old)),
        new: Some(facts::fingerprint(new)),
    })
}

fn compare_policies(path: String, old: Option<&ConfigPolicy>, new: Option<&ConfigPolicy>) -> Option<Change> {
    if old == new {
        return None;
    }
    let rule = |policy: Option<&ConfigPolicy>| policy.map_or_else(Vec::new, facts::policy);
    let mut details = side_by_side(&rule(old), &rule(new));
    let message = |policy: Option<&ConfigPolicy>| policy.and_then(|policy| policy.policy.clone());
    if details.is_empty()
        && let Some((old, new)) = message(old).zip(message(new))
    {
        details.extend(encoding(&old.value, &new.value));
    }
    details.extend(mod_policy(
        old.map(|old| &old.mod_policy),
        new.map(|new| &new.mod_policy),
    ));
    let versions = (old.map(|old| old.version), new.map(|new| new.version));
    change(Key::policy(path), versions, details)
}

fn change(
    key: Key,
    (old_version, new_version): (Option<u64>, Option<u64>),
    details: Vec<Detail>,
) -> Option<Change> {
    (old_version != new_version || !details.is_empty()).then_some(Change {
        key,
        old_version,
        new_version,
        details,
    })
}

/// Compares the `mod_policy` of an element. For a new element, it is reported unless it is the default.
fn mod_policy(old: Option<&String>, new: Option<&String>) -> Vec<Detail> {
    match new {
        Some(new) if old.map_or(keys::ADMINS, String::as_str) != new => vec![Detail {
            name: "mod_policy".to_owned(),
            old: old.map(|old| facts::plain(old)),
            new: Some(facts::plain(new)),
        }],
        _ => Vec::new(),
    }
}

/// Returns the differences by label: first the old entries in their original order, then the added entries.
fn side_by_side(old: &[Fact], new: &[Fact]) -> Vec<Detail> {
    let [before, after] = [old, new].map(|facts| {
        let texts = facts.iter().map(|fact| (&fact.label, &fact.text));
        texts.collect::<BTreeMap<_, _>>()
    });
    let added = new.iter().filter(|fact| !before.contains_key(&fact.label));
    let details = old.iter().chain(added).map(|Fact { label, .. }| Detail {
        name: label.clone(),
        old: before.get(label).copied().cloned(),
        new: after.get(label).copied().cloned(),
    });
    details.filter(|detail| detail.old != detail.new).collect()
}
