//! Computes the config update that turns one config into another.
//!
//! The two configs are compared element by element, from the root down. The versions and sequence of the updated config
//! are ignored, so an operator only edits the content:
//!
//! ```text
//! original ─┐                ┌─ read set:  elements that the update depends on, at their original versions
//!           ├─ differences ──┤
//! updated  ─┘                └─ write set: changed elements at the next version, new elements at version 0
//! ```
//!
//! Serialized values are compared as bytes. Source: `docs/spec/tools.md` §3.4.

use std::collections::BTreeMap;

use protos::wire::common::{Config, ConfigGroup, ConfigPolicy, ConfigUpdate, ConfigValue};

/// An error from computing a config update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ComputeUpdateError {
    #[error("the original config has no channel group")]
    NoOriginalGroup,
    #[error("the updated config has no channel group")]
    NoUpdatedGroup,
    /// The configs are equal except for versions.
    #[error("the original and updated configs do not differ")]
    NoDifference,
}

/// Computes the update for `channel_id` that turns `original` into `updated`. Does not validate the channel name.
pub fn compute_update(
    channel_id: &str,
    original: &Config,
    updated: &Config,
) -> Result<ConfigUpdate, ComputeUpdateError> {
    let original = original.channel_group.as_ref();
    let original = original.ok_or(ComputeUpdateError::NoOriginalGroup)?;
    let updated = updated.channel_group.as_ref();
    let updated = updated.ok_or(ComputeUpdateError::NoUpdatedGroup)?;
    let sets = Sets::diff(original, updated).ok_or(ComputeUpdateError::NoDifference)?;
    Ok(ConfigUpdate {
        channel_id: channel_id.to_owned(),
        read_set: Some(sets.read),
        write_set: Some(sets.write),
        ..ConfigUpdate::default()
    })
}

/// A group's part of the read set and of the write set.
struct Sets {
    read: ConfigGroup,
    write: ConfigGroup,
}

impl Sets {
    /// Returns `None` if the groups are equal.
    fn diff(original: &ConfigGroup, updated: &ConfigGroup) -> Option<Self> {
        let values = Members::diff(&original.values, &updated.values);
        let policies = Members::diff(&original.policies, &updated.policies);
        let groups = Members::diff(&original.groups, &updated.groups);
        let members_changed = values.set_changed || policies.set_changed || groups.set_changed;
        if members_changed || original.mod_policy != updated.mod_policy {
            return Some(Self::for_whole_group(original, updated, values, policies, groups));
        }
        let same = values.written.is_empty() && policies.written.is_empty() && groups.written.is_empty();
        (!same).then(|| Self {
            read: ConfigGroup {
                groups: groups.read,
                ..ConfigGroup::at(original.version)
            },
            write: ConfigGroup {
                values: values.written,
                policies: policies.written,
                groups: groups.written,
                ..ConfigGroup::at(original.version)
            },
        })
    }

    /// The group itself changes, so both sets list every remaining member: the write set defines its new members.
    fn for_whole_group(
        original: &ConfigGroup,
        updated: &ConfigGroup,
        values: Members<ConfigValue>,
        policies: Members<ConfigPolicy>,
        groups: Members<ConfigGroup>,
    ) -> Self {
        let (read_values, write_values) = values.with_unchanged();
        let (read_policies, write_policies) = policies.with_unchanged();
        let (read_groups, write_groups) = groups.with_unchanged();
        Self {
            read: ConfigGroup {
                values: read_values,
                policies: read_policies,
                groups: read_groups,
                ..ConfigGroup::at(original.version)
            },
            write: ConfigGroup {
                values: write_values,
                policies: write_policies,
                groups: write_groups,
                mod_policy: updated.mod_policy.clone(),
                ..ConfigGroup::at(next(original.version))
            },
        }
    }
}

/// The differences in one kind of group member: sub-groups, values or policies.
struct Members<T> {
    /// Members that are equal in both configs, reduced to their versions.
    unchanged: BTreeMap<String, T>,
    /// Changed members in the read set. Only groups appear here.
    read: BTreeMap<String, T>,
    /// Changed and new members.
    written: BTreeMap<String, T>,
    /// A member was added or removed.
    set_changed: bool,
}

