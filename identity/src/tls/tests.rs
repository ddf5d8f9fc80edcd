use std::time::Duration;

use super::*;
use crate::msp::MspLevel;
use crate::testing::{EKU_CLIENT, EKU_SERVER, Issuer, Spec, config, p256, settings};

/// 2026-07-01, within the default validity period of test certificates.
fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_hours(495_240)
}

struct World {
    root: Issuer,
    cas: TlsAuthorities,
}

impl World {
    fn with(root: &Spec) -> Self {
        let root = Issuer::root(root, p256());
        let identities = Issuer::root(&Spec::ca("identities"), p256());
        let mut org = settings(&[&identities], &[]);
        org.tls_root_certs = vec![root.pem()];
        let msp = Msp::new(&config(&org), MspLevel::V3_0).unwrap();
        Self {
            root,
            cas: TlsAuthorities::new([&msp]),
        }
    }

    fn check(&self, spec: &Spec) -> Result<Arc<Certificate>, TlsCertificateError> {
        self.cas.check(&self.root.issue_pem(spec, &p256()), now())
    }
}

fn usual() -> World {
    World::with(&Spec::ca("tls"))
}

#[test]
fn client_or_server_certificate_of_known_ca_passes() {
    let world = usual();
    for usages in [vec![], vec![EKU_CLIENT], vec![EKU_SERVER]] {
        assert!(
            world
                .check(&Spec {
                    extended_usage: usages,
                    ..Spec::leaf("node")
                })
                .is_ok()
        );
    }
    let code_signing: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 3];
    let other = Spec {
        extended_usage: vec![code_signing],
        ..Spec::leaf("node")
    };
    assert!(matches!(
        world.check(&other),
        Err(TlsCertificateError::Chain(ChainError::Usage { .. }))
    ));
}

#[test]
fn only_leaf_dates_produce_validity_errors() {
    let world = usual();
    let past = Spec {
        end: "20260630000000Z",
        ..Spec::leaf("node")
    };
    let future = Spec {
        start: "20260702000000Z",
        ..Spec::leaf("node")
    };
    let error = world.check(&past).unwrap_err();
    assert!(error.is_validity() && matches!(error, TlsCertificateError::Expired { .. }));
    let error = world.check(&future).unwrap_err();
    assert!(error.is_validity() && matches!(error, TlsCertificateError::NotYetValid { .. }));
    let expired_ca = World::with(&Spec {
        end: "20260630000000Z",
        ..Spec::ca("tls")
    });
    assert!(!expired_ca.check(&Spec::leaf("node")).unwrap_err().is_validity());
}

#[test]
fn validity_ends_at_start_of_last_second() {
    let world = usual();
    let pem = world.root.issue_pem(
        &Spec {
            end: "20260701000000Z",
            ..Spec::leaf("node")
        },
        &p256(),
    );
    assert!(world.cas.check(&pem, now()).is_ok());
    let error = world
        .cas
        .check(&pem, now() + Duration::from_millis(1))
        .unwrap_err();
    assert!(error.is_validity());
}

#[test]
fn other_ca_with_same_name_is_unknown() {
    let outsider = Issuer::root(&Spec::ca("tls"), p256());
    let pem = outsider.issue_pem(&Spec::leaf("node"), &p256());
    let error = usual().cas.check(&pem, now()).unwrap_err();
    assert!(matches!(
        error,
        TlsCertificateError::Chain(ChainError::UnknownAuthority { .. })
    ));
    assert!(
        error.to_string().contains("did not sign the certificate"),
        "{error}"
    );
    assert!(matches!(
        usual().cas.check(b"no PEM", now()),
        Err(TlsCertificateError::Certificate(CertificateError::NotPem))
    ));
}

fn msp_with(tls_roots: &[Issuer]) -> Msp {
    let identities = Issuer::root(&Spec::ca("identities"), p256());
    let mut org = settings(&[&identities], &[]);
    org.tls_root_certs = tls_roots.iter().map(Issuer::pem).collect();
    Msp::new(&config(&org), MspLevel::V3_0).unwrap()
}

fn roots(spec: &Spec, count: usize) -> Vec<Issuer> {
    (0..count).map(|_| Issuer::root(spec, p256())).collect()
}

#[test]
fn namesakes_of_another_organisation_change_no_result() {
    let faulty = msp_with(&roots(&Spec::ca("tls"), 101));
    for end in ["20300101000000Z", "20260630000000Z"] {
        let own = roots(
            &Spec {
                end,
                ..Spec::ca("tls")
            },
            1,
        );
        let pem = own[0].issue_pem(&Spec::leaf("node"), &p256());
        let certificate = Arc::new(Certificate::from_pem(&pem).unwrap());
        let correct = msp_with(&own);
        let expected = TlsAuthorities::new([&correct]).check(&pem, now());
        for msps in [[&faulty, &correct], [&correct, &faulty]] {
            let cas = TlsAuthorities::new(msps);
            assert_eq!(cas.check(&pem, now()), expected);
            assert_eq!(cas.dissent(&certificate), None);
        }
    }
}

#[test]
fn handshakes_use_limited_cas_per_subject() {
    let mut listed = roots(&Spec::ca("tls"), CAS_PER_SUBJECT_MAX + 1);
    listed.extend(roots(&Spec::ca("other"), 1));
    let msp = msp_with(&listed);
    listed.remove(CAS_PER_SUBJECT_MAX);
    assert!(msp.tls_authorities().eq(listed.iter().map(|ca| &ca.der)));
}

#[test]
fn handshakes_use_limited_bytes_of_cas() {
    let large = Spec {
        more: vec![(99, false, vec![0; CA_BYTES_MAX / 3])],
        ..Spec::ca("tls")
    };
    assert_eq!(msp_with(&roots(&large, 4)).tls_authorities().count(), 2);
}
