//! Capabilities and maintenance mode.

use std::collections::BTreeSet;

use configtx::capability::{ChannelCapabilities, OrdererCapabilities, encode_capabilities};
use configtx::keys;
use protos::wire::common::{Capabilities, Capability, Config};
use protos::wire::orderer::ConsensusType;
use protos::wire::orderer::consensus_type::State;

use super::EditError;
use super::group::Group;

/// The group whose capabilities are set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CapabilityGroup {
    /// Capabilities required of all nodes and peers of the channel.
    Channel,
    /// Capabilities required of the channel's orderers.
    Orderer,
    /// Capabilities required of the channel's peers.
    Application,
}

/// Replaces the capabilities of a group.
///
/// Channel and orderer capabilities must be known to this version. Application capabilities concern only peers.
pub fn set_capabilities(
    mut config: Config,
    group: CapabilityGroup,
    names: &BTreeSet<String>,
) -> Result<Config, EditError> {
    let mut changed = match group {
        CapabilityGroup::Channel => Group::root(&mut config)?,
        CapabilityGroup::Orderer => Group::orderer(&mut config)?,
        CapabilityGroup::Application => Group::application(&mut config)?,
    };
    if let Some(name) = unknown(group, names) {
        let path = changed.path_of(keys::CAPABILITIES);
        return Err(EditError::Capability { path, name });
    }
    let old: Capabilities = changed.value_or_default(keys::CAPABILITIES)?;
    if !old.capabilities.keys().eq(names) {
        let bytes = encode_capabilities(names.iter().map(String::as_str));
        changed.set_bytes(keys::CAPABILITIES, bytes);
    }
    Ok(config)
}

/// Removes the channel-wide orderer addresses, which capability `V3_0` forbids. Clients then use the endpoints of the orderer
/// organisations.
pub fn remove_global_addresses(mut config: Config) -> Result<Config, EditError> {
    let root = Group::root(&mut config)?;
    root.content.values.remove(keys::ORDERER_ADDRESSES);
    Ok(config)
}

fn unknown(group: CapabilityGroup, names: &BTreeSet<String>) -> Option<String> {
    let capabilities = names.iter().map(|name| (name.clone(), Capability::default()));
    let value = Capabilities {
        capabilities: capabilities.collect(),
    };
    match group {
        CapabilityGroup::Channel => ChannelCapabilities::new(&value).unsupported().first().cloned(),
        CapabilityGroup::Orderer => OrdererCapabilities::new(&value).unsupported().first().cloned(),
        CapabilityGroup::Application => None,
    }
}

/// Switches maintenance mode, in which nodes accept only config updates from orderer organisations
/// (`docs/spec/rules.md` §8.4).
pub fn set_maintenance(mut config: Config, on: bool) -> Result<Config, EditError> {
    let mut orderer = Group::orderer(&mut config)?;
    let mut consensus: ConsensusType = orderer.value(keys::CONSENSUS_TYPE)?;
    consensus.state = if on { State::Maintenance } else { State::Normal } as i32;
    orderer.set(keys::CONSENSUS_TYPE, &consensus);
    Ok(config)
}
