//! A channel configuration, parsed and validated once, and immutable afterwards.
//!
//! ```text
//! config block -> ConfigBlock -> Bundle::new -> structure (rules.md 8.1), MSPs, policies
//!                                    |
//!                                    `-> check_supported (8.2): does this build support it?
//! ```
//!
//! A node holds the current config as an `Arc<Bundle>`, and swaps the pointer when a config block is written.

mod error;
#[cfg(test)]
mod tests;

use std::sync::{Arc, OnceLock};

use identity::{Identity, IdentityError, MspManager};
use protos::wire::common::{Block, Config, ConfigGroup, Policy as PolicyMessage};
use protos::{ChannelId, ConfigSeq};

use crate::application_config::ApplicationConfig;
use crate::capability::ChannelCapabilities;
use crate::channel_config::ChannelConfig;
use crate::config_block::ConfigBlock;
use crate::keys;
use crate::orderer_config::OrdererConfig;
use crate::organization::{Msps, read_consortium_org};
use crate::policy::{Policy, PolicyTree};
use crate::roster::Roster;
use crate::structure::{GroupAt, StructureError};
use crate::tree::Tree;
use crate::unknown_field::{UnknownField, UnknownFields};

pub use error::{BundleError, UnsupportedCapabilities};

/// An immutable, checked configuration of one channel. Share it as an `Arc`.
#[derive(Debug)]
pub struct Bundle {
    channel_id: ChannelId,
    config: Config,
    channel: ChannelConfig,
    orderer: Arc<OrdererConfig>,
    application: Option<ApplicationConfig>,
    has_consortiums: bool,
    msps: Arc<MspManager>,
    policies: PolicyTree,
    tree: Tree,
    unknown_fields: Option<UnknownFields>,
    roster: OnceLock<Roster>,
}

impl Bundle {
    /// Parses and checks the config that `block` carries.
    pub fn from_block(block: &Block) -> Result<Self, BundleError> {
        Self::from_config_block(ConfigBlock::read(block)?, &MspManager::default())
    }

    /// Checks a config that was read from a block.
    pub(crate) fn from_config_block(read: ConfigBlock, previous: &MspManager) -> Result<Self, BundleError> {
        let bundle = Self::reusing(read.channel_id, read.config, previous)?;
        Ok(Self {
            unknown_fields: read.unknown_fields,
            ..bundle
        })
    }

    /// Parses and checks `config` against `docs/spec/rules.md` §8.1.
    ///
    /// Does not check whether its capabilities are supported: see [`check_supported`](Self::check_supported).
    pub fn new(channel_id: ChannelId, config: Config) -> Result<Self, BundleError> {
        Self::reusing(channel_id, config, &MspManager::default())
    }

    /// Like [`new`](Self::new), but takes the unchanged MSPs from `previous`.
    pub(crate) fn reusing(
        channel_id: ChannelId,
        config: Config,
        previous: &MspManager,
    ) -> Result<Self, BundleError> {
        let root = config.channel_group.as_ref().ok_or(BundleError::NoChannelGroup)?;
        check_capabilities_order(root)?;
        let mut msps = Msps::default();
        let groups = Groups::read(root, &mut msps).map_err(BundleError::Structure)?;
        let level = groups.channel.capabilities.msp_level();
        let msps = msps
            .into_manager(level, previous)
            .map_err(|source| BundleError::Structure(source.into()))?;
        let msps = Arc::new(msps);
        let policies = PolicyTree::new(root, &msps)?;
        let tree = Tree::flatten(root)?;
        Ok(Self {
            tree,
            unknown_fields: None,
            roster: OnceLock::new(),
            msps,
            policies,
            channel_id,
            channel: groups.channel,
            orderer: Arc::new(groups.orderer),
            application: groups.application,
            has_consortiums: groups.has_consortiums,
            config,
        })
    }

    pub fn channel_id(&self) -> &ChannelId {
        &self.channel_id
    }

    /// The config sequence number, starting at 0.
    pub fn sequence(&self) -> ConfigSeq {
        ConfigSeq(self.config.sequence)
    }

    /// The underlying config.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The config as a flat map.
    pub fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Returns an unknown field found in the config block, if any. [`config`](Self::config) omits unknown fields.
    pub fn unknown_field(&self) -> Option<&UnknownField> {
        self.unknown_fields.as_ref().map(UnknownFields::first)
    }

    /// Like [`unknown_field`](Self::unknown_field), but returns `None` if `next` deletes all groups with unknown fields.
    pub(crate) fn unknown_field_kept_in(&self, next: &Config) -> Option<&UnknownField> {
        let fields = self.unknown_fields.as_ref()?;
        (!fields.are_deleted(&self.config, next)).then(|| fields.first())
    }

