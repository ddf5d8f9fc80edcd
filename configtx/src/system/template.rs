//! The config that a creation request updates.

use prost::Message as _;
use protos::ChannelId;
use protos::decode::decode;
use protos::envelope::Opened;
use protos::wire::common::{Config, ConfigGroup, ConfigPolicy, ConfigUpdate, ConfigValue, Consortium};

use super::{CreationError, signed_update};
use crate::genesis::reset_versions;
use crate::keys::{ADMINS, APPLICATION, CHANNEL_CREATION_POLICY, CONSORTIUM, CONSORTIUMS};
use crate::{Bundle, limits};

/// Builds the config at sequence 0 for `request`, a `CONFIG_UPDATE` envelope. Verifies no signatures.
pub fn template(system: &Bundle, request: &Opened) -> Result<Bundle, CreationError> {
    let channel = ChannelId::parse(&request.channel_header.channel_id)?;
    let written = write_set(&channel, request)?;
    let wanted = written.groups.get(APPLICATION).filter(|group| group.version == 1);
    let wanted = wanted.ok_or(CreationError::Missing("Application group at version 1"))?;
    let name = written
        .values
        .get(CONSORTIUM)
        .ok_or(CreationError::Missing("Consortium value"))?;
    let name = decode::<Consortium>(name.value.clone())?.name;

    let mut root = system.config().channel_group.clone().unwrap_or_default();
    let consortium = select_consortium(&mut root, &name)?;
    let mut application = members(&consortium, wanted)?;
    let key = policy_name(system, wanted);
    let rule = consortium
        .values
        .get(CHANNEL_CREATION_POLICY)
        .cloned()
        .unwrap_or_default();
    let policy = ConfigPolicy {
        version: 0,
        policy: Some(decode(rule.value)?),
        mod_policy: key.to_owned(),
    };
    application.policies.insert(key.to_owned(), policy);
    key.clone_into(&mut application.mod_policy);
    root.groups.insert(APPLICATION.to_owned(), application);
    if system.orderer().capabilities.predictable_template() {
        reset_versions(&mut root);
    } else {
        (root.version, root.mod_policy) = (0, String::new());
    }
    Bundle::reusing(channel, config(root), system.msps())
        .map_err(|error| CreationError::Template(Box::new(error)))
}

fn write_set(channel: &ChannelId, request: &Opened) -> Result<ConfigGroup, CreationError> {
    limits::check_update_envelope(&request.data)?;
    let update: ConfigUpdate = decode(signed_update(&request.data))?;
    if update.channel_id != channel.as_str() {
        return Err(CreationError::OtherChannel {
            update: update.channel_id,
            header: channel.clone(),
        });
    }
    Ok(update.write_set.unwrap_or_default())
}

/// Replaces the consortiums in `root` with the name of one consortium, and returns that consortium's group.
pub(super) fn select_consortium(root: &mut ConfigGroup, name: &str) -> Result<ConfigGroup, CreationError> {
    let value = ConfigValue {
        mod_policy: ADMINS.to_owned(),
        ..consortium_value(name)
    };
    root.values.insert(CONSORTIUM.to_owned(), value);
    let mut all = root.groups.remove(CONSORTIUMS).unwrap_or_default();
    all.groups
        .remove(name)
        .ok_or_else(|| CreationError::UnknownConsortium(name.to_owned()))
}

/// Returns a group with the consortium's definitions of the `wanted` organisations. If the consortium is empty, the
/// request defines its own organisations.
pub(super) fn members(consortium: &ConfigGroup, wanted: &ConfigGroup) -> Result<ConfigGroup, CreationError> {
    let mut members = ConfigGroup::default();
    if consortium.groups.is_empty() {
        return Ok(members);
    }
    if wanted.groups.is_empty() {
        return Err(CreationError::Missing("application group members"));
    }
    for name in wanted.groups.keys() {
        let org = consortium
            .groups
            .get(name)
            .ok_or_else(|| CreationError::NotInConsortium(name.clone()))?;
        members.groups.insert(name.clone(), org.clone());
    }
    Ok(members)
}

/// A request that adds `Admins` as a new policy needs a template without that name.
fn policy_name(system: &Bundle, wanted: &ConfigGroup) -> &'static str {
    let adds_admins = wanted
        .policies
        .get(ADMINS)
        .is_some_and(|policy| policy.version == 0);
    if system.orderer().capabilities.creation_policy_as_admins()
        && !wanted.policies.is_empty()
        && !adds_admins
    {
        ADMINS
    } else {
        CHANNEL_CREATION_POLICY
    }
}

pub(super) fn consortium_value(name: &str) -> ConfigValue {
    let value = Consortium {
        name: name.to_owned(),
    }
    .encode_to_vec()
    .into();
    ConfigValue {
        value,
        ..ConfigValue::default()
    }
}

pub(super) fn config(root: ConfigGroup) -> Config {
    Config {
        sequence: 0,
        channel_group: Some(root),
    }
}
