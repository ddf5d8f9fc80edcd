//! Limits on configs and config updates, checked before they are decoded (`docs/spec/limits.md`).

use protos::limits::{LimitError, check_elements, contents, list_limit};

use crate::outline::{
    CHANNEL_GROUP, CONFIG, ENTRY_VALUE, GROUPS, POLICIES, READ_SET, VALUES, WRITE_SET, group_fields,
    has_mistyped_entry,
};

/// The maximum number of elements in an update. An organisation contributes about 120 elements if the update writes the
/// whole organisation, and 4 if the update only lists it.
pub const UPDATE_ELEMENTS_MAX: usize = 100_000;
/// Allows one administrator signature from each of 1,000 organisations.
pub const UPDATE_SIGNATURES_MAX: usize = 1000;
/// Each signature covers its own header followed by the whole update, so the update is hashed once per signature. At
/// this limit, hashing takes seconds.
pub const UPDATE_SIGNED_BYTES_MAX: usize = 1 << 30;
/// Valid configs have at most three levels of groups below the channel. Each element is stored with its whole path.
pub const GROUP_LEVELS_MAX: usize = 6;
/// A config of any size may have this many groups.
pub const GROUPS_FLOOR: usize = 50_000;
/// The config size in bytes required for each group beyond `GROUPS_FLOOR`. An organisation's certificate alone is
/// larger.
const GROUP_BYTES_MIN: usize = 256;
/// Caps for files that the tools edit and compare. A decoded group takes up to 4 KiB, and a value or policy about 300
/// bytes, however few bytes encode them. Nodes must not apply these caps: every version must accept the same blocks.
const FILE_GROUPS_MAX: usize = 100_000;
const FILE_LEAVES_MAX: usize = 1_000_000;

/// Fields of a `common.ConfigUpdateEnvelope`.
pub(crate) const UPDATE: u32 = 1;
pub(crate) const SIGNATURES: u32 = 2;

/// Checks a serialized `common.ConfigUpdateEnvelope` from a client or a member. Never apply this to a committed block.
pub fn check_update_envelope(envelope: &[u8]) -> Result<(), LimitError> {
    let update = contents(envelope, UPDATE).last().unwrap_or_default();
    let signatures = contents(envelope, SIGNATURES).count();
    LimitError::check(signatures, UPDATE_SIGNATURES_MAX, "signatures")?;
    let signed_bytes = signatures.saturating_mul(update.len());
    LimitError::check(
        signed_bytes,
        UPDATE_SIGNED_BYTES_MAX,
        "signed bytes (signatures times size)",
    )?;
    check_update(update)
}

/// Checks a serialized `common.ConfigUpdate` from a client.
pub fn check_update(update: &[u8]) -> Result<(), LimitError> {
    let mistyped = usize::from(has_mistyped_entry(update));
    LimitError::check(mistyped, 0, "map entries with an invalid wire type")?;
    check_elements(update, usize::MAX, UPDATE_ELEMENTS_MAX)?;
    let sets = contents(update, READ_SET).chain(contents(update, WRITE_SET));
    check_trees(sets, update.len()).map(drop)
}

/// Checks a serialized `common.Config` from a file.
pub fn check_config(config: &[u8]) -> Result<(), LimitError> {
    check_trees(contents(config, CHANNEL_GROUP), config.len())?.check_file()
}

/// Checks the config in a serialized `common.ConfigEnvelope`.
pub(crate) fn check_config_envelope(envelope: &[u8]) -> Result<TreeSize, LimitError> {
    let roots = contents(envelope, CONFIG).flat_map(|config| contents(config, CHANNEL_GROUP));
    check_trees(roots, envelope.len())
}

/// The limits grow with `bytes`, so that valid configs pass.
fn check_trees<'a>(mut roots: impl Iterator<Item = &'a [u8]>, bytes: usize) -> Result<TreeSize, LimitError> {
    let mut size = TreeSize::default();
    roots.try_for_each(|root| size.add(root, 0))?;
    size.check(GROUPS_FLOOR.max(bytes / GROUP_BYTES_MIN), list_limit(bytes))?;
    Ok(size)
}

#[derive(Default)]
pub(crate) struct TreeSize {
    groups: usize,
    leaves: usize,
}

impl TreeSize {
    pub(crate) fn check_file(&self) -> Result<(), LimitError> {
        self.check(FILE_GROUPS_MAX, FILE_LEAVES_MAX)
    }

    fn check(&self, groups_max: usize, leaves_max: usize) -> Result<(), LimitError> {
        LimitError::check(self.groups, groups_max, "groups")?;
        LimitError::check(self.leaves, leaves_max, "values and policies")
    }

    fn add(&mut self, group: &[u8], level: usize) -> Result<(), LimitError> {
        for field in group_fields(group).flatten() {
            self.leaves += usize::from(matches!(field.number, VALUES | POLICIES));
            let (GROUPS, Some(entry)) = (field.number, field.content) else {
                continue;
            };
            self.groups += 1;
            LimitError::check(level + 1, GROUP_LEVELS_MAX, "levels of nested groups")?;
            contents(entry, ENTRY_VALUE).try_for_each(|below| self.add(below, level + 1))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protos::wire::common::{Config, ConfigGroup, ConfigValue};

    use super::*;

    fn exceeded(root: ConfigGroup) -> Option<&'static str> {
        let config = Config {
            sequence: 0,
            channel_group: Some(root),
        };
        check_config(&config.encode_to_vec())
            .err()
            .map(|error| error.unit)
    }

    #[test]
    fn caps_apply_to_files_but_not_to_committed_configs() {
        for (empty_entry, limit) in [([0x12_u8, 0], FILE_GROUPS_MAX), ([0x1a, 0], FILE_LEAVES_MAX)] {
            let committed =
                |count| check_trees([&empty_entry.repeat(count)[..]].into_iter(), usize::MAX).unwrap();
            assert_eq!(committed(limit).check_file(), Ok(()));
            assert_eq!(committed(limit + 1).check_file().unwrap_err().limit, limit);
        }
    }

    #[test]
    fn config_with_too_many_empty_members_is_rejected() {
        let groups = |count| ConfigGroup {
            groups: (0..count)
                .map(|n| (format!("{n:x}"), ConfigGroup::default()))
                .collect(),
            ..ConfigGroup::default()
        };
        assert_eq!(exceeded(groups(GROUPS_FLOOR)), None);
        assert_eq!(exceeded(groups(GROUPS_FLOOR + 1)), Some("groups"));
        let values = |count| ConfigGroup {
            values: (0..count)
                .map(|n| (format!("{n:x}"), ConfigValue::default()))
                .collect(),
            ..ConfigGroup::default()
        };
        assert_eq!(exceeded(values(list_limit(0))), None);
        assert_eq!(exceeded(values(list_limit(0) + 1)), Some("values and policies"));
    }
}
