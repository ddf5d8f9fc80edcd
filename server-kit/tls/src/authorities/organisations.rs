//! Finds the organisations whose TLS CAs verify a peer.
//!
//! An organisation can list another organisation's CA, but cannot issue certificates with it. So the organisations that
//! verify a certificate always include its owner, and the owner of a CA is absent unless that CA issued it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use identity::{MspManager, Usage};
use rustls::pki_types::{CertificateDer, UnixTime};
use sha2::{Digest as _, Sha256};

use super::Authorities;
use super::presented::{Names, Presented};

/// Maximum number of CAs with one subject that a node uses from one channel. A handshake may have to try them all, and
/// the administrators of one channel can add any number of organisations.
pub(super) const NAMESAKES_MAX: usize = 256;

/// The TLS CAs of named organisations. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct OrganisationCas(Vec<Arc<Listing>>);

/// Organisations that list the same CAs, which is usual for one organisation in many channels.
#[derive(Debug)]
struct Listing {
    names: Vec<String>,
    cas: Authorities,
}

impl OrganisationCas {
    /// Takes each organisation's name and its CAs in DER.
    pub fn new(organisations: impl IntoIterator<Item = (String, Vec<Bytes>)>) -> Self {
        let mut names: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, cas) in organisations {
            names.entry(cas).or_default().push(name);
        }
        let listings = names.into_iter().map(|(cas, names)| {
            let cas: Vec<_> = cas.iter().map(|der| CertificateDer::from(&der[..])).collect();
            let cas = Authorities::new(&cas);
            Arc::new(Listing { names, cas })
        });
        Self(listings.collect())
    }

    /// Names the organisations of one channel by their MSP IDs.
    pub fn from_msps(msps: &MspManager) -> Self {
        Self::new(listed(msps))
    }

    /// Names each organisation by channel and MSP ID, because an MSP ID may have different owners in two channels.
    pub fn from_channels<'a>(channels: impl IntoIterator<Item = (&'a str, &'a MspManager)>) -> Self {
        Self::new(channels.into_iter().flat_map(|(channel, msps)| {
            let (msp_ids, cas): (Vec<_>, Vec<_>) = listed(msps).unzip();
            let name = move |msp_id| format!("{channel}/{msp_id}");
            msp_ids.into_iter().map(name).zip(limit_namesakes(&cas))
        }))
    }

    /// Adds CAs from files, and counts each of them as an organisation.
    #[must_use]
    pub fn with_local(&self, cas: &[CertificateDer<'_>]) -> Self {
        let numbered = cas.iter().enumerate();
        let local =
            numbered.map(|(index, der)| (format!("local CA {index}"), vec![Bytes::copy_from_slice(der)]));
        let mut all = Self::new(local);
        all.0.extend(self.0.iter().cloned());
        all
    }

    /// Whether there are no organisations.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a verifier that accepts the certificates of every organisation.
    pub fn authorities(&self) -> Authorities {
        let all = self.0.iter().flat_map(|listing| listing.cas.trusted.iter());
        let all: Vec<_> = all.map(|der| CertificateDer::from(&der[..])).collect();
        Authorities::new(&all)
    }

    /// Returns the organisations whose CAs verify the chain of a client or server, which starts with its certificate.
    pub fn verifying(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> BTreeSet<&str> {
        let Some((certificate, intermediates)) = chain.split_first() else {
            return BTreeSet::new();
        };
        let peer = Presented::new(certificate, intermediates);
        let verifying = self.0.iter().filter(|listing| {
            listing.cas.accepts(&peer, Usage::ClientAuth, now)
                || listing.cas.accepts(&peer, Usage::ServerAuth, now)
        });
        verifying
            .flat_map(|listing| &listing.names)
            .map(String::as_str)
            .collect()
    }

    /// Returns a hash of the [verifying](Self::verifying) organisations, as the key for a quota. An organisation can
    /// neither obtain the key of another one, nor get more keys by listing more CAs in a channel.
    pub fn quota_key(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> [u8; 32] {
        let mut hash = Sha256::new();
        for name in self.verifying(chain, now) {
            hash.update(name.len().to_be_bytes());
            hash.update(name);
        }
        hash.finalize().into()
    }
}

/// Takes the CAs of each organisation in a channel, and keeps up to [`NAMESAKES_MAX`] for each subject. The organisations
/// take turns, so that none displaces another's CAs.
pub(super) fn limit_namesakes(organisations: &[Vec<Bytes>]) -> Vec<Vec<Bytes>> {
    let mut by_subject: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (owner, cas) in organisations.iter().enumerate() {
        let mut turns = BTreeMap::new();
        for der in cas {
            let subject = Names::read(der).map(|names| names.subject);
            let turn = turns.entry(subject).or_insert(0_usize);
            by_subject.entry(subject).or_default().push((*turn, owner, der));
            *turn += 1;
        }
    }
    let mut kept = vec![Vec::new(); organisations.len()];
    for mut namesakes in by_subject.into_values() {
        namesakes.sort_unstable();
        for (_, owner, der) in namesakes.into_iter().take(NAMESAKES_MAX) {
            kept[owner].push(der.clone());
        }
    }
    kept
}

fn listed(msps: &MspManager) -> impl Iterator<Item = (String, Vec<Bytes>)> {
    msps.msps()
        .map(|msp| (msp.name().to_owned(), msp.tls_authorities().cloned().collect()))
}
