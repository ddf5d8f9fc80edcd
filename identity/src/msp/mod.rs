//! One organisation's MSP, which validates its identities.
//!
//! | module | contents |
//! |---|---|
//! | `error` | error types |
//! | `revocations` | the effect of the revocation lists, for commands |
//! | `setup` | builds a validated [`Msp`] from settings (`docs/spec/rules.md` §10.1) |
//! | `units` | organizational units that an identity must have |
//! | `validity` | validates identities, and finds their roles (`docs/spec/rules.md` §10.2) |

mod error;
mod revocations;
mod setup;
mod units;
mod validity;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

use aws_lc_rs::digest;
use bytes::Bytes;
use protos::wire::msp::{MspConfig, SerializedIdentity};

use super::certificate::Certificate;
use super::chain::{Chain, ChainError, Pool};
use super::key::HashFamily;
use super::revocation::RevocationList;
use super::{Dialect, Identity};
use units::{NodeOus, UnitIdentifiers};

pub use error::{AuthorityFault, BrokenRule, IdentityError, MspError};
pub use revocations::ListFault;
pub use setup::List;
pub(crate) use units::NodeRole;
pub(crate) use validity::IdentityStatus;

/// The most root and intermediate CAs, for identities and for TLS, that intake allows. A typical organisation has two to eight.
pub const CAS_MAX: usize = 128;

/// The rules that an MSP follows, as determined by the channel's capabilities (`docs/spec/rules.md` §10).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MspLevel {
    /// No channel capability.
    V1_0,
    /// Channel capability `V1_1`: node OUs for client and peer.
    V1_1,
    /// `V1_3`, `V1_4_2`: combined principals and anonymity.
    V1_3,
    /// `V1_4_3`, `V2_0`: node OUs for admin and orderer.
    V1_4_3,
    /// `V3_0`: identities may use Ed25519 keys.
    V3_0,
}

/// One organisation's MSP. Cheap to clone.
#[derive(Clone)]
pub struct Msp(Arc<Inner>);

struct Inner {
    name: String,
    level: MspLevel,
    hash_family: HashFamily,
    identity_hash: &'static digest::Algorithm,
    cas: Pool,
    /// DER-encoded CAs with subordinate CAs, which may not issue identities.
    not_issuing: BTreeSet<Bytes>,
    revocation_lists: Vec<RevocationList>,
    /// DER-encoded admin certificates.
    admins: Vec<Bytes>,
    unit_identifiers: UnitIdentifiers,
    /// `None` if node OUs are disabled.
    node_ous: Option<NodeOus>,
    tls_cas: Pool,
    tls_roots: Vec<Arc<Certificate>>,
    tls_intermediates: Vec<Arc<Certificate>>,
}

impl Msp {
    /// Sets up an MSP, checking the rules in `docs/spec/rules.md` §10.1 in order.
    pub fn new(config: &MspConfig, level: MspLevel) -> Result<Self, MspError> {
        setup::set_up(config, level).map(|inner| Self(Arc::new(inner)))
    }

