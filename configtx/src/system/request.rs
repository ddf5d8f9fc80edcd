//! Builds creation requests, as `configtxgen -outputCreateChannelTx` does.

use protos::ChannelId;
use protos::decode::decode;
use protos::wire::common::{ConfigGroup, ConfigPolicy, ConfigUpdate, ConfigValue, Consortium};

use super::CreationError;
use super::template::{config, consortium_value, members, select_consortium};
use crate::compute_update::compute_update;
use crate::genesis::reset_versions;
use crate::keys::{ADMINS, APPLICATION, CONSORTIUM};

/// Requests a channel with the values and policies of `application`. Only the names of its organisations are used.
pub fn for_application(
    channel: &ChannelId,
    consortium: &str,
    mut application: ConfigGroup,
) -> Result<ConfigUpdate, CreationError> {
    reset_versions(&mut application);
    let template = ConfigGroup {
        groups: application.groups.clone(),
        ..ConfigGroup::default()
    };
    let root = |application| ConfigGroup {
        groups: [(APPLICATION.to_owned(), application)].into(),
        ..ConfigGroup::default()
    };
    difference(channel, consortium, root(template), root(application))
}

/// Requests a channel with the root group `wanted`, including its differences from the system channel's root group.
pub fn for_config(
    channel: &ChannelId,
    consortium: &str,
    wanted: ConfigGroup,
    mut system: ConfigGroup,
) -> Result<ConfigUpdate, CreationError> {
    let application = wanted
        .groups
        .get(APPLICATION)
        .ok_or(CreationError::Missing("Application group"))?;
    let mut application = members(&select_consortium(&mut system, consortium)?, application)?;
    application
        .policies
        .insert(ADMINS.to_owned(), ConfigPolicy::default());
    system.groups.insert(APPLICATION.to_owned(), application);
    reset_versions(&mut system);
    difference(channel, consortium, system, wanted)
}

/// Returns the consortium that a creation request names, or `None` for an update of an existing channel.
pub fn consortium(update: &ConfigUpdate) -> Option<String> {
    let read = update.read_set.as_ref()?.values.get(CONSORTIUM)?;
    let written = update.write_set.as_ref()?.values.get(CONSORTIUM)?;
    let name = decode::<Consortium>(written.value.clone()).ok()?.name;
    (read.version == written.version && !name.is_empty()).then_some(name)
}

fn difference(
    channel: &ChannelId,
    consortium: &str,
    template: ConfigGroup,
    wanted: ConfigGroup,
) -> Result<ConfigUpdate, CreationError> {
    let mut update = compute_update(channel.as_str(), &config(template), &config(wanted))?;
    for (set, value) in [
        (&mut update.read_set, ConfigValue::default()),
        (&mut update.write_set, consortium_value(consortium)),
    ] {
        set.get_or_insert_default()
            .values
            .insert(CONSORTIUM.to_owned(), value);
    }
    Ok(update)
}
