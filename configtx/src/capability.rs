//! Capabilities: the names in a config that state which features its nodes must support.
//!
//! A capability set enables the features of every capability in it. Unknown names are kept, and the config is rejected
//! only when it would be applied. Source: `docs/spec/rules.md` §11.

use bytes::Bytes;
use identity::MspLevel;
use prost::Message;
use protos::wire::common::Capabilities;

use crate::encode::map_entry;

/// Features enabled by the channel group's capabilities.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChannelCapabilities {
    level: ChannelLevel,
    unsupported: Vec<String>,
}

/// Channel capabilities in ascending order. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum ChannelLevel {
    #[default]
    None,
    V1_1,
    V1_3,
    V1_4_2,
    V1_4_3,
    V2_0,
    V3_0,
}

impl ChannelCapabilities {
    /// Reads the `Capabilities` value of the channel group. A missing value is treated as empty.
    pub fn new(value: &Capabilities) -> Self {
        let (level, unsupported) = highest(value, |name| {
            Some(match name {
                "V1_1" => ChannelLevel::V1_1,
                "V1_3" => ChannelLevel::V1_3,
                "V1_4_2" => ChannelLevel::V1_4_2,
                "V1_4_3" => ChannelLevel::V1_4_3,
                "V2_0" => ChannelLevel::V2_0,
                "V3_0" => ChannelLevel::V3_0,
                _ => return None,
            })
        });
        Self { level, unsupported }
    }

    /// Returns the capabilities of a channel group that lists `names`.
    pub fn from_names<'a>(names: impl IntoIterator<Item = &'a String>) -> Self {
        let mut value = Capabilities::default();
        for name in names {
            value.capabilities.entry(name.clone()).or_default();
        }
        Self::new(&value)
    }

    /// The unsupported capability names.
    pub fn unsupported(&self) -> &[String] {
        &self.unsupported
    }

    /// The rule level for the channel's MSPs.
    pub fn msp_level(&self) -> MspLevel {
        match self.level {
            ChannelLevel::None => MspLevel::V1_0,
            ChannelLevel::V1_1 => MspLevel::V1_1,
            ChannelLevel::V1_3 | ChannelLevel::V1_4_2 => MspLevel::V1_3,
            ChannelLevel::V1_4_3 | ChannelLevel::V2_0 => MspLevel::V1_4_3,
            ChannelLevel::V3_0 => MspLevel::V3_0,
        }
    }

    /// Returns true if orderer organisations may list their own endpoints, and the channel-wide list may be empty.
    pub fn org_endpoints(&self) -> bool {
        self.level >= ChannelLevel::V1_4_2
    }

    /// Returns true if an update may change the consensus type.
    pub fn consensus_type_change(&self) -> bool {
        self.level >= ChannelLevel::V1_4_2
    }

    /// Returns true for `V3_0`, which forbids channel-wide addresses, requires endpoints in every orderer organisation,
    /// and allows BFT and identifier headers in block signatures.
    pub fn v3(&self) -> bool {
        self.level >= ChannelLevel::V3_0
    }
}

/// Features enabled by the orderer group's capabilities.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OrdererCapabilities {
    level: OrdererLevel,
    unsupported: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum OrdererLevel {
    #[default]
    None,
    V1_1,
    V1_4_2,
    V2_0,
}

impl OrdererCapabilities {
    /// Reads the `Capabilities` value of the orderer group. A missing value is treated as empty.
    pub fn new(value: &Capabilities) -> Self {
        let (level, unsupported) = highest(value, |name| {
            Some(match name {
                "V1_1" => OrdererLevel::V1_1,
                "V1_4_2" => OrdererLevel::V1_4_2,
                "V2_0" => OrdererLevel::V2_0,
                _ => return None,
            })
        });
        Self { level, unsupported }
    }

    /// The unsupported capability names. `V3_0` is unsupported here, because it is only a channel capability.
    pub fn unsupported(&self) -> &[String] {
        &self.unsupported
    }

    /// Returns true if Broadcast rejects messages signed with an expired certificate.
    pub fn expiration_check(&self) -> bool {
        self.level >= OrdererLevel::V1_1
    }

    /// Returns true if a new channel's template has version 0 throughout.
    pub(crate) fn predictable_template(&self) -> bool {
        self.level >= OrdererLevel::V1_1
    }

