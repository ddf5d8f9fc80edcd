//! The rules for the consenter metadata of Raft configs (`docs/spec/rules.md` §8.3). The errors begin with texts that
//! tools compare (`docs/spec/dropin.md` §3).

use std::time::SystemTime;

use identity::{Certificate, ChainError, TlsAuthorities, TlsCertificateError};
use protos::address::host_port;
use protos::status::INVALID_CERTIFICATE;
use protos::wire::etcdraft::Consenter;

use super::metadata::MetadataError;
use crate::consensus_metadata::{BFT, ConsensusMetadataError, ETCDRAFT, RaftMetadata};
use crate::{Bundle, Severity};

/// Path prefix of the orderer organisations' groups.
const ORDERER_ORGS: &str = "/Channel/Orderer/";

/// Why consenter metadata is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RaftMetadataError {
    /// The metadata is empty. A channel without consenters cannot order.
    #[error("etcdraft metadata is empty: a channel requires at least one consenter")]
    Empty,
    /// Invalid options or consenters.
    #[error(transparent)]
    Settings(#[from] ConsensusMetadataError),
    /// An update leads to invalid metadata.
    #[error("invalid new config metadata: {0}")]
    New(Box<Self>),
    /// A consenter has an invalid certificate.
    #[error(
        "consenter {consenter} {INVALID_CERTIFICATE}: verifying tls {side} cert{}: {}{source}",
        numbered(serial.as_deref()),
        unknown_ca_prefix(source)
    )]
    Certificate {
        /// `host:port` of the consenter.
        consenter: String,
        /// `client` or `server`.
        side: &'static str,
        /// Decimal serial number; `None` if the certificate cannot be parsed.
        serial: Option<String>,
        source: TlsCertificateError,
    },
    /// Two consenters share a certificate.
    #[error("consenters {first} and {second} have the same TLS certificate")]
    SharedCertificate {
        /// `host:port` of the first consenter.
        first: String,
        /// `host:port` of the second consenter.
        second: String,
    },
    /// More than one member changes.
    #[error("update changes more than one consenter: {added} added, {removed} removed; change one at a time")]
    MoreThanOne { added: String, removed: String },
    /// In a migration to BFT, every orderer organisation must have endpoints.
    #[error(
        "illegal orderer config detected during consensus metadata validation: endpoints of org {org} are missing, \
         consensus type {BFT} needs them"
    )]
    NoEndpoints { org: String },
}

impl From<RaftMetadataError> for MetadataError {
    fn from(error: RaftMetadataError) -> Self {
        let reason = error.to_string();
        Self::Settings { reason }
    }
}

/// Validates the successor of a Raft config, or a Raft join block if `old` is `None`.
pub fn check(old: Option<&Bundle>, new: &Bundle, now: SystemTime) -> Result<(), RaftMetadataError> {
    let consensus = &new.orderer().consensus_type;
    match consensus.kind.as_str() {
        ETCDRAFT => check_metadata(old, new, now),
        BFT if !consensus.metadata.is_empty() => check_endpoints(new),
        // The new consensus type is validated later, as part of the maintenance checks.
        _ => Ok(()),
    }
}

fn check_metadata(old: Option<&Bundle>, new: &Bundle, now: SystemTime) -> Result<(), RaftMetadataError> {
    let with_context = |error| match old {
        Some(_) => RaftMetadataError::New(Box::new(error)),
        None => error,
    };
    let listed = read(new).map_err(with_context)?;
    let change = old.map_or(Ok((None, None)), |old| {
        added_and_removed(&consenters(old), &listed)
    });
    // If too many members change, the new members cannot be identified, so all certificates are checked as if they
    // belonged to existing members.
    let newcomer = change.as_ref().ok().and_then(|(added, _)| *added);
    check_certificates(old, new, &listed, newcomer, now).map_err(with_context)?;
    check_distinct(&listed).map_err(with_context)?;
    change.map(drop)
}

/// Returns the index in `new` of the added member, and the index in `old` of the removed member. A member is identified
/// by the bytes of its client TLS certificate.
pub fn added_and_removed(
    old: &[Consenter],
    new: &[Consenter],
) -> Result<(Option<usize>, Option<usize>), RaftMetadataError> {
    let only_in = |set: &[Consenter], other: &[Consenter]| -> Vec<usize> {
        let is_missing = |index: &usize| {
            other
                .iter()
                .all(|one| one.client_tls_cert != set[*index].client_tls_cert)
        };
        (0..set.len()).filter(is_missing).collect()
    };
    let (added, removed) = (only_in(new, old), only_in(old, new));
    if added.len() > 1 || removed.len() > 1 {
        return Err(RaftMetadataError::MoreThanOne {
            added: list(new, &added),
            removed: list(old, &removed),
        });
    }
    Ok((added.first().copied(), removed.first().copied()))
}

