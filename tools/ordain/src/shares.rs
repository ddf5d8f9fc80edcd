//! Each organisation's share of the consenters, and their key types. An organisation chooses both itself.

use std::collections::{BTreeMap, BTreeSet};

use client::config_change::facts::plain;
use client::removal::tls_issuer;
use configtx::validator::consenters::{address, entries, quorum};
use configtx::{Bundle, bft};
use identity::{Certificate, KeyAlgorithm, Msp};
use protos::wire::common::Consenter;

/// Returns the MSP ids of the organisations that claim a consenter. A Raft entry names no organisation, and an
/// organisation can list any TLS CA as its own.
pub(crate) fn owners(config: &Bundle, entry: &Consenter) -> BTreeSet<String> {
    if config.orderer().is_bft() {
        return BTreeSet::from([entry.msp_id.clone()]);
    }
    let Ok(certificate) = Certificate::from_pem(&entry.server_tls_cert) else {
        return BTreeSet::new();
    };
    let orgs = config.orderer().organizations.values();
    orgs.filter_map(|org| config.msps().msp(&org.msp_id))
        .filter(|msp| tls_issuer(msp, &certificate).is_some())
        .map(|msp| msp.name().to_owned())
        .collect()
}

fn counts(config: &Bundle) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for owner in entries(config).iter().flat_map(|entry| owners(config, entry)) {
        *counts.entry(plain(&owner)).or_default() += 1;
    }
    counts
}

pub(crate) fn summary(config: &Bundle) -> String {
    let shares: Vec<_> = counts(config)
        .iter()
        .map(|(msp_id, count)| format!("{msp_id} {count}"))
        .collect();
    format!(
        "{} organisation(s), {} consenter(s) ({}), quorum {}",
        config.msps().msp_ids().count(),
        entries(config).len(),
        shares.join(", "),
        quorum(config)
    )
}

/// Returns the warnings about the consenters of a new channel.
pub(crate) fn warnings(config: &Bundle) -> Vec<String> {
    [share_warnings(config), key_warnings(None, config)].concat()
}

/// Describes the new BFT consenters whose enrolment certificates other orderers do not support.
pub(crate) fn key_warnings(before: Option<&Bundle>, after: &Bundle) -> Vec<String> {
    let known = before.map_or_default(entries);
    let mut new = entries(after);
    new.retain(|entry| known.iter().all(|old| old.identity != entry.identity));
    new.iter().filter_map(|entry| key_warning(after, entry)).collect()
}

fn key_warning(config: &Bundle, entry: &Consenter) -> Option<String> {
    let certificate = Certificate::from_pem(&entry.identity).ok()?;
    let is_p256 = |one: &Certificate| one.public_key().algorithm() == KeyAlgorithm::EcdsaP256;
    let mut cas = config.msps().msp(&entry.msp_id).map(Msp::all_cas)?;
    let issuer = cas.find(|ca| certificate.issuer() == ca.subject() && certificate.is_signed_by(ca))?;
    if is_p256(&certificate) && is_p256(issuer) {
        return None;
    }
    Some(format!(
        "consenter {} excludes Fabric's BFT orderers from this channel, because they need P-256 keys in its \
         enrolment certificate and in its CA",
        plain(&address(entry))
    ))
}

/// Describes the organisations whose failure the channel does not tolerate.
fn share_warnings(config: &Bundle) -> Vec<String> {
    let total = entries(config).len();
    let (tolerated, effect) = if config.orderer().is_bft() {
        (bft::faulty_max(total), "more than BFT tolerates as faulty")
    } else {
        (
            total.saturating_sub(quorum(config)),
            "so the channel stops without it",
        )
    };
    counts(config)
        .into_iter()
        .filter(|(_, count)| *count > tolerated)
        .map(|(msp_id, count)| format!("{msp_id} runs {count} of {total} nodes, {effect}"))
        .collect()
}

/// Returns the [`share_warnings`] that a change causes, and names the consenters that outlast an organisation which claims them.
pub(crate) fn new_warnings(before: &Bundle, after: &Bundle) -> Vec<String> {
    let known = share_warnings(before);
    let mut warnings = share_warnings(after);
    warnings.retain(|warning| !known.contains(warning));
    if before.msps().msp_ids().all(|id| after.msps().contains(id)) {
        return warnings;
    }
    for entry in entries(after) {
        let owners = owners(before, &entry);
        for removed in owners.iter().filter(|owner| !after.msps().contains(owner)) {
            warnings.push(format!(
                "consenter {} stays although {removed} leaves, because another member also lists its TLS CA; if \
                 {removed} runs that node, remove it with ordain config remove-consenter",
                address(&entry)
            ));
        }
    }
    warnings
}
