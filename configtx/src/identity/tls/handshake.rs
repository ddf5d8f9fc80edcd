//! Verifies the peer's certificate in a TLS handshake, as Go's standard library does.

use std::sync::Arc;
use std::time::SystemTime;

use super::{TlsAuthorities, TlsCertificateError};
use crate::identity::Dialect;
use crate::identity::certificate::Certificate;
use crate::identity::chain::{Pool, ValidationTime};
use crate::identity::extensions::Usage;

impl TlsAuthorities {
    /// Trusts these DER certificates as roots. Skips any that cannot be parsed.
    pub fn from_roots<'a>(roots: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let mut pool = Pool::default();
        for root in roots.into_iter().filter_map(read) {
            pool.add_root(root);
        }
        Self(pool)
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
        let mut pool = self.0.clone();
        // Old X.509 versions do not state whether a certificate may issue others. An old-version certificate may act as
        // an issuer if it is a trusted root, but not if the peer sent it. Otherwise the owner of any certificate could
        // issue further certificates.
        let issuers = intermediates.into_iter().filter_map(read);
        for issuer in issuers.filter(|issuer| issuer.is_ca()) {
            pool.add_intermediate(issuer);
        }
        // The peer is not authenticated yet, and could make the other dialect verify with very large RSA keys.
        pool.chains(&certificate, ValidationTime::from(now), &[usage], Dialect::Legacy)
            .map(drop)
            .map_err(TlsCertificateError::Chain)
    }
}

fn read(der: &[u8]) -> Option<Arc<Certificate>> {
    Certificate::from_der(der).ok().map(Arc::new)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::identity::chain::{ChainError, LinkFault};
    use crate::identity::testing::{EKU_SERVER, Issuer, Spec, p256};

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
