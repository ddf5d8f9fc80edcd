//! Verifies the peer's certificate in a TLS handshake, as Go's standard library does.

use std::sync::Arc;
use std::time::SystemTime;

use super::{TlsAuthorities, TlsCertificateError};
use crate::Dialect;
use crate::certificate::Certificate;
use crate::chain::{ChainError, LinkFault, Pool, ValidationTime};
use crate::extensions::Usage;

/// Maximum product of the bytes of alternative names and the bytes of CAs with name constraints. Every name is
/// compared with every constraint, and a peer that is not authenticated yet can choose both.
const NAME_COMPARISON_COST_MAX: usize = 4 << 20;

impl TlsAuthorities {
    /// Trusts these DER certificates as roots. Skips any that cannot be parsed.
    pub fn from_roots<'a>(roots: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let mut pool = Pool::default();
        for root in roots.into_iter().filter_map(read) {
            pool.add_root(root);
        }
        Self(vec![pool])
    }

    /// Checks a DER certificate presented for `usage`, with the intermediates sent after it. The certificate must be
    /// valid at `now`, and be a root or chain to one. Any X.509 version is accepted.
    pub fn check_presented<'a>(
        &self,
        certificate: &[u8],
        intermediates: impl IntoIterator<Item = &'a [u8]>,
        usage: Usage,
        now: SystemTime,
    ) -> Result<(), TlsCertificateError> {
        let certificate = Arc::new(Certificate::from_der(certificate)?.with_known_key()?);
        // Old X.509 versions do not state whether a certificate may issue others. An old-version certificate may act as
        // an issuer if it is a trusted root, but not if the peer sent it. Otherwise the owner of any certificate could
        // issue further certificates.
        let issuers = intermediates.into_iter().filter_map(read);
        let issuers: Vec<_> = issuers.filter(|issuer| issuer.is_ca()).collect();
        let found = self.search(|trusted| {
            let pool = Pool::new(trusted.roots(), &[trusted.intermediates(), &issuers].concat());
            if name_comparison_cost(&certificate, &pool) > NAME_COMPARISON_COST_MAX {
                return Err(ChainError::UnknownAuthority {
                    subject: certificate.subject().to_owned(),
                    issuer: certificate.issuer().to_owned(),
                    fault: Some(LinkFault::Search),
                });
            }
            // The peer is not authenticated yet, and could make the other dialect verify with very large RSA keys.
            pool.chains(&certificate, ValidationTime::from(now), &[usage], Dialect::Legacy)
        });
        found.map_err(TlsCertificateError::Chain)
    }
}

fn name_comparison_cost(leaf: &Arc<Certificate>, pool: &Pool) -> usize {
    let names = pool.intermediates().iter().chain([leaf]);
    let names = names.filter_map(|certificate| certificate.raw_subject_names());
    let cas = pool.roots().iter().chain(pool.intermediates());
    let constrained = cas.filter(|ca| ca.extensions().name_constraints.is_some());
    let name_bytes: usize = names.map(<[u8]>::len).sum();
    name_bytes.saturating_mul(constrained.map(|ca| ca.der().len()).sum())
}