impl<T: Element> Members<T> {
    fn diff(original: &BTreeMap<String, T>, updated: &BTreeMap<String, T>) -> Self {
        let mut members = Self {
            unchanged: BTreeMap::new(),
            read: BTreeMap::new(),
            written: BTreeMap::new(),
            set_changed: original.keys().ne(updated.keys()),
        };
        for (name, updated) in updated {
            match original.get(name) {
                Some(original) => members.compare(name, original, updated),
                None => members.write(name, updated.as_new()),
            }
        }
        members
    }

    fn compare(&mut self, name: &str, original: &T, updated: &T) {
        match original.change_to(updated) {
            None => {
                self.unchanged.insert(name.to_owned(), T::at(original.version()));
            }
            Some(Change { read, write }) => {
                self.read.extend(read.map(|read| (name.to_owned(), read)));
                self.write(name, write);
            }
        }
    }

    fn write(&mut self, name: &str, element: T) {
        self.written.insert(name.to_owned(), element);
    }

    /// Returns the group's read set and write set, including its unchanged members.
    fn with_unchanged(mut self) -> (BTreeMap<String, T>, BTreeMap<String, T>) {
        self.read.extend(self.unchanged.clone());
        self.written.extend(self.unchanged);
        (self.read, self.written)
    }
}

/// The contribution of a changed element to the read and write sets.
struct Change<T> {
    read: Option<T>,
    write: T,
}

/// A group, value or policy.
trait Element: Clone {
    fn version(&self) -> u64;

    /// Returns an element with only its version set.
    fn at(version: u64) -> Self;

    /// Returns a copy of the element as newly added, with version 0.
    fn as_new(&self) -> Self;

    /// Returns the change to `updated`, or `None` if the two elements are equal.
    fn change_to(&self, updated: &Self) -> Option<Change<Self>>;
}

/// Values and policies have no members, and are compared as a whole.
macro_rules! element_without_members {
    ($element:ident, $content:ident) => {
        impl Element for $element {
            fn version(&self) -> u64 {
                self.version
            }

            fn at(version: u64) -> Self {
                Self {
                    version,
                    ..Self::default()
                }
            }

            fn as_new(&self) -> Self {
                Self {
                    version: 0,
                    ..self.clone()
                }
            }

            fn change_to(&self, updated: &Self) -> Option<Change<Self>> {
                let same = self.mod_policy == updated.mod_policy && self.$content == updated.$content;
                let version = next(self.version);
                (!same).then(|| Change {
                    read: None,
                    write: Self {
                        version,
                        ..updated.clone()
                    },
                })
            }
        }
    };
}

element_without_members!(ConfigValue, value);
element_without_members!(ConfigPolicy, policy);

impl Element for ConfigGroup {
    fn version(&self) -> u64 {
        self.version
    }

    fn at(version: u64) -> Self {
        Self {
            version,
            ..Self::default()
        }
    }

    fn as_new(&self) -> Self {
        Self {
            version: 0,
            groups: all_new(&self.groups),
            values: all_new(&self.values),
            policies: all_new(&self.policies),
            mod_policy: self.mod_policy.clone(),
        }
    }

    fn change_to(&self, updated: &Self) -> Option<Change<Self>> {
        Sets::diff(self, updated).map(|sets| Change {
            read: Some(sets.read),
            write: sets.write,
        })
    }
}

fn all_new<T: Element>(members: &BTreeMap<String, T>) -> BTreeMap<String, T> {
    let new = members
        .iter()
        .map(|(name, element)| (name.clone(), element.as_new()));
    new.collect()
}

/// Increments a version. Only a fabricated config can cause an overflow, and no node accepts the result.
fn next(version: u64) -> u64 {
    version.wrapping_add(1)
}

#[cfg(test)]
mod tests {
    use protos::wire::common::Policy;

    use super::*;

    fn value(version: u64, content: &'static str) -> ConfigValue {
        ConfigValue {
            version,
            value: content.into(),
            mod_policy: "Admins".to_owned(),
        }
    }

    fn config(group: ConfigGroup) -> Config {
        Config {
            sequence: 7,
            channel_group: Some(group),
        }
    }

