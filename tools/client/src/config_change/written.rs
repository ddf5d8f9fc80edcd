//! Describes an update without the config that it changes.

use configtx::keys;
use configtx::tree::{Content, Element, Key, ROOT, Tree};
use protos::decode::decode;
use protos::wire::common::{ConfigGroup, Policy};

use super::{Change, Detail, compare_groups, facts, policy_text};

/// Returns each element that an update writes, with its whole new content. Only the versions in `read_set` are used,
/// because nodes ignore its content.
pub fn written(read_set: &Tree, write_set: &ConfigGroup) -> Result<Vec<Change>, configtx::tree::IllegalKey> {
    let elements = Tree::flatten(write_set)?;
    let mut changes = Vec::new();
    compare_groups(&format!("/{ROOT}"), None, Some(write_set), &mut changes);
    changes.retain(|change| read_set.get(&change.key).map(|read| read.version) != change.new_version);
    for change in &mut changes {
        if let Some(element) = elements.get(&change.key).filter(|element| element.version > 0) {
            change.old_version = Some(element.version - 1);
            change.details.extend(replaced(element));
        }
    }
    Ok(changes)
}

/// Returns a policy in `write_set` whose rule cannot be shown. Nodes accept deeper rules than the review can decode.
pub fn unreadable_policy(write_set: &Tree) -> Option<&Key> {
    let is_unreadable = |policy: &Policy| !policy.value.is_empty() && policy_text::readable(policy).is_none();
    let found = write_set.iter().find(|(key, element)| match &element.content {
        Content::Policy(Some(policy)) => is_unreadable(policy),
        Content::Value(value) if key.path.ends_with(keys::CHANNEL_CREATION_POLICY) => {
            decode::<Policy>(value.clone()).is_ok_and(|policy| is_unreadable(&policy))
        }
        _ => false,
    });
    found.map(|(key, _)| key)
}

/// Returns the parts that matter only if the element replaces another: a default `mod_policy`, and a group's members.
fn replaced(element: &Element) -> Vec<Detail> {
    let detail = |name: &str, text: &str| Detail {
        name: name.to_owned(),
        old: None,
        new: Some(facts::plain(text)),
    };
    let mut details = Vec::new();
    if element.mod_policy == keys::ADMINS {
        details.push(detail("mod_policy", keys::ADMINS));
    }
    if let Content::Group(members) = &element.content {
        for (kind, names) in [
            ("groups", &members.groups),
            ("values", &members.values),
            ("policies", &members.policies),
        ] {
            let names: Vec<_> = names.iter().map(String::as_str).collect();
            details.push(if names.is_empty() {
                detail(&format!("deletes all {kind}"), "")
            } else {
                detail(&format!("deletes all {kind} except"), &names.join(", "))
            });
        }
    }
    details
}