fn read(bundle: &Bundle) -> Result<Vec<Consenter>, RaftMetadataError> {
    let metadata = &bundle.orderer().consensus_type.metadata;
    if metadata.is_empty() {
        return Err(RaftMetadataError::Empty);
    }
    Ok(RaftMetadata::read(metadata, Severity::Intake)?.consenters)
}

/// Returns the consenters of a config. Empty if it was committed without metadata.
pub fn consenters(bundle: &Bundle) -> Vec<Consenter> {
    let metadata = &bundle.orderer().consensus_type.metadata;
    let read = RaftMetadata::read(metadata, Severity::Commit);
    read.map_or_default(|metadata| metadata.consenters)
}

fn tls_authorities(bundle: &Bundle) -> TlsAuthorities {
    let msps = bundle.msps().orgs();
    let orderer_orgs = msps.filter(|(path, _)| path.starts_with(ORDERER_ORGS));
    TlsAuthorities::new(orderer_orgs.map(|(_, msp)| msp))
}

/// Whether a consenter has this certificate in the current config, where it has no valid CA either. Its organisation
/// could otherwise block all updates, including its own removal, by dropping the CA or letting it expire.
fn was_untrusted(old: Option<&Bundle>, pem: &[u8], now: SystemTime) -> bool {
    old.is_some_and(|old| {
        let has_certificate = |one: &Consenter| one.client_tls_cert == pem || one.server_tls_cert == pem;
        consenters(old).iter().any(has_certificate) && tls_authorities(old).check(pem, now).is_err()
    })
}

fn check_certificates(
    old: Option<&Bundle>,
    new: &Bundle,
    consenters: &[Consenter],
    newcomer: Option<usize>,
    now: SystemTime,
) -> Result<(), RaftMetadataError> {
    let cas = tls_authorities(new);
    for (index, consenter) in consenters.iter().enumerate() {
        let is_new = newcomer == Some(index);
        for (side, pem) in [
            ("client", &consenter.client_tls_cert),
            ("server", &consenter.server_tls_cert),
        ] {
            match cas.check(pem, now) {
                Err(error) if is_new || !(error.is_validity() || was_untrusted(old, pem, now)) => {
                    return Err(RaftMetadataError::Certificate {
                        consenter: address(consenter),
                        side,
                        serial: Certificate::from_pem(pem).ok().map(|read| read.serial_decimal()),
                        source: error,
                    });
                }
                _ => {}
            }
        }
    }
    Ok(())
}

/// Formats the certificate's name as tools expect it (`docs/spec/dropin.md` §3).
fn numbered(serial: Option<&str>) -> String {
    serial.map_or(String::new(), |serial| format!(" with serial number {serial}"))
}

/// Returns the text that tools search for when a certificate does not chain to a trusted CA. The error details follow
/// this text.
fn unknown_ca_prefix(error: &TlsCertificateError) -> &'static str {
    match error {
        TlsCertificateError::Chain(ChainError::UnknownAuthority { .. }) => {
            "x509: certificate signed by unknown authority: "
        }
        _ => "",
    }
}

/// Whether two consenters have a TLS certificate in common, which is not allowed. One consenter may use the same
/// certificate as client and server.
pub fn have_same_certificate(one: &Consenter, other: &Consenter) -> bool {
    let own = [&one.client_tls_cert, &one.server_tls_cert];
    own.contains(&&other.client_tls_cert) || own.contains(&&other.server_tls_cert)
}

fn check_distinct(consenters: &[Consenter]) -> Result<(), RaftMetadataError> {
    for (index, second) in consenters.iter().enumerate() {
        let twin = consenters[..index]
            .iter()
            .find(|first| have_same_certificate(first, second));
        if let Some(first) = twin {
            return Err(RaftMetadataError::SharedCertificate {
                first: address(first),
                second: address(second),
            });
        }
    }
    Ok(())
}

fn check_endpoints(bundle: &Bundle) -> Result<(), RaftMetadataError> {
    let mut orgs = bundle.orderer().organizations.values();
    match orgs.find(|org| org.endpoints.is_empty()) {
        None => Ok(()),
        Some(org) => Err(RaftMetadataError::NoEndpoints {
            org: org.name.clone(),
        }),
    }
}

fn address(consenter: &Consenter) -> String {
    host_port(&consenter.host, consenter.port)
}

fn list(consenters: &[Consenter], indexes: &[usize]) -> String {
    if indexes.is_empty() {
        return "none".to_owned();
    }
    let addresses: Vec<_> = indexes.iter().map(|index| address(&consenters[*index])).collect();
    addresses.join(", ")
}
