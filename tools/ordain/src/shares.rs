//! Each organisation's share of the consenters. An organisation chooses its own number of nodes.

use std::collections::{BTreeMap, BTreeSet};

use client::config_change::facts::plain;
use client::removal::tls_issuer;
use configtx::identity::Certificate;
use configtx::validator::consenters::{address, entries, quorum};
use configtx::{Bundle, bft};
use protos::wire::common::Consenter;

/// Returns the MSP ids of the organisations that claim a consenter. A Raft entry names no organisation, and an
/// organisation can list any TLS CA as its own.
fn owners(config: &Bundle, entry: &Consenter) -> BTreeSet<String> {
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

/// Describes the organisations whose failure the channel does not tolerate.
pub(crate) fn warnings(config: &Bundle) -> Vec<String> {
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

/// Returns the [`warnings`] that a change causes, and names the consenters that outlast an organisation which claims them.
pub(crate) fn new_warnings(before: &Bundle, after: &Bundle) -> Vec<String> {
    let known = warnings(before);
    let mut warnings = warnings(after);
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