    /// Returns a channel group (version 3) with value A (version 1), policy P (version 4) and group Orderer (version
    /// 2), which contains value B (version 5).
    fn original() -> ConfigGroup {
        let orderer = ConfigGroup {
            values: [("B".to_owned(), value(5, "b"))].into(),
            ..ConfigGroup::at(2)
        };
        ConfigGroup {
            values: [("A".to_owned(), value(1, "a"))].into(),
            policies: [("P".to_owned(), ConfigPolicy::at(4))].into(),
            groups: [("Orderer".to_owned(), orderer)].into(),
            mod_policy: "Admins".to_owned(),
            ..ConfigGroup::at(3)
        }
    }

    fn update(edit: impl FnOnce(&mut ConfigGroup)) -> Result<(ConfigGroup, ConfigGroup), ComputeUpdateError> {
        let mut updated = original();
        edit(&mut updated);
        let update = compute_update("ch", &config(original()), &config(updated))?;
        assert_eq!(update.channel_id, "ch");
        Ok((update.read_set.unwrap(), update.write_set.unwrap()))
    }

    #[test]
    fn version_changes_alone_produce_no_update() {
        let renumbered = update(|group| {
            group.version = 9;
            group.values.get_mut("A").unwrap().version = 9;
        });
        assert_eq!(renumbered, Err(ComputeUpdateError::NoDifference));
    }

    #[test]
    fn a_config_without_a_group_is_refused() {
        let (empty, full) = (Config::default(), config(original()));
        assert_eq!(
            compute_update("ch", &empty, &full),
            Err(ComputeUpdateError::NoOriginalGroup)
        );
        assert_eq!(
            compute_update("ch", &full, &empty),
            Err(ComputeUpdateError::NoUpdatedGroup)
        );
    }

    #[test]
    fn a_changed_value_is_written_whole_and_not_read() {
        let (read, write) = update(|group| {
            group
                .groups
                .get_mut("Orderer")
                .unwrap()
                .values
                .insert("B".to_owned(), value(0, "c"));
        })
        .unwrap();
        let orderer = |values: BTreeMap<_, _>| ConfigGroup {
            groups: [(
                "Orderer".to_owned(),
                ConfigGroup {
                    values,
                    ..ConfigGroup::at(2)
                },
            )]
            .into(),
            ..ConfigGroup::at(3)
        };
        assert_eq!(read, orderer(BTreeMap::new()));
        assert_eq!(write, orderer([("B".to_owned(), value(6, "c"))].into()));
    }

    #[test]
    fn new_member_bumps_group_and_lists_remaining_members() {
        let (read, write) = update(|group| {
            group.values.insert("New".to_owned(), value(42, "n"));
        })
        .unwrap();
        let kept = ConfigGroup {
            values: [("A".to_owned(), ConfigValue::at(1))].into(),
            policies: [("P".to_owned(), ConfigPolicy::at(4))].into(),
            groups: [("Orderer".to_owned(), ConfigGroup::at(2))].into(),
            ..ConfigGroup::at(3)
        };
        assert_eq!(read, kept);
        let mut expected = ConfigGroup {
            version: 4,
            mod_policy: "Admins".to_owned(),
            ..kept
        };
        expected.values.insert("New".to_owned(), value(0, "n"));
        assert_eq!(write, expected);
    }

    #[test]
    fn new_group_has_version_0_recursively() {
        let (_, write) = update(|group| {
            let copy = original();
            group.groups.insert("Copy".to_owned(), copy);
        })
        .unwrap();
        let copy = &write.groups["Copy"];
        assert_eq!(
            (copy.version, copy.values["A"].version, copy.policies["P"].version),
            (0, 0, 0)
        );
        let below = &copy.groups["Orderer"];
        assert_eq!(
            (below.version, below.values["B"].version, copy.mod_policy.as_str()),
            (0, 0, "Admins")
        );
    }

    #[test]
    fn a_policy_without_content_differs_from_an_empty_one() {
        let (read, write) = update(|group| {
            group.policies.get_mut("P").unwrap().policy = Some(Policy::default());
        })
        .unwrap();
        assert!(read.policies.is_empty());
        assert_eq!(write.policies["P"].version, 5);
        assert_eq!((write.version, write.mod_policy.as_str()), (3, ""));
    }
}