fn read(der: &[u8]) -> Option<Arc<Certificate>> {
    Certificate::from_der(der).ok().map(Arc::new)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testing::{EKU_SERVER, Issuer, Spec, p256};

    /// 2026-07-01.
    fn now() -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_hours(495_240)
    }

    #[test]
    fn trusted_root_is_accepted_while_valid() {
        let own = Issuer::root(&Spec::ca("node"), p256());
        let other = Issuer::root(&Spec::ca("node"), p256());
        let cas = TlsAuthorities::from_roots([&own.der[..], b"nothing of the kind"]);
        let check = |der: &[u8], now| cas.check_presented(der, [], Usage::ServerAuth, now);
        assert_eq!(check(&own.der, now()), Ok(()));
        let late = now() + Duration::from_hours(24 * 365 * 20);
        for refused in [check(&own.der, late), check(&other.der, now())] {
            assert!(
                matches!(refused, Err(TlsCertificateError::Chain(_))),
                "{refused:?}"
            );
        }
    }

    #[test]
    fn presented_intermediates_are_used_and_usage_is_checked() {
        let root = Issuer::root(&Spec::ca("root"), p256());
        let middle = root.issue_ca(&Spec::ca("middle"), p256());
        let leaf = Spec {
            extended_usage: vec![EKU_SERVER],
            ..Spec::leaf("node")
        };
        let leaf = middle.issue(&leaf, &p256());
        let cas = TlsAuthorities::from_roots([&root.der[..]]);
        let check = |intermediates: &[&[u8]], usage| {
            cas.check_presented(&leaf, intermediates.iter().copied(), usage, now())
        };
        assert_eq!(check(&[&middle.der], Usage::ServerAuth), Ok(()));
        assert!(matches!(
            check(&[&middle.der], Usage::ClientAuth),
            Err(TlsCertificateError::Chain(ChainError::Usage { .. }))
        ));
        assert!(matches!(
            check(&[], Usage::ServerAuth),
            Err(TlsCertificateError::Chain(ChainError::UnknownAuthority { .. }))
        ));
    }

    #[test]
    fn too_many_name_comparisons_are_refused() {
        for (count, is_accepted) in [(10, true), (1000, false)] {
            let root = Spec {
                permitted_dns: vec!["example.com"; count],
                ..Spec::ca("root")
            };
            let leaf = Spec {
                dns_names: vec!["example.com"; count],
                ..Spec::leaf("node")
            };
            let root = Issuer::root(&root, p256());
            let cas = TlsAuthorities::from_roots([&root.der[..]]);
            let result = cas.check_presented(&root.issue(&leaf, &p256()), [], Usage::ServerAuth, now());
            assert_eq!(result.is_ok(), is_accepted, "{count}");
        }
    }

    /// A certificate like those that `openssl x509 -req` creates without an extension file.
    fn version_1(name: &'static str) -> Spec {
        Spec {
            is_version_1: true,
            ..Spec::leaf(name)
        }
    }

    #[test]
    fn version_1_certificate_needs_ca_signature_and_valid_dates() {
        let root = Issuer::root(&Spec::ca("root"), p256());
        let twin = Issuer::root(&Spec::ca("root"), p256());
        let cas = TlsAuthorities::from_roots([&root.der[..]]);
        let check = |der: Vec<u8>| cas.check_presented(&der, [], Usage::ClientAuth, now());
        assert_eq!(check(root.issue(&version_1("member"), &p256())), Ok(()));
        let late = Spec {
            end: "20260601000000Z",
            ..version_1("member")
        };
        assert!(matches!(
            check(root.issue(&late, &p256())),
            Err(TlsCertificateError::Chain(ChainError::OutsideValidity { .. }))
        ));
        assert!(matches!(
            check(twin.issue(&version_1("member"), &p256())),
            Err(TlsCertificateError::Chain(ChainError::UnknownAuthority {
                fault: Some(LinkFault::NotSigned),
                ..
            }))
        ));
    }

    #[test]
    fn non_ca_certificate_cannot_act_as_intermediate() {
        let root = Issuer::root(&Spec::ca("root"), p256());
        let cas = TlsAuthorities::from_roots([&root.der[..]]);
        for member in [version_1("member"), Spec::leaf("member")] {
            let member = root.issue_ca(&member, p256());
            let friend = member.issue(&Spec::leaf("friend"), &p256());
            let result = cas.check_presented(&friend, [&member.der[..]], Usage::ClientAuth, now());
            assert!(
                matches!(
                    result,
                    Err(TlsCertificateError::Chain(ChainError::UnknownAuthority { .. }))
                ),
                "{result:?}"
            );
        }
    }
}
