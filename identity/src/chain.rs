//! Builds and verifies certificate chains as Go's standard library does, because every node must reach the same result
//! as Fabric (`docs/spec/rules.md` §10.1, §10.2).
//!
//! ```text
//! leaf -> candidates with the issuer's name, roots first -> signed? -> valid at that time? -> next link
//!      -> all chains that reach a root -> filter by policies and extended key usage
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;

use super::certificate::Certificate;
use super::extensions::Usage;
use super::{Dialect, policy_rules};

/// Maximum number of signature checks per search. Further candidates are treated as non-issuers.
pub(super) const SIGNATURE_CHECKS_MAX: usize = 100;

/// Leaf first, root last.
pub(crate) type Chain = Vec<Arc<Certificate>>;

/// An error from building a certificate chain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// A critical extension of the certificate is not understood.
    #[error("certificate {subject} has an unsupported critical extension")]
    UnhandledCritical { subject: String },
    /// The certificate itself is not valid at the validation time.
    #[error("certificate {subject} has expired or is not yet valid")]
    OutsideValidity { subject: String },
    /// No chain reaches a root.
    #[error("certificate {subject} is signed by unknown authority {issuer}{}", hint(*.fault))]
    UnknownAuthority {
        subject: String,
        /// The issuer named in the certificate.
        issuer: String,
        /// The reason for rejecting the last candidate issuer, at any level of the chain.
        fault: Option<LinkFault>,
    },
    /// Chains exist, but none has the certificate policies that a CA requires.
    #[error("certificate {subject} or its chain does not have the certificate policies that its CAs require")]
    Policies { subject: String },
    /// Chains exist, but none allows the usage.
    #[error("certificate {subject} or its chain does not allow the required extended key usage")]
    Usage { subject: String },
    /// The certificate has more than one chain, so its issuer is ambiguous.
    #[error("certificate {subject} has {chains} chains, but exactly one is required")]
    Ambiguous { subject: String, chains: usize },
    /// A CA has name constraints, and the leaf has a host name as its common name instead of as an alternative name.
    #[error("certificate {subject} has a host name as its common name, but its CA has name constraints")]
    NameConstraintsWithoutNames { subject: String },
}

/// The reason that a certificate with a matching name is not the issuer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkFault {
    /// The candidate may not issue certificates, or its key did not produce the signature.
    #[error("did not sign the certificate or is not a CA")]
    NotSigned,
    /// A critical extension is not understood.
    #[error("has an unsupported critical extension")]
    UnhandledCritical,
    /// The candidate is not valid at the validation time.
    #[error("has expired or is not yet valid")]
    OutsideValidity,
    /// The candidate's name constraints exclude a name lower in the chain.
    #[error("has name constraints that the chain violates")]
    Name,
    /// The candidate's path length constraint is exceeded.
    #[error("has a path length limit that the chain exceeds")]
    PathLength,
    /// The search reached its limit.
    #[error("was not checked: too many candidates")]
    Search,
}

fn hint(fault: Option<LinkFault>) -> String {
    fault.map_or_default(|fault| format!(" (a candidate issuer with that name {fault})"))
}

/// A time rounded down and up to whole seconds, for comparison with certificate validity periods.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ValidationTime {
    started: i64,
    ended: i64,
}

impl ValidationTime {
    /// Creates a validation time from whole Unix seconds.
    pub(crate) fn seconds(unix: i64) -> Self {
        Self {
            started: unix,
            ended: unix,
        }
    }
}

impl From<SystemTime> for ValidationTime {
    fn from(time: SystemTime) -> Self {
        let whole = |distance: Duration| i64::try_from(distance.as_secs()).unwrap_or(i64::MAX);
        let part = |distance: Duration| i64::from(distance.subsec_nanos() > 0);
        match time.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(after) => Self {
                started: whole(after),
                ended: whole(after).saturating_add(part(after)),
            },
            Err(before) => {
                let before = before.duration();
                Self {
                    started: -whole(before) - part(before),
                    ended: -whole(before),
                }
            }
        }
    }
}

/// The certificates available for building chains, without duplicates.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pool {
    roots: Cas,
    intermediates: Cas,
}

/// Distinct certificates, in the order in which they were added.
#[derive(Clone, Debug, Default)]
struct Cas {
    all: Vec<Arc<Certificate>>,
    ders: BTreeSet<Bytes>,
    by_subject: BTreeMap<Vec<u8>, Vec<Arc<Certificate>>>,
}

impl Cas {
    fn add(&mut self, certificate: Arc<Certificate>) {
        if self.ders.insert(certificate.der().clone()) {
            let namesakes = self.by_subject.entry(certificate.raw_subject().to_vec());
            namesakes.or_default().push(certificate.clone());
            self.all.push(certificate);
        }
    }

    fn named(&self, subject: &[u8]) -> &[Arc<Certificate>] {
        self.by_subject.get(subject).map_or(&[], Vec::as_slice)
    }
}

