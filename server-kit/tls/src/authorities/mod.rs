//! Certificate verification rules for clients and servers in a TLS handshake.
//!
//! The CAs belong to organisations that do not trust each other. A certificate is therefore verified against each CA
//! alone, so that adding a CA never causes a rejection. `Msp::tls_authorities` limits the CAs that one organisation adds.
//!
//! | module | contents |
//! |---|---|
//! | `presented` | the paths through a peer's intermediates |
//! | `anchor` | verification against one CA |
//! | `organisations` | the organisations whose CAs verify a peer |

mod anchor;
mod organisations;
mod presented;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Arc, OnceLock};

use identity::Usage;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

use super::names::check_name;
use super::signature::SignatureVerifier;
use anchor::Anchor;
pub use organisations::OrganisationCas;
use presented::{Names, Presented};

/// Maximum total size of the CA subjects that a server sends. Some clients reject handshake messages above 16 KiB.
const SUBJECT_BYTES_MAX: usize = 12 << 10;

/// A set of trusted certificates for verifying peers. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Authorities {
    pub(crate) trusted: Arc<[CertificateDer<'static>]>,
    /// Indexes into `trusted`, without duplicate certificates.
    by_subject: Arc<BTreeMap<Vec<u8>, Vec<usize>>>,
    /// One entry for each certificate in `trusted`, parsed on first use.
    anchors: Arc<[OnceLock<Anchor>]>,
    subjects: Arc<OnceLock<Vec<DistinguishedName>>>,
    signatures: SignatureVerifier,
    inspector: Option<Arc<dyn ServerInspector>>,
}

/// A hook that can override the verification of a server's certificate.
pub trait ServerInspector: Debug + Send + Sync {
    /// `verdict` is the verification result for `certificate` and the dialled name; the return value replaces it.
    fn inspect(&self, certificate: &CertificateDer<'_>, verdict: Result<(), Error>) -> Result<(), Error>;
}

impl Authorities {
    /// Trusts these certificates. Invalid certificates are [not used](check_authority) as CAs.
    pub fn new(trusted: &[CertificateDer<'_>]) -> Self {
        let mut seen = BTreeSet::new();
        let mut by_subject: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (index, der) in trusted.iter().enumerate() {
            if let Some(names) = Names::read(der)
                && seen.insert(&der[..])
            {
                by_subject.entry(names.subject.to_vec()).or_default().push(index);
            }
        }
        Self {
            trusted: trusted.iter().map(|der| der.clone().into_owned()).collect(),
            by_subject: Arc::new(by_subject),
            anchors: trusted.iter().map(|_| OnceLock::new()).collect(),
            subjects: Arc::default(),
            signatures: SignatureVerifier::default(),
            inspector: None,
        }
    }

    /// Returns a copy in which `inspector` has the final decision on server certificates.
    #[must_use]
    pub fn inspected_by(&self, inspector: Arc<dyn ServerInspector>) -> Self {
        Self {
            inspector: Some(inspector),
            ..self.clone()
        }
    }

    /// Verifies the certificate of a server that was dialled as `name`.
    pub fn check_server(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let peer = Presented::new(certificate, intermediates);
        self.check(&peer, Usage::ServerAuth, now)?;
        check_name(certificate, name)
    }

    /// Verifies the certificate of a client.
    pub fn check_client(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let peer = Presented::new(certificate, intermediates);
        self.check(&peer, Usage::ClientAuth, now)
    }

    /// Returns the CA subjects that a server sends to clients, which use them to select a certificate. Empty if they
    /// are too large: a client may withhold its certificate if its CA is missing from a list, but not without a list.
    pub fn subjects(&self) -> &[DistinguishedName] {
        self.subjects.get_or_init(|| {
            let mut store = RootCertStore::empty();
            store.add_parsable_certificates(self.trusted.iter().cloned());
            let subjects = store.subjects();
            let bytes: usize = subjects.iter().map(|subject| subject.as_ref().len()).sum();
            if bytes <= SUBJECT_BYTES_MAX {
                subjects
            } else {
                Vec::new()
            }
        })
    }

    fn check(&self, peer: &Presented<'_>, usage: Usage, now: UnixTime) -> Result<(), Error> {
        let mut rejections = Vec::new();
        for (anchor, intermediates) in self.candidates(peer) {
            match anchor.check(peer.certificate, intermediates, usage, now) {
                Ok(()) => return Ok(()),
                Err(rejection) => rejections.push(rejection),
            }
        }
        let result = match rejections
            .into_iter()
            .max_by_key(|rejection| rejection.relevance())
        {
            Some(rejection) => Err(rejection),
            // No CA matches, but the certificate's own faults take precedence.
            None => Anchor::new(None).check(peer.certificate, &[], usage, now),
        };
        result.map_err(|rejection| rejection.into_error())
    }

    fn accepts(&self, peer: &Presented<'_>, usage: Usage, now: UnixTime) -> bool {
        self.candidates(peer)
            .any(|(anchor, intermediates)| anchor.check(peer.certificate, intermediates, usage, now).is_ok())
    }

    /// Returns the trusted certificates that may verify `peer`, each with the intermediates that lead to it.
    fn candidates<'a>(
        &'a self,
        peer: &'a Presented<'a>,
    ) -> impl Iterator<Item = (&'a Anchor, &'a [CertificateDer<'a>])> {
        let named = move |subject: &[u8]| self.by_subject.get(subject).into_iter().flatten().copied();
        let namesakes = peer.subject.into_iter().flat_map(named);
        let itself = namesakes.filter(move |index| self.trusted[*index] == *peer.certificate);
        let issuers = peer.paths.iter().flat_map(move |path| {
            named(path.issuer).map(move |index| (index, path.intermediates.as_slice()))
        });
        let all = itself.map(|index| (index, &[][..])).chain(issuers);
        all.map(move |(index, intermediates)| {
            let anchor = self.anchors[index].get_or_init(|| Anchor::new(Some(&self.trusted[index])));
            (anchor, intermediates)
        })
    }
}

/// Checks whether a certificate is usable as a CA.
pub fn check_authority(certificate: &CertificateDer<'_>) -> Result<(), Error> {
    RootCertStore::empty().add(certificate.clone())
}

impl ServerCertVerifier for Authorities {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verdict = self.check_server(end_entity, intermediates, server_name, now);
        match &self.inspector {
            Some(inspector) => inspector.inspect(end_entity, verdict)?,
            None => verdict?,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls13(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signatures.schemes()
    }
}