    /// The MSP ID.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    pub fn level(&self) -> MspLevel {
        self.0.level
    }

    /// The hash function that this MSP's identities use for ECDSA signatures.
    pub fn hash_family(&self) -> HashFamily {
        self.0.hash_family
    }

    /// Whether this MSP derives roles from organizational units.
    pub fn has_node_ous(&self) -> bool {
        self.0.node_ous.is_some()
    }

    #[cfg(test)]
    pub(crate) fn listed_admin(&self, index: usize) -> Bytes {
        self.0.admins[index].clone()
    }

    pub fn tls_roots(&self) -> &[Arc<Certificate>] {
        &self.0.tls_roots
    }

    pub fn tls_intermediates(&self) -> &[Arc<Certificate>] {
        &self.0.tls_intermediates
    }

    /// The TLS CAs that handshakes use. Omits the CAs beyond the limits that bound the organisation's share of the
    /// cost of a handshake.
    pub fn handshake_cas(&self) -> impl Iterator<Item = &Arc<Certificate>> {
        super::tls::within_limits(self.tls_roots().iter().chain(self.tls_intermediates()))
    }

    /// The [TLS CAs](Self::handshake_cas) in DER, which issue the organisation's server and client certificates.
    pub fn tls_authorities(&self) -> impl Iterator<Item = &Bytes> {
        self.handshake_cas().map(|certificate| certificate.der())
    }

    /// Whether a CA or TLS CA of this MSP has signed the revocation list, which may be PEM or DER.
    pub fn has_signed_revocation_list(&self, list: &[u8]) -> bool {
        RevocationList::read(list)
            .is_some_and(|list| self.all_cas().any(|ca| list.is_signed_by(ca, Dialect::Fabric)))
    }

    /// The parsed entry of `revocation_list`, which remembers the results of verifying its signature.
    pub fn revocation_list(&self, index: usize) -> Option<&RevocationList> {
        self.0.revocation_lists.get(index)
    }

    /// The listed administrators' certificates, in DER.
    pub fn admins(&self) -> &[Bytes] {
        &self.0.admins
    }

    /// The root and intermediate CAs, for identities and for TLS.
    pub fn all_cas(&self) -> impl Iterator<Item = &Arc<Certificate>> {
        self.0.cas.all().chain(self.0.tls_cas.all())
    }

    /// Verifies each revocation list now, so that validating a request's creator need not. Skips the CAs beyond an
    /// organisation's share, which would multiply the work.
    pub fn verify_revocation_lists(&self) {
        let mut issuers = BTreeMap::<_, Vec<_>>::new();
        for ca in self.0.cas.all().take(CAS_MAX) {
            issuers.entry(ca.subject_key_id()).or_default().push(ca);
        }
        for list in &self.0.revocation_lists {
            for dialect in Dialect::ALL {
                for ca in issuers.get(&list.key_id(dialect)).into_iter().flatten() {
                    list.is_signed_by(ca, dialect);
                }
            }
        }
    }

    /// Repeats, in one dialect, the checks that a certificate in `list` passed in either dialect at setup.
    pub fn check_entry(
        &self,
        list: List,
        certificate: &Arc<Certificate>,
        dialect: Dialect,
    ) -> Result<(), MspError> {
        self.0.check_entry(list, certificate, dialect)
    }

    /// Reads an encoded `SerializedIdentity`, which must name this MSP. Does not validate it.
    pub fn deserialize(&self, serialized: &[u8]) -> Result<Identity, IdentityError> {
        let identity = decode(serialized)?;
        if identity.mspid != self.name() {
            return Err(IdentityError::OtherMsp {
                expected: self.name().to_owned(),
                found: identity.mspid,
            });
        }
        self.identity(&identity.id_bytes)
    }

    /// Creates an identity of this MSP from a PEM certificate. For an ECDSA-signed certificate this already builds the
    /// chain, which low-S normalization needs (`docs/spec/rules.md` §9).
    pub fn identity(&self, pem: &[u8]) -> Result<Identity, IdentityError> {
        let msp_id = || self.name().to_owned();
        let certificate = Certificate::from_pem(pem)
            .and_then(Certificate::with_known_key)
            .map_err(|source| IdentityError::Certificate {
                msp_id: msp_id(),
                source,
            })?;
        let certificate = Arc::new(certificate);
        let normalized = |dialect| {
            normalize(certificate.clone(), &self.0.cas, dialect).map_err(|source| IdentityError::Chain {
                msp_id: msp_id(),
                source,
            })
        };
        let (certificate, known_chain, in_fabric) = match normalized(Dialect::Fabric) {
            Ok((normal, chain)) => (normal, chain, self.check_go_parses(&certificate)),
            Err(error) => (normalized(Dialect::Legacy)?.0, None, Err(error)),
        };
        Ok(Identity {
            msp: self.clone(),
            certificate,
            known_chain,
            fabric_error: in_fabric.err().map(Box::new),
            status: OnceLock::new(),
        })
    }
}

impl fmt::Debug for Msp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Msp({}, {:?})", self.name(), self.level())
    }
}

pub fn decode(serialized: &[u8]) -> Result<SerializedIdentity, IdentityError> {
    protos::decode::decode(Bytes::copy_from_slice(serialized)).map_err(|_| IdentityError::Malformed)
}

/// Normalizes the signature of an ECDSA-signed certificate to low S, which requires finding its issuer. Also returns
/// the chain that was found, with the normalized leaf.
fn normalize(
    certificate: Arc<Certificate>,
    cas: &Pool,
    dialect: Dialect,
) -> Result<(Arc<Certificate>, Option<Chain>), ChainError> {
    if !certificate.signature_algorithm().is_ecdsa() {
        return Ok((certificate, None));
    }
    let own = certificate
        .is_self_signed_ca()
        .then(|| Pool::with_root(certificate.clone()));
    let mut chain = own.as_ref().unwrap_or(cas).unique_chain(&certificate, dialect)?;
    let issuer = chain.get(1).unwrap_or(&certificate);
    let Some(lowered) = certificate.with_low_s(issuer.public_key()).map(Arc::new) else {
        return Ok((certificate, own.is_none().then_some(chain)));
    };
    chain[0] = lowered.clone();
    Ok((lowered, own.is_none().then_some(chain)))
}

#[cfg(test)]
mod tests;