impl Pool {
    pub(crate) fn new(roots: &[Arc<Certificate>], intermediates: &[Arc<Certificate>]) -> Self {
        let mut pool = Self::default();
        for root in roots {
            pool.add_root(root.clone());
        }
        for intermediate in intermediates {
            pool.add_intermediate(intermediate.clone());
        }
        pool
    }

    pub(crate) fn with_root(root: Arc<Certificate>) -> Self {
        Self::new(&[root], &[])
    }

    pub(crate) fn add_root(&mut self, certificate: Arc<Certificate>) {
        self.roots.add(certificate);
    }

    pub(crate) fn add_intermediate(&mut self, certificate: Arc<Certificate>) {
        self.intermediates.add(certificate);
    }

    pub(crate) fn roots(&self) -> &[Arc<Certificate>] {
        &self.roots.all
    }

    pub(crate) fn intermediates(&self) -> &[Arc<Certificate>] {
        &self.intermediates.all
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Certificate>> {
        self.roots().iter().chain(self.intermediates())
    }

    pub(crate) fn has_root(&self, certificate: &Certificate) -> bool {
        self.roots.ders.contains(certificate.der())
    }

    pub(crate) fn has_intermediate(&self, certificate: &Certificate) -> bool {
        self.intermediates.ders.contains(certificate.der())
    }

    /// Returns the CAs with this subject, roots first, each with whether it is a root.
    pub(super) fn named<'a>(
        &'a self,
        subject: &[u8],
    ) -> impl Iterator<Item = (&'a Arc<Certificate>, bool)> + use<'a> {
        let roots = self.roots.named(subject).iter().map(|ca| (ca, true));
        roots.chain(self.intermediates.named(subject).iter().map(|ca| (ca, false)))
    }

    /// Returns the only chain of `leaf`, verified one second after the start of its validity period. The leaf's own
    /// dates therefore do not matter, but its CAs must be valid at that time.
    pub(crate) fn unique_chain(
        &self,
        leaf: &Arc<Certificate>,
        dialect: Dialect,
    ) -> Result<Chain, ChainError> {
        let at = ValidationTime::seconds(leaf.validity().0.saturating_add(1));
        let mut chains = self.chains(leaf, at, &[Usage::ServerAuth], dialect)?;
        let subject = || leaf.subject().to_owned();
        let count = chains.len();
        let chain = chains.pop().filter(|_| count == 1);
        let chain = chain.ok_or_else(|| ChainError::Ambiguous {
            subject: subject(),
            chains: count,
        })?;
        if is_unconstrained_host(&chain) {
            return Err(ChainError::NameConstraintsWithoutNames { subject: subject() });
        }
        Ok(chain)
    }

    /// Returns all chains of `leaf` that are valid at `at` and allow at least one of `usages`. Never empty.
    pub(crate) fn chains(
        &self,
        leaf: &Arc<Certificate>,
        at: ValidationTime,
        usages: &[Usage],
        dialect: Dialect,
    ) -> Result<Vec<Chain>, ChainError> {
        let subject = || leaf.subject().to_owned();
        match self_fault(leaf, at) {
            Some(LinkFault::OutsideValidity) => {
                return Err(ChainError::OutsideValidity { subject: subject() });
            }
            Some(_) => return Err(ChainError::UnhandledCritical { subject: subject() }),
            None => {}
        }
        let mut chains = self.search(leaf, at, dialect)?;
        chains.retain(|chain| policy_rules::hold(chain, dialect));
        if chains.is_empty() {
            return Err(ChainError::Policies { subject: subject() });
        }
        chains.retain(|chain| usages.iter().any(|usage| allows(chain, *usage)));
        if chains.is_empty() {
            Err(ChainError::Usage { subject: subject() })
        } else {
            Ok(chains)
        }
    }

    fn search(
        &self,
        leaf: &Arc<Certificate>,
        at: ValidationTime,
        dialect: Dialect,
    ) -> Result<Vec<Chain>, ChainError> {
        if self.has_root(leaf) {
            return Ok(vec![vec![leaf.clone()]]);
        }
        let mut search = Search {
            pool: self,
            at,
            dialect,
            checks: 0,
            found: Vec::new(),
            fault: None,
        };
        search.extend(&vec![leaf.clone()]);
        // Go tries the candidates in another order, so it may reach the limit before it finds the chain.
        let is_cut_short = dialect == Dialect::Fabric && search.checks > SIGNATURE_CHECKS_MAX;
        if search.found.is_empty() || is_cut_short {
            return Err(ChainError::UnknownAuthority {
                subject: leaf.subject().to_owned(),
                issuer: leaf.issuer().to_owned(),
                fault: search.fault,
            });
        }
        Ok(search.found)
    }
}

struct Search<'a> {
    pool: &'a Pool,
    at: ValidationTime,
    dialect: Dialect,
    checks: usize,
    found: Vec<Chain>,
    fault: Option<LinkFault>,
}

