//! The config updates that replace an organisation's CAs in one channel.

use std::sync::Arc;

use bytes::Bytes;
use client::config_edit::bft_consenter::{self, Enrolment};
use client::config_edit::consenter::{TlsChange, rotate_certificates};
use client::config_edit::msp::set_msp;
use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use identity::Certificate;
use protos::wire::common::Consenter;
use protos::wire::msp::{FabricMspConfig, FabricOuIdentifier};
use sdk::connection::Address;

use super::ca::{Ca, is_among};
use super::staging::Staging;
use crate::config::plan::sequence::Draft;
use crate::lookup::channels::{group_name, msp_settings};
use crate::{Failure, ca_chain};

fn change_msp(config: Arc<Bundle>, msp: &FabricMspConfig) -> Result<Draft, Failure> {
    let name = group_name(&config, &msp.name)?.to_owned();
    let mut draft = Draft::new(config);
    draft.step(|config| set_msp(config, &name, msp))?;
    Ok(draft)
}

/// Adds the new CAs, and then replaces the certificates of one consenter after another.
pub(super) fn add(staging: &Staging, config: Bundle) -> Result<Draft, Failure> {
    let signing = &staging.signing;
    let mut msp = msp_settings(&config, &staging.msp_id)?;
    add_cas(staging, &mut msp)?;
    for admin in msp.admins.clone() {
        // A new certificate would undo the revocation.
        if !ca_chain::is_revoked(&config, &msp.name, &Certificate::from_pem(&admin)?)
            && let Some(reissued) = signing.replacement(&admin)?
        {
            insert(&mut msp.admins, reissued);
        }
    }
    for unit in msp.organizational_unit_identifiers.clone() {
        insert(
            &mut msp.organizational_unit_identifiers,
            FabricOuIdentifier {
                certificate: signing.new[0].to_pem().into(),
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
    let mut draft = change_msp(config.into(), &msp)?;
    staging.require_accepted(draft.latest())?;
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

/// Pairs each replacement with the MSP's intermediate CAs and roots of the same kind.
fn ca_lists<'a>(
    staging: &'a Staging,
    msp: &'a mut FabricMspConfig,
) -> [(&'a Ca, [&'a mut Vec<Bytes>; 2]); 2] {
    [
        (
            &staging.signing,
            [&mut msp.intermediate_certs, &mut msp.root_certs],
        ),
        (
            &staging.tls,
            [&mut msp.tls_intermediate_certs, &mut msp.tls_root_certs],
        ),
    ]
}

fn add_cas(staging: &Staging, msp: &mut FabricMspConfig) -> Result<(), Failure> {
    for (ca, lists) in ca_lists(staging, msp) {
        let (intermediates, root) = ca.split_new();
        for (list, new) in std::iter::zip(lists, [intermediates, root]) {
            // Removing the role bindings could give the identities of a further CA new roles.
            if list
                .iter()
                .any(|pem| !is_among(&ca.old, pem) && !is_among(&ca.new, pem))
            {
                return Err(Failure::new(format!("{} has a CA that is not in new-ca", staging.msp_id))
                    .hint("finish any other replacement first, or change the CAs with ordain config set-org-msp"));
            }
            for one in new {
                if !list.iter().any(|pem| is_among(std::slice::from_ref(one), pem)) {
                    list.push(one.to_pem().into());
                }
            }
        }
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

/// Fails unless the whole plan is applied. A signer may have removed steps from the file.
pub(super) fn require_added(staging: &Staging, config: &Bundle) -> Result<(), Failure> {
    let current = msp_settings(config, &staging.msp_id)?;
    let mut complete = current.clone();
    add_cas(staging, &mut complete)?;
    let is_outdated = |entry: &Consenter| {
        staging.tls.is_outdated(&entry.client_tls_cert)
            || staging.tls.is_outdated(&entry.server_tls_cert)
            || staging.signing.is_outdated(&entry.identity)
    };
    if current == complete && !entries(config).iter().any(is_outdated) {
        return staging.require_accepted(config);
    }
    Err(Failure::new(format!(
        "channel {} lacks some of the new certificates; plan the remaining steps with ordain config replace-ca --output FILE",
        config.channel_id()
    )))
}

pub(super) fn remove(staging: &Staging, config: Arc<Bundle>) -> Result<Draft, Failure> {
    require_added(staging, &config)?;
    let signing = &staging.signing;
    let mut msp = msp_settings(&config, &staging.msp_id)?;
    for (ca, lists) in ca_lists(staging, &mut msp) {
        for list in lists {
            list.retain(|pem| !ca.is_retired(pem));
        }
    }
    msp.admins.retain(|pem| !signing.is_outdated(pem));
    msp.organizational_unit_identifiers
        .retain(|unit| !signing.is_retired(&unit.certificate));
    change_msp(config, &msp)
}
