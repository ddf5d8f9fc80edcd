//! The note of `ordain doctor` for orderer organisations whose `Writers` policy admits more than nodes and administrators.

use client::diagnostics::{Code, Finding, Severity};
use configtx::{Bundle, keys, tree};
use identity::MspLevel;
use protos::decode::decode;
use protos::wire::common::msp_principal::Classification;
use protos::wire::common::msp_role::MspRoleType as Role;
use protos::wire::common::{ConfigGroup, MspRole, SignaturePolicyEnvelope};
use protos::wire::msp::{FabricMspConfig, MspConfig};

/// `options` are the flags that specify the connection file.
pub(super) fn findings(config: &Bundle, options: &str) -> Vec<Finding> {
    let organisations = config.orderer().organizations.values();
    organisations
        .filter_map(|org| finding(config, &org.name, &org.msp_id, options))
        .collect()
}

fn finding(config: &Bundle, name: &str, msp_id: &str, options: &str) -> Option<Finding> {
    // Other characters fit neither into a rule nor, safely, into a command.
    [name, msp_id].into_iter().try_for_each(tree::check_key).ok()?;
    let orderer = config
        .config()
        .channel_group
        .as_ref()?
        .groups
        .get(keys::ORDERER)?;
    let group = orderer.groups.get(name)?;
    if config.msps().msp(msp_id)?.level() < MspLevel::V1_4_3 || !has_orderer_ou(group)? {
        return None;
    }
    let roles = writer_roles(group)?;
    let admits = |role: Role| roles.contains(&role) || roles.contains(&Role::Member);
    let users_sign = admits(Role::Client) && !config.orderer().has_signature_quorum();
    let effect = match (admits(Role::Peer), users_sign) {
        (true, true) => "its peers can write, and its users' keys can sign blocks",
        (true, false) => "its peers can write",
        (false, true) => "its users' keys can sign blocks",
        (false, false) => return None,
    };
    let channel = config.channel_id();
    let what = format!("{msp_id} has a wider Writers policy than its nodes need: {effect}");
    let next = format!(
        "as its administrator, run ordain config set-policy /Channel/Orderer/{name}/Writers \
         \"OR('{msp_id}.orderer', '{msp_id}.admin')\" --channel {channel}{options}"
    );
    let note = Finding::new(
        Severity::Ok,
        Code::WideWriters,
        format!("channel {channel}"),
        what,
    );
    Some(note.with_next(next))
}

fn has_orderer_ou(group: &ConfigGroup) -> Option<bool> {
    let msp = decode::<MspConfig>(group.values.get(keys::MSP)?.value.clone()).ok()?;
    let units = decode::<FabricMspConfig>(msp.config).ok()?.fabric_node_ous?;
    Some(units.enable && units.orderer_ou_identifier.is_some())
}

fn writer_roles(group: &ConfigGroup) -> Option<Vec<Role>> {
    let policy = group.policies.get(keys::WRITERS)?.policy.as_ref()?;
    let principals = decode::<SignaturePolicyEnvelope>(policy.value.clone())
        .ok()?
        .identities;
    let roles = principals
        .into_iter()
        .filter(|one| one.principal_classification == Classification::Role as i32)
        .filter_map(|one| Role::try_from(decode::<MspRole>(one.principal).ok()?.role).ok());
    Some(roles.collect())
}
