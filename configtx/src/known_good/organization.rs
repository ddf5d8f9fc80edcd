//! Checks the entries of an organisation's MSP.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use identity::msp::List;
use identity::{Certificate, Dialect, HashFamily, KeyAlgorithm, Msp, MspLevel};
use protos::wire::msp::{FabricMspConfig, MspConfig};

use super::encoding::read;
use super::x509::check_self_signed;
use super::{Fault, Report, Rule, check_certificate, check_revocation_list};
use crate::Bundle;
use crate::keys::MSP;
use crate::tree::{Content, Key, Kind};

/// Checks the `MSP` value of the organisation that `report` is for.
pub(super) fn check(config: &Bundle, value: &Bytes, report: &mut Report<'_>) {
    let encoded = read::<MspConfig>(MSP, value, report).config;
    let Some(msp) = config.msps().org(report.owner) else {
        return super::idemix::check_msp(&encoded, config.capabilities().msp_level(), report);
    };
    let settings = read::<FabricMspConfig>(MSP, &encoded, report);
    for (list, entries) in [
        (List::Roots, &settings.root_certs),
        (List::Intermediates, &settings.intermediate_certs),
        (List::Admins, &settings.admins),
        (List::TlsRoots, &settings.tls_root_certs),
        (List::TlsIntermediates, &settings.tls_intermediate_certs),
    ] {
        for (index, pem) in entries.iter().enumerate() {
            check_entry(msp, list, &format!("{}[{index}]", list.name()), pem, report);
        }
    }
    for (index, list) in settings.revocation_list.iter().enumerate() {
        let result = check_revocation_list(list).and_then(|()| check_list_signature(msp, index));
        report.add(&format!("revocation_list[{index}]"), list, result);
    }
    check_certifiers(&settings, msp.level(), report);
    if let Some(identity) = &settings.signing_identity {
        let content = prost::Message::encode_to_vec(identity).into();
        report.add("signing_identity", &content, Err(Rule::SigningIdentity));
    }
    if msp.hash_family() == HashFamily::Unknown {
        report.add("crypto_config", &settings.name.into(), Err(Rule::HashFamily));
    }
}

fn check_entry(msp: &Msp, list: List, field: &str, pem: &Bytes, report: &mut Report<'_>) {
    let certificate = match Certificate::from_pem(pem) {
        Ok(certificate) => Arc::new(certificate),
        Err(error) => return report.add(field, pem, Err(error.into())),
    };
    if list == List::Roots {
        report.add(field, pem, check_self_signed(&certificate));
    }
    let error_in = |dialect| Some((dialect, msp.check_entry(list, &certificate, dialect).err()?));
    report.add_certificate(field, pem, Dialect::ALL.into_iter().find_map(error_in));
    let is_ed25519 = certificate.public_key().algorithm() == KeyAlgorithm::Ed25519;
    if is_ed25519 && !list.is_tls() && msp.level() < MspLevel::V3_0 {
        report.add(field, pem, Err(Rule::NeedsV3("an Ed25519 key")));
    }
}

/// A list must take effect on all nodes or on none.
fn check_list_signature(msp: &Msp, index: usize) -> Result<(), Rule> {
    let list = msp.revocation_list(index).ok_or(Rule::Der("structure"))?;
    let mut issuers = msp.all_cas().filter(|ca| list.names(ca, Dialect::Fabric));
    let dissent = issuers.find_map(|ca| {
        Dialect::dissent(|dialect| {
            list.is_signed_by(ca, dialect)
                .then_some(())
                .ok_or("cannot verify its signature")
        })
    });
    dissent.map(Rule::rejected).map_or(Ok(()), Err)
}

/// A certifier is one of the MSP's CAs, but its file may be encoded differently.
fn check_certifiers(settings: &FabricMspConfig, level: MspLevel, report: &mut Report<'_>) {
    let ous = settings.fabric_node_ous.clone().unwrap_or_default();
    let roles = [
        (&ous.client_ou_identifier, MspLevel::V1_1),
        (&ous.peer_ou_identifier, MspLevel::V1_1),
        (&ous.admin_ou_identifier, MspLevel::V1_4_3),
        (&ous.orderer_ou_identifier, MspLevel::V1_4_3),
    ];
    let in_use = roles
        .into_iter()
        .filter_map(|(unit, since)| unit.as_ref().filter(|_| level >= since));
    for unit in in_use.chain(&settings.organizational_unit_identifiers) {
        let pem = &unit.certificate;
        if !pem.is_empty() && !settings.root_certs.contains(pem) && !settings.intermediate_certs.contains(pem)
        {
            let field = format!("certificate for OU {:?}", unit.organizational_unit_identifier);
            report.add(&field, pem, check_certificate(pem));
        }
    }
}

/// Finds groups whose definition of an MSP ID differs from the first. Fabric also compares unknown fields.
pub(super) fn second_definitions(config: &Bundle) -> impl Iterator<Item = Fault> {
    let mut first = BTreeMap::new();
    config.msps().org_msp_ids().filter_map(move |(owner, msp_id)| {
        let key = Key {
            kind: Kind::Value,
            path: format!("{owner}/{MSP}"),
        };
        let Content::Value(value) = &config.tree().get(&key)?.content else {
            return None;
        };
        let (other, expected) = *first.entry(msp_id).or_insert((owner, value));
        (value != expected).then(|| Fault {
            owner: owner.to_owned(),
            field: MSP.to_owned(),
            content: [&expected[..], value].concat().into(),
            rule: Rule::SecondDefinition {
                other: other.to_owned(),
            },
        })
    })
}