    /// Returns an unknown field if not even the removal of organisations can make this config updatable.
    pub fn permanent_unknown_field(&self) -> Option<&UnknownField> {
        self.unknown_fields.as_ref()?;
        let mut without_organizations = self.config.clone();
        let root = without_organizations.channel_group.as_mut()?;
        for section in root.groups.values_mut() {
            section.groups.clear();
        }
        // A channel must keep one of its orderer organisations.
        let orderer = self.config.channel_group.as_ref()?.groups.get(keys::ORDERER)?;
        for (name, kept) in &orderer.groups {
            let mut minimal = without_organizations.clone();
            let section = minimal.channel_group.as_mut()?.groups.get_mut(keys::ORDERER)?;
            section.groups.insert(name.clone(), kept.clone());
            self.unknown_field_kept_in(&minimal)?;
        }
        self.unknown_field()
    }

    /// The consenters whose signatures and responses count.
    pub fn roster(&self) -> &Roster {
        self.roster.get_or_init(|| Roster::new(self))
    }

    pub fn channel(&self) -> &ChannelConfig {
        &self.channel
    }

    /// Settings of the ordering service.
    pub fn orderer(&self) -> &Arc<OrdererConfig> {
        &self.orderer
    }

    /// Application settings, or `None` if there is no application group.
    pub fn application(&self) -> Option<&ApplicationConfig> {
        self.application.as_ref()
    }

    /// Features enabled by the channel's capabilities.
    pub fn capabilities(&self) -> &ChannelCapabilities {
        &self.channel.capabilities
    }

    /// The MSPs of all organisations.
    pub fn msps(&self) -> &Arc<MspManager> {
        &self.msps
    }

    /// The channel's name with its MSPs, for code that handles the certificates of several channels.
    pub fn named_msps(&self) -> (&str, &MspManager) {
        (self.channel_id().as_str(), self.msps())
    }

    /// Reads the identity of a signer, without validating it.
    pub fn identify(&self, creator: &[u8]) -> Result<Arc<Identity>, IdentityError> {
        self.msps.identity(creator)
    }

    pub fn policies(&self) -> &PolicyTree {
        &self.policies
    }

    /// The policy at `path`, which is absolute or relative to the root group.
    pub fn policy(&self, path: &str) -> Option<&Arc<Policy>> {
        self.policies.get(path)
    }

    /// Returns true if this is the config of a system channel.
    pub fn has_consortiums(&self) -> bool {
        self.has_consortiums
    }

    /// Checks that every capability required of an orderer is supported (`docs/spec/rules.md` §8.2).
    pub fn check_supported(&self) -> Result<(), UnsupportedCapabilities> {
        for (group, names) in [
            (keys::ORDERER, self.orderer.capabilities.unsupported()),
            (crate::tree::ROOT, self.capabilities().unsupported()),
        ] {
            if !names.is_empty() {
                return Err(UnsupportedCapabilities {
                    group,
                    names: names.to_vec(),
                });
            }
        }
        Ok(())
    }
}

/// The channel and application groups may only have capabilities if the orderer group has them.
fn check_capabilities_order(root: &ConfigGroup) -> Result<(), BundleError> {
    let has = |group: &ConfigGroup| group.values.contains_key(keys::CAPABILITIES);
    let Some(orderer) = root.groups.get(keys::ORDERER) else {
        return Ok(());
    };
    if has(orderer) {
        return Ok(());
    }
    if has(root) {
        return Err(BundleError::CapabilitiesWithoutOrderer {
            group: crate::tree::ROOT,
        });
    }
    match root.groups.get(keys::APPLICATION) {
        Some(application) if has(application) => Err(BundleError::CapabilitiesWithoutOrderer {
            group: keys::APPLICATION,
        }),
        _ => Ok(()),
    }
}

/// The typed groups of a config.
struct Groups {
    channel: ChannelConfig,
    orderer: OrdererConfig,
    application: Option<ApplicationConfig>,
    has_consortiums: bool,
}

impl Groups {
    fn read(root: &ConfigGroup, msps: &mut Msps) -> Result<Self, StructureError> {
        let root = GroupAt::root(root);
        let channel = ChannelConfig::read(&root)?;
        root.check_groups(&[keys::ORDERER, keys::APPLICATION, keys::CONSORTIUMS])?;
        let orderer = root.child(keys::ORDERER).ok_or(StructureError::NoOrdererGroup)?;
        let orderer = OrdererConfig::read(&orderer, &channel.capabilities, msps)?;
        let application = root
            .child(keys::APPLICATION)
            .map(|group| ApplicationConfig::read(&group, msps))
            .transpose()?;
        let consortiums = root.child(keys::CONSORTIUMS);
        if let Some(group) = &consortiums {
            check_consortiums(group, msps)?;
        }
        Ok(Self {
            has_consortiums: consortiums.is_some(),
            channel,
            orderer,
            application,
        })
    }
}

/// Validates the consortiums group of a system channel.
fn check_consortiums(group: &GroupAt<'_>, msps: &mut Msps) -> Result<(), StructureError> {
    group.check_values(&[])?;
    for consortium in group.children() {
        consortium.check_values(&[keys::CHANNEL_CREATION_POLICY])?;
        consortium.value::<PolicyMessage>(keys::CHANNEL_CREATION_POLICY)?;
        for org in consortium.children() {
            read_consortium_org(&org, msps)?;
        }
    }
    Ok(())
}
