//! The config updates that replace an organisation's CAs in one channel.

use bytes::Bytes;
use client::config_edit::bft_consenter::{self, Enrolment};
use client::config_edit::consenter::{TlsChange, rotate_certificates};
use client::config_edit::msp::set_msp;
use client::connection::Address;
use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use prost::Message as _;
use protos::wire::common::Consenter;
use protos::wire::msp::{FabricMspConfig, FabricOuIdentifier, MspConfig};

use super::staging::{Ca, Staging};
use crate::Failure;
use crate::config::plan::sequence::Draft;
use crate::network::msp_value;

fn group_path<'a>(config: &'a Bundle, msp_id: &str) -> &'a str {
    let found = config.msps().orgs().find(|(_, msp)| msp.name() == msp_id);
    found.map_or("", |(path, _)| path)
}

pub(super) fn settings(config: &Bundle, msp_id: &str) -> Result<FabricMspConfig, Failure> {
    let Some(value) = msp_value(config, msp_id) else {
        return Err(Failure::new(format!(
            "{msp_id} has no X.509 MSP in channel {}",
            config.channel_id()
        )));
    };
    Ok(FabricMspConfig::decode(MspConfig::decode(value.clone())?.config)?)
}

fn change_msp(config: Bundle, msp: &FabricMspConfig) -> Result<Draft, Failure> {
    let name = group_path(&config, &msp.name)
        .rsplit('/')
        .next()
        .unwrap_or_default()
        .to_owned();
    let mut draft = Draft::new(config);
    draft.step(|config| set_msp(config, &name, msp))?;
    Ok(draft)
}

/// Adds the new CAs, and then replaces the certificates of one consenter after another.
pub(super) fn add(staging: &Staging, config: Bundle) -> Result<Draft, Failure> {
    let Staging { signing, tls, .. } = staging;
    let mut msp = settings(&config, &staging.msp_id)?;
    require_single_roots(staging, &msp)?;
    insert(&mut msp.root_certs, signing.new_pem());
    insert(&mut msp.tls_root_certs, tls.new_pem());
    for admin in msp.admins.clone() {
        if let Some(reissued) = signing.replacement(&admin)? {
            insert(&mut msp.admins, reissued);
        }
    }
    for unit in msp.organizational_unit_identifiers.clone() {
        insert(
            &mut msp.organizational_unit_identifiers,
            FabricOuIdentifier {
                certificate: signing.new_pem(),
                ..unit
            },
        );
    }
    // A role can be bound to one CA only. Without a binding, it applies to both.
    if let Some(roles) = &mut msp.fabric_node_ous {
        let roles = [
            &mut roles.client_ou_identifier,
            &mut roles.peer_ou_identifier,
            &mut roles.admin_ou_identifier,
            &mut roles.orderer_ou_identifier,
        ];
        for role in roles.into_iter().flatten() {
            role.certificate.clear();
        }
    }
    let mut draft = change_msp(config, &msp)?;
    for entry in entries(draft.latest()) {
        update_consenter(&mut draft, staging, entry)?;
    }
    Ok(draft)
}

fn insert<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

/// With further CAs, removing the role bindings could give their identities new roles.
fn require_single_roots(staging: &Staging, msp: &FabricMspConfig) -> Result<(), Failure> {
    let has_other =
        |ca: &Ca, roots: &[Bytes]| roots.iter().any(|pem| !ca.is_old(pem) && *pem != ca.new_pem());
    if has_other(&staging.signing, &msp.root_certs)
        || has_other(&staging.tls, &msp.tls_root_certs)
        || !msp.intermediate_certs.is_empty()
        || !msp.tls_intermediate_certs.is_empty()
    {
        return Err(Failure::new(format!(
            "{} has intermediate CAs, or root CAs that are not in new-ca",
            msp.name
        ))
        .hint("finish any other replacement first, or change the CAs with ordain config set-org-msp"));
    }
    Ok(())
}

fn update_consenter(draft: &mut Draft, staging: &Staging, entry: Consenter) -> Result<(), Failure> {
    let node: Address = address(&entry).parse()?;
    let tls = TlsChange {
        client: staging.tls.replacement(&entry.client_tls_cert)?,
        server: staging.tls.replacement(&entry.server_tls_cert)?,
    };
    match staging.signing.replacement(&entry.identity)? {
        Some(certificate) => {
            let enrolment = Enrolment {
                msp_id: entry.msp_id,
                certificate,
            };
            draft.step(|config| bft_consenter::replace(config, &node, &node, &tls, Some(&enrolment)))
        }
        None if tls == TlsChange::default() => Ok(()),
        None => draft.step(|config| rotate_certificates(config, &node, &tls)),
    }
}

pub(super) fn require_added(staging: &Staging, config: &Bundle) -> Result<(), Failure> {
    let msp = settings(config, &staging.msp_id)?;
    if msp.root_certs.contains(&staging.signing.new_pem())
        && msp.tls_root_certs.contains(&staging.tls.new_pem())
    {
        return Ok(());
    }
    Err(Failure::new(format!(
        "channel {} does not have the new CAs",
        config.channel_id()
    ))
    .hint("plan the remaining steps with ordain config replace-ca --output FILE"))
}

pub(super) fn remove(staging: &Staging, config: Bundle) -> Result<Draft, Failure> {
    require_added(staging, &config)?;
    let Staging { signing, tls, .. } = staging;
    let mut msp = settings(&config, &staging.msp_id)?;
    msp.root_certs.retain(|pem| !signing.is_old(pem));
    msp.tls_root_certs.retain(|pem| !tls.is_old(pem));
    msp.admins.retain(|pem| !signing.is_outdated(pem));
    msp.organizational_unit_identifiers
        .retain(|unit| !signing.is_old(&unit.certificate));
    change_msp(config, &msp)
}
