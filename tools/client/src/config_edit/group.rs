//! Access to groups and values by path.

use bytes::Bytes;
use configtx::{keys, tree};
use prost::{Message, Name};
use protos::wire::common::{Config, ConfigGroup, ConfigValue};

use super::EditError;

/// A mutable group of a config, with its path.
pub(super) struct Group<'a> {
    pub(super) path: String,
    pub(super) content: &'a mut ConfigGroup,
}

impl<'a> Group<'a> {
    pub(super) fn root(config: &'a mut Config) -> Result<Self, EditError> {
        let path = format!("/{}", tree::ROOT);
        match &mut config.channel_group {
            Some(group) => Ok(Self { path, content: group }),
            None => Err(EditError::NoGroup { path }),
        }
    }

    pub(super) fn orderer(config: &'a mut Config) -> Result<Self, EditError> {
        Self::root(config)?.child(keys::ORDERER)
    }

    pub(super) fn application(config: &'a mut Config) -> Result<Self, EditError> {
        Self::root(config)?.child(keys::APPLICATION)
    }

    /// Returns the group at the path `names`, starting from the root.
    pub(super) fn find(config: &'a mut Config, names: &[&str]) -> Result<Self, EditError> {
        names
            .iter()
            .try_fold(Self::root(config)?, |group, name| group.child(name))
    }

    pub(super) fn child(self, name: &str) -> Result<Self, EditError> {
        let path = self.path_of(name);
        match self.content.groups.get_mut(name) {
            Some(group) => Ok(Self { path, content: group }),
            None => Err(EditError::NoGroup { path }),
        }
    }

    pub(super) fn path_of(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }

    pub(super) fn value<M: Name + Default>(&self, key: &str) -> Result<M, EditError> {
        let path = self.path_of(key);
        match self.content.values.get(key) {
            Some(value) => decode(&path, &value.value),
            None => Err(EditError::NoValue { path }),
        }
    }

    /// Reads a value. A missing value is returned as an empty message.
    pub(super) fn value_or_default<M: Name + Default>(&self, key: &str) -> Result<M, EditError> {
        match self.value(key) {
            Err(EditError::NoValue { .. }) => Ok(M::default()),
            read => read,
        }
    }

    /// Writes a value. If the content is unchanged, the existing encoding is preserved.
    pub(super) fn set<M: Message + Default + PartialEq>(&mut self, key: &str, message: &M) {
        let old = self.content.values.get(key);
        if old.is_some_and(|old| M::decode(old.value.clone()).as_ref() == Ok(message)) {
            return;
        }
        self.set_bytes(key, message.encode_to_vec().into());
    }

    pub(super) fn set_bytes(&mut self, key: &str, value: Bytes) {
        let new = || ConfigValue {
            mod_policy: keys::ADMINS.to_owned(),
            ..ConfigValue::default()
        };
        self.content
            .values
            .entry(key.to_owned())
            .or_insert_with(new)
            .value = value;
    }
}

pub(super) fn decode<M: Name + Default>(path: &str, bytes: &Bytes) -> Result<M, EditError> {
    protos::decode::decode(bytes.clone()).map_err(|source| EditError::Decode {
        path: path.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use protos::wire::orderer::BatchSize;

    use super::*;

    #[test]
    fn committed_value_with_mistyped_field_is_readable() {
        // max_message_count: 7, absolute_max_bytes: ""
        let size: BatchSize = decode(keys::BATCH_SIZE, &Bytes::from_static(&[0x08, 7, 0x12, 0])).unwrap();
        assert_eq!(size.max_message_count, 7);
    }
}