impl Search<'_> {
    /// Finds every path to a root from the last certificate of `chain`. Each step checks a signature, so
    /// [`SIGNATURE_CHECKS_MAX`] also bounds the depth.
    fn extend(&mut self, chain: &Chain) {
        let (pool, Some(child)) = (self.pool, chain.last()) else {
            return;
        };
        for (candidate, is_root) in pool.named(child.raw_issuer()) {
            match self.try_issuer(chain, candidate) {
                Some(longer) if is_root => self.found.push(longer),
                Some(longer) => self.extend(&longer),
                // Every further candidate would be rejected for the same reason.
                None if self.checks > SIGNATURE_CHECKS_MAX => return,
                None => {}
            }
        }
    }

    /// Returns the chain extended by `candidate` if `candidate` issued the last certificate.
    fn try_issuer(&mut self, chain: &Chain, candidate: &Arc<Certificate>) -> Option<Chain> {
        let child = chain.last()?;
        if is_in_chain(candidate, chain) {
            return None;
        }
        self.checks += 1;
        let fault = if self.checks > SIGNATURE_CHECKS_MAX {
            Some(LinkFault::Search)
        } else if !child
            .signature_algorithm()
            .is_supported(candidate.public_key(), self.dialect)
            || !child.is_signed_by(candidate)
        {
            Some(LinkFault::NotSigned)
        } else {
            self_fault(candidate, self.at).or_else(|| issuer_fault(candidate, chain, self.dialect))
        };
        if fault.is_some() {
            self.fault = fault;
            return None;
        }
        Some(chain.iter().chain([candidate]).cloned().collect())
    }
}

/// Returns true if the chain already contains a certificate with the same subject, key and alternative names.
pub(super) fn is_in_chain(candidate: &Certificate, chain: &Chain) -> bool {
    chain.iter().any(|member| {
        candidate.raw_subject() == member.raw_subject()
            && candidate.public_key() == member.public_key()
            && candidate.raw_subject_names() == member.raw_subject_names()
    })
}

/// Checks a certificate independently of its position in a chain.
fn self_fault(certificate: &Certificate, at: ValidationTime) -> Option<LinkFault> {
    let (not_before, not_after) = certificate.validity();
    if certificate.extensions().has_unhandled_critical {
        Some(LinkFault::UnhandledCritical)
    } else if at.started < not_before || at.ended > not_after {
        Some(LinkFault::OutsideValidity)
    } else {
        None
    }
}

/// Checks a certificate as the issuer of the last certificate in `chain`.
fn issuer_fault(issuer: &Certificate, chain: &Chain, dialect: Dialect) -> Option<LinkFault> {
    let extensions = issuer.extensions();
    if let Some(constraints) = &extensions.name_constraints {
        let mut names = chain
            .iter()
            .filter_map(|below| below.extensions().subject_names.as_ref());
        if !names.all(|(_, names)| {
            constraints.permit(names) && (dialect == Dialect::Legacy || constraints.permit_in_go(names))
        }) {
            return Some(LinkFault::Name);
        }
    }
    let path_length = extensions
        .basic_constraints
        .as_ref()
        .and_then(|found| found.path_len_constraint);
    let cas_below = chain.len() - 1;
    path_length
        .is_some_and(|most| cas_below > usize::try_from(most).unwrap_or(usize::MAX))
        .then_some(LinkFault::PathLength)
}

/// Returns true if every certificate with an extendedKeyUsage extension, including CAs, allows `usage`.
fn allows(chain: &Chain, usage: Usage) -> bool {
    chain.iter().all(|link| {
        link.extensions()
            .extended_usage
            .is_none_or(|extended| extended.allows(usage))
    })
}

/// Returns true if a CA has name constraints and the leaf has no alternative names and a common name that looks like a
/// host name.
fn is_unconstrained_host(chain: &Chain) -> bool {
    let Some((leaf, cas)) = chain.split_first() else {
        return false;
    };
    leaf.extensions().subject_names.is_none()
        && looks_like_host(leaf.common_name())
        && cas.iter().any(|ca| ca.extensions().name_constraints.is_some())
}

/// Returns true if each label consists of letters, digits, `-` (except as the first character), `_` and `:`. The first
/// label may be `*`.
fn looks_like_host(name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    let legal = |(position, byte): (usize, u8)| {
        byte.is_ascii_alphanumeric() || byte == b'-' && position > 0 || byte == b'_' || byte == b':'
    };
    name.split('.').enumerate().all(|(position, label)| {
        !label.is_empty() && (position == 0 && label == "*" || label.bytes().enumerate().all(legal))
    })
}

#[cfg(test)]
mod tests {
    use super::looks_like_host;

    #[test]
    fn host_names_are_distinguished_from_personal_names() {
        for host in [
            "peer0.org1.example.com",
            "*.example.com",
            "localhost",
            "a_b:c",
            "x.",
        ] {
            assert!(looks_like_host(host), "{host}");
        }
        for name in [
            "User1@org1.example.com",
            "Jane Doe",
            "",
            ".",
            "-a.b",
            "a.*",
            "a..b",
        ] {
            assert!(!looks_like_host(name), "{name}");
        }
    }
}