    /// Returns true if a new channel's template may name the creation policy `Admins`.
    pub(crate) fn creation_policy_as_admins(&self) -> bool {
        self.level >= OrdererLevel::V2_0
    }

    /// Returns true if maintenance mode, and therefore consensus type migration, is available.
    pub fn maintenance_mode(&self) -> bool {
        self.level >= OrdererLevel::V1_4_2
    }
}

/// Features that the application group's capabilities enable on an orderer. Unknown names only concern peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApplicationCapabilities {
    acls: bool,
}

impl ApplicationCapabilities {
    /// Reads the `Capabilities` value of the application group. A missing value is treated as empty.
    pub fn new(value: &Capabilities) -> Self {
        const WITH_ACLS: [&str; 5] = ["V1_2", "V1_3", "V1_4_2", "V2_0", "V2_5"];
        let acls = WITH_ACLS
            .iter()
            .any(|name| value.capabilities.contains_key(*name));
        Self { acls }
    }

    /// Returns true if the group may contain the `ACLs` value.
    pub fn acls(&self) -> bool {
        self.acls
    }
}

/// Returns the highest level among the known names, and the unknown names.
fn highest<L: Default + Ord>(value: &Capabilities, known: impl Fn(&str) -> Option<L>) -> (L, Vec<String>) {
    let mut highest = L::default();
    let mut unsupported = Vec::new();
    for name in value.capabilities.keys() {
        match known(name) {
            Some(level) => highest = highest.max(level),
            None => unsupported.push(name.clone()),
        }
    }
    (highest, unsupported)
}

/// Serializes a set of capability names as Fabric does: in byte order, with the empty message of each map entry encoded
/// explicitly.
///
/// Config updates are computed by comparing value bytes, so an encoder that leaves the empty message out
/// would see changes where there are none (`docs/spec/tools.md` §3.3).
pub fn encode_capabilities<'a>(names: impl IntoIterator<Item = &'a str>) -> Bytes {
    let mut names: Vec<_> = names.into_iter().collect();
    names.sort_unstable();
    names.dedup();
    let mut out = Vec::new();
    for name in names {
        map_entry(&mut out, 1, name, &[]);
    }
    debug_assert!(Capabilities::decode(&out[..]).is_ok());
    Bytes::from(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(names: &[&str]) -> Capabilities {
        Capabilities::decode(encode_capabilities(names.iter().copied())).unwrap()
    }

    #[test]
    fn a_set_acts_as_the_union_of_its_members() {
        let both = ChannelCapabilities::new(&set(&["V1_3", "V3_0"]));
        assert_eq!(both.msp_level(), MspLevel::V3_0);
        assert!(both.v3() && both.org_endpoints() && both.consensus_type_change());
        let old = ChannelCapabilities::new(&set(&["V1_1", "V1_3"]));
        assert_eq!(old.msp_level(), MspLevel::V1_3);
        assert!(!old.v3() && !old.org_endpoints() && !old.consensus_type_change());
    }

    #[test]
    fn unknown_names_are_reported_and_enable_nothing() {
        let orderer = OrdererCapabilities::new(&set(&["V2_0", "V3_0", "V9_9"]));
        assert_eq!(orderer.unsupported(), ["V3_0", "V9_9"]);
        assert!(orderer.expiration_check() && orderer.maintenance_mode());
        let channel = ChannelCapabilities::new(&set(&["V9_9"]));
        assert_eq!(channel.unsupported(), ["V9_9"]);
        assert!(!channel.org_endpoints());
        assert!(!ApplicationCapabilities::new(&set(&["V1_1", "V9_9"])).acls());
        assert!(ApplicationCapabilities::new(&set(&["V2_5"])).acls());
    }

    #[test]
    fn orderer_v1_1_enables_expiry_check_only() {
        let orderer = OrdererCapabilities::new(&set(&["V1_1"]));
        assert!(orderer.expiration_check() && !orderer.maintenance_mode());
    }

    #[test]
    fn empty_map_value_is_encoded_explicitly() {
        let expected = [&[0x0a, 0x08, 0x0a, 0x04][..], b"V3_0", &[0x12, 0x00]].concat();
        assert_eq!(encode_capabilities(["V3_0", "V3_0"])[..], expected);
    }
}
