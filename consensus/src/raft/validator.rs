//! `RaftValidator`: checks the consenter metadata of raft configs (`docs/spec/rules.md` §8.3). Its errors begin with
//! texts that tools compare (`docs/spec/dropin.md` §3).

use std::collections::BTreeSet;

use configtx::consensus_metadata::{BFT, ConsensusMetadataError, ETCDRAFT, RaftMetadata};
use configtx::identity::{Certificate, ChainError, TlsAuthorities, TlsCertificateError};
use configtx::{Bundle, Severity};
use protos::status::INVALID_CERTIFICATE;
use protos::wire::etcdraft::Consenter;

use super::membership::{MemberChange, MembershipError, address};
use crate::consenter::{ConfigChange, MetadataError, MetadataValidator};

/// Path prefix of the orderer organisations' groups.
const ORDERER_ORGS: &str = "/Channel/Orderer/";

/// Checks configs of raft channels.
#[derive(Clone, Copy, Debug, Default)]
pub struct RaftValidator;

/// Why consenter metadata is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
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
    /// The membership change is not allowed.
    #[error(transparent)]
    Membership(#[from] MembershipError),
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

impl MetadataValidator for RaftValidator {
    fn validate(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        let new = &change.new.orderer().consensus_type;
        match new.kind.as_str() {
            ETCDRAFT => Ok(validate(change)?),
            BFT if !new.metadata.is_empty() => Ok(check_endpoints(change.new)?),
            // The new consensus type is validated later, as part of the maintenance checks.
            _ => Ok(()),
        }
    }
}

fn validate(change: &ConfigChange<'_>) -> Result<(), RaftMetadataError> {
    let with_context = |error| match change.old {
        Some(_) => RaftMetadataError::New(Box::new(error)),
        None => error,
    };
    let new = read(change.new).map_err(with_context)?;
    let members = change.old.map_or(Ok(MemberChange::None), |old| {
        MemberChange::between(&current_consenters(old), &change.members.ids, &new)
    });
    // If too many members change, the new members cannot be identified, so all certificates are checked as if they
    // belonged to existing members.
    let newcomer = members.as_ref().ok().and_then(|change| change.newcomer());
    check_certificates(change, &new, newcomer).map_err(with_context)?;
    check_distinct(&new).map_err(with_context)?;
    members?.check_quorum(new.len(), &change.members.active)?;
    Ok(())
}

fn read(bundle: &Bundle) -> Result<Vec<Consenter>, RaftMetadataError> {
    let metadata = &bundle.orderer().consensus_type.metadata;
    if metadata.is_empty() {
        return Err(RaftMetadataError::Empty);
    }
    Ok(RaftMetadata::read(metadata, Severity::Intake)?.consenters)
}

/// Returns the consenters of the current config. Empty if it was committed without metadata.
fn current_consenters(bundle: &Bundle) -> Vec<Consenter> {
    let metadata = &bundle.orderer().consensus_type.metadata;
    let read = RaftMetadata::read(metadata, Severity::Commit);
    read.map(|metadata| metadata.consenters).unwrap_or_default()
}

fn tls_authorities(bundle: &Bundle) -> TlsAuthorities {
    let msps = bundle.msps().orgs();
    let orderer_orgs = msps.filter(|(path, _)| path.starts_with(ORDERER_ORGS));
    TlsAuthorities::new(orderer_orgs.map(|(_, msp)| msp))
}

/// Whether a consenter has this certificate in the current config, where it has no valid CA either. Its organisation
/// could otherwise block all updates, including its own removal, by dropping the CA or letting it expire.
fn was_untrusted(change: &ConfigChange<'_>, pem: &[u8]) -> bool {
    change.old.is_some_and(|old| {
        let has_certificate = |one: &Consenter| one.client_tls_cert == pem || one.server_tls_cert == pem;
        current_consenters(old).iter().any(has_certificate)
            && tls_authorities(old).check(pem, change.now).is_err()
    })
}

fn check_certificates(
    change: &ConfigChange<'_>,
    consenters: &[Consenter],
    newcomer: Option<usize>,
) -> Result<(), RaftMetadataError> {
    let cas = tls_authorities(change.new);
    for (index, consenter) in consenters.iter().enumerate() {
        let is_new = newcomer == Some(index);
        for (side, pem) in [
            ("client", &consenter.client_tls_cert),
            ("server", &consenter.server_tls_cert),
        ] {
            match cas.check(pem, change.now) {
                Err(error) if is_new || !(error.is_validity() || was_untrusted(change, pem)) => {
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

/// A consenter may use the same certificate as its client and server certificate, but must not use another consenter's
/// certificate.
fn check_distinct(consenters: &[Consenter]) -> Result<(), RaftMetadataError> {
    let certificates =
        |one: &Consenter| BTreeSet::from([one.client_tls_cert.clone(), one.server_tls_cert.clone()]);
    for (index, second) in consenters.iter().enumerate() {
        let own = certificates(second);
        let twin = consenters[..index]
            .iter()
            .find(|first| !certificates(first).is_disjoint(&own));
        if let Some(first) = twin {
            return Err(RaftMetadataError::SharedCertificate {
                first: address(first),
                second: address(second),
            });
        }
    }
    Ok(())
}

#[allow(clippy::disallowed_fields, reason = "checks the lists, and uses no address")]
fn check_endpoints(bundle: &Bundle) -> Result<(), RaftMetadataError> {
    let mut orgs = bundle.orderer().organizations.values();
    match orgs.find(|org| org.endpoints.is_empty()) {
        None => Ok(()),
        Some(org) => Err(RaftMetadataError::NoEndpoints {
            org: org.name.clone(),
        }),
    }
}

#[cfg(test)]
mod tests;
