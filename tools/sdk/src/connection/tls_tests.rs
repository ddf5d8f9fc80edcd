use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio_rustls::TlsAcceptor;

use crate::connection::{ConnectError, Target};
use crate::deliver::{DeliverStream, Position, Resume, Seek};
use crate::fake_orderer::{FakeOrderer, Faults, signer, target};
use crate::tls::{ClientCertificate, ClientTls, server_name};
use client::crypto::{self, KeyType, OrgKind, OrgPaths, OrgSpec};

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, rustls::pki_types::pem::Error> {
    CertificateDer::pem_slice_iter(pem).collect()
}

fn org(root: &Path, key: KeyType) -> OrgPaths {
    let org = OrgSpec::new(OrgKind::Orderer, "ord.test", key).with_node("o1", &["127.0.0.1"]);
    crypto::make(root, &[org], SystemTime::now()).unwrap().remove(0)
}

/// Requires a client certificate from the same organisation.
fn acceptor(org: &OrgPaths) -> TlsAcceptor {
    let folder = org.node_tls("o1.ord.test");
    let read = |name: &str| fs::read(folder.join(name)).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(&read("ca.crt")).unwrap());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone());
    let key = PrivateKeyDer::from_pem_slice(&read("server.key")).unwrap();
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier.build().unwrap())
        .with_single_cert(certificates(&read("server.crt")).unwrap(), key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    TlsAcceptor::from(Arc::new(config))
}

fn client(org: &OrgPaths) -> ClientTls {
    let folder = org.user_tls("Admin@ord.test");
    let read = |name: &str| fs::read(folder.join(name)).unwrap();
    let pair = ClientCertificate {
        certificate: &read("client.crt"),
        key: &read("client.key"),
    };
    ClientTls::new(&read("ca.crt"), Some(pair)).unwrap()
}

async fn deliver_over_mutual_tls(key: KeyType) {
    let root = tempfile::tempdir().unwrap();
    let org = org(root.path(), key);
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, Some(acceptor(&org))).await;
    let tls = client(&org);
    let target = Target {
        tls: Some(tls.clone()),
        ..target(address)
    };
    let connection = target.connect().await.unwrap();
    let seek = Seek::one(Position::Newest);
    let mut stream = DeliverStream::new(&connection, signer(), seek, Resume::NEVER);
    assert!(stream.next().await.unwrap().is_some());
    let hash = orderer.seeks.lock()[0].tls_cert_hash.clone();
    assert_eq!(Some(&hash), tls.certificate_hash());
    assert_eq!(hash.len(), 32);
}

#[tokio::test]
async fn ed25519_certificates_work_for_mutual_tls_and_binding() {
    deliver_over_mutual_tls(KeyType::Ed25519).await;
}

#[tokio::test]
async fn p256_certificates_work_for_mutual_tls_and_binding() {
    deliver_over_mutual_tls(KeyType::P256).await;
}

#[tokio::test]
async fn server_from_another_ca_is_rejected() {
    let (root, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let server = org(root.path(), KeyType::Ed25519);
    let (_orderer, address) = FakeOrderer::start(Faults::default(), 1, Some(acceptor(&server))).await;
    let target = Target {
        tls: Some(client(&org(other.path(), KeyType::Ed25519))),
        ..target(address)
    };
    let error = target.connect().await.unwrap_err();
    assert!(matches!(error, ConnectError::Tls { .. }), "{error}");
}

#[tokio::test]
async fn missing_client_certificate_is_reported() {
    let root = tempfile::tempdir().unwrap();
    let org = org(root.path(), KeyType::P256);
    let (_orderer, address) = FakeOrderer::start(Faults::default(), 1, Some(acceptor(&org))).await;
    let authority = fs::read(org.node_tls("o1.ord.test").join("ca.crt")).unwrap();
    let target = Target {
        tls: Some(ClientTls::new(&authority, None).unwrap()),
        ..target(address)
    };
    let error = target.connect().await.unwrap_err().to_string();
    assert!(error.contains("tls: certificate required"), "{error}");
}

#[tokio::test]
async fn directly_trusted_server_certificate_needs_no_ca() {
    let root = tempfile::tempdir().unwrap();
    let org = org(root.path(), KeyType::P256);
    let (_orderer, address) = FakeOrderer::start(Faults::default(), 1, Some(acceptor(&org))).await;
    let folder = org.node_tls("o1.ord.test");
    let read = |name: &str| fs::read(folder.join(name)).unwrap();
    let (certificate, key) = (read("server.crt"), read("server.key"));
    let pair = ClientCertificate {
        certificate: &certificate,
        key: &key,
    };
    let tls = ClientTls::new(&certificate, Some(pair)).unwrap();
    for (name, fits) in [("o1", true), ("o2", false)] {
        let target = Target {
            tls: Some(tls.clone().with_server_name(name).unwrap()),
            ..target(address)
        };
        assert_eq!(target.connect().await.is_ok(), fits, "{name}");
    }
}

#[tokio::test]
async fn server_name_overrides_address() {
    let root = tempfile::tempdir().unwrap();
    let org = org(root.path(), KeyType::Ed25519);
    let (_orderer, address) = FakeOrderer::start(Faults::default(), 1, Some(acceptor(&org))).await;
    for (name, fits) in [("o1", true), ("o2", false)] {
        let target = Target {
            tls: Some(client(&org).with_server_name(name).unwrap()),
            ..target(address)
        };
        assert_eq!(target.connect().await.is_ok(), fits, "{name}");
    }
}

#[test]
fn ca_file_without_certificate_is_reported() {
    let error = ClientTls::new(b"nothing here", None).unwrap_err().to_string();
    assert!(error.contains("certificate authority file"), "{error}");
}

#[tokio::test]
async fn client_prefers_the_hybrid_post_quantum_key_exchange() {
    let root = tempfile::tempdir().unwrap();
    let org = org(root.path(), KeyType::P256);
    let (near, far) = tokio::io::duplex(1 << 16);
    let connector = tokio_rustls::TlsConnector::from(Arc::new(client(&org).config_for("h2")));
    let connecting = connector.connect(server_name("o1").unwrap(), near);
    let (connected, _accepted) = tokio::try_join!(connecting, acceptor(&org).accept(far)).unwrap();
    let group = connected.get_ref().1.negotiated_key_exchange_group().unwrap();
    assert_eq!(group.name(), rustls::NamedGroup::X25519MLKEM768);
}
