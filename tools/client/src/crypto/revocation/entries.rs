//! Compares revocation lists by their entries. A CA reissues its whole list, whereas a node applies all lists of an MSP.

use std::collections::BTreeSet;

use bytes::Bytes;
use identity::{ListFault, Msp};
use protos::wire::msp::FabricMspConfig;
use x509_parser::oid_registry::OID_X509_EXT_DELTA_CRL_INDICATOR;
use x509_parser::prelude::{CertificateRevocationList, FromDer as _, ReasonCode};

use super::authority_key_id;
use crate::msp_folder::without_admins;

/// The number of serial numbers that a message quotes.
const QUOTED_MAX: usize = 3;

pub(crate) type Serials = BTreeSet<Vec<u8>>;

/// The content of one list.
pub(crate) struct Entries {
    pub(crate) issuer: String,
    key_id: Option<Vec<u8>>,
    pub(crate) serials: Serials,
    /// The entries with the reason `certificateHold`.
    pub(crate) held: Serials,
    /// The entries with the reason `removeFromCRL`.
    released: Serials,
    is_delta: bool,
}

impl Entries {
    /// Parses DER, or the first PEM block.
    pub(crate) fn read(list: &[u8]) -> Option<Self> {
        let block = pem::parse(list).ok();
        let der = block.as_ref().map_or(list, pem::Pem::contents);
        let (_, list) = CertificateRevocationList::from_der(der).ok()?;
        let serials = |reason: Option<ReasonCode>| {
            list.iter_revoked_certificates()
                .filter(|entry| reason.is_none() || entry.reason_code().map(|(_, code)| code) == reason)
                .map(|entry| entry.raw_serial().to_vec())
                .collect()
        };
        let delta = list
            .tbs_cert_list
            .find_extension(&OID_X509_EXT_DELTA_CRL_INDICATOR);
        Some(Self {
            issuer: list.issuer().to_string(),
            key_id: authority_key_id(list.extensions()).map(<[u8]>::to_vec),
            serials: serials(None),
            held: serials(Some(ReasonCode::CertificateHold)),
            released: serials(Some(ReasonCode::RemoveFromCRL)),
            is_delta: delta.is_some(),
        })
    }

    pub(crate) fn read_all(lists: &[Bytes]) -> Vec<Self> {
        lists.iter().filter_map(|list| Self::read(list)).collect()
    }

    fn has_same_ca(&self, other: &Self) -> bool {
        self.issuer == other.issuer && self.key_id == other.key_id
    }

    /// Returns the `serials` that no list of this CA among `others` contains.
    pub(crate) fn missing_in<'a>(
        &self,
        serials: &Serials,
        others: impl IntoIterator<Item = &'a Self>,
    ) -> Serials {
        let own: Vec<_> = others.into_iter().filter(|one| one.has_same_ca(self)).collect();
        let is_missing = |serial: &&Vec<u8>| own.iter().all(|one| !one.serials.contains(*serial));
        serials.iter().filter(is_missing).cloned().collect()
    }

    /// Describes why the list would have the opposite of its intended effect.
    pub(crate) fn inversion(&self) -> Option<String> {
        (!self.released.is_empty()).then(|| {
            format!(
                "the list of {} releases {} with the reason removeFromCRL, but nodes revoke every listed \
                 certificate, and release none. Use the CA's complete list",
                self.issuer,
                quote(&self.released)
            )
        })
    }
}

/// Formats the first few serial numbers.
pub(crate) fn quote(serials: &Serials) -> String {
    let first: Vec<_> = serials.iter().take(QUOTED_MAX).map(hex::encode).collect();
    match serials.len() - first.len() {
        0 => format!("serial {}", first.join(", ")),
        more => format!("serial {} and {more} more", first.join(", ")),
    }
}

/// Adds `lists` to an MSP, and drops each list whose entries the remaining lists contain. Changes nothing unless a list
/// adds an entry.
pub fn merge(settings: &mut FabricMspConfig, lists: Vec<Bytes>) {
    let existing = settings.revocation_list.len();
    let mut all = settings.revocation_list.clone();
    for list in lists {
        if !all.contains(&list) {
            all.push(list);
        }
    }
    if all.len() == existing {
        return;
    }
    let is_needed = needed(settings, &all, existing).unwrap_or_else(|| vec![true; all.len()]);
    if is_needed[existing..].contains(&true) {
        settings.revocation_list = select(&all, &is_needed);
    }
}

fn select(lists: &[Bytes], is_selected: &[bool]) -> Vec<Bytes> {
    let selected = lists.iter().zip(is_selected).filter(|(_, is)| **is);
    selected.map(|(list, _)| list.clone()).collect()
}

/// Decides which of `all` lists stay; the MSP has the first `existing` ones. Returns `None` if the nodes' code does not
/// confirm the result.
fn needed(settings: &FabricMspConfig, all: &[Bytes], existing: usize) -> Option<Vec<bool>> {
    let with_lists = |lists: &[Bytes]| {
        without_admins(&FabricMspConfig {
            revocation_list: lists.to_vec(),
            ..settings.clone()
        })
    };
    let complete = with_lists(all)?;
    let parsed = all.iter().enumerate();
    let mut lists: Vec<_> = parsed
        .filter_map(|(index, list)| Some((index, Entries::read(list)?, is_applied(&complete, list))))
        .collect();
    // Of two equal lists, the existing one stays.
    lists.sort_by_key(|(index, list, _)| (list.serials.len(), std::cmp::Reverse(*index)));
    let mut is_needed = vec![true; all.len()];
    for (index, list, applies) in &lists {
        let others: Vec<_> = lists
            .iter()
            .filter(|(at, other, also)| {
                at != index && is_needed[*at] && also == applies && other.has_same_ca(list)
            })
            .map(|(_, other, _)| other)
            .collect();
        // The list of a replaced CA cannot be verified, so it stays, and only keeps its predecessors from returning.
        let is_droppable = (*applies || *index >= existing) && !others.is_empty();
        is_needed[*index] = !is_droppable || !list.missing_in(&list.serials, others).is_empty();
    }
    let remaining = with_lists(&select(all, &is_needed))?;
    (!remaining.lacks_revocations_of(&complete)).then_some(is_needed)
}

fn is_applied(msp: &Msp, list: &[u8]) -> bool {
    matches!(
        msp.check_revocation_list(list),
        Ok(()) | Err(ListFault::ParentCa | ListFault::NegativeSerial)
    )
}

/// Describes the entries of `existing` that their CA has dropped from the `given` lists.
pub fn omissions(existing: &[Bytes], given: &[Bytes]) -> Vec<String> {
    let (existing, given) = (Entries::read_all(existing), Entries::read_all(given));
    let mut complete: Vec<&Entries> = Vec::new();
    for list in given.iter().filter(|list| !list.is_delta) {
        if complete.iter().all(|other| !other.has_same_ca(list)) {
            complete.push(list);
        }
    }
    let describe = |list: &Entries| {
        let earlier = existing.iter().filter(|old| old.has_same_ca(list));
        let dropped: Serials = earlier
            .flat_map(|old| old.missing_in(&old.serials, &given))
            .collect();
        (!dropped.is_empty()).then(|| {
            format!(
                "the list of {} omits {}, which stay revoked: the earlier list is kept, because policies ignore \
                 expiry. A user who is released from a hold needs a new certificate",
                list.issuer,
                quote(&dropped)
            )
        })
    };
    complete.into_iter().filter_map(describe).collect()
}
