//! Disposable CAs, their certificates, and TLS clients that present them, for listener tests.
//!
//! [`Authority`] issues a [`Pair`], [`Files`] writes it to the paths in the settings, and [`client`] and [`greet`]
//! connect to a listener.
//!
//! This crate does not cover the identities of channel members (`client::crypto`) or anything needed in production.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use protos::der::{BIT_STRING, SEQUENCE, encode};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    SignatureAlgorithm, SigningKey as _,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use settings::ServerTls;

pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    algorithm: &'static SignatureAlgorithm,
}

/// A certificate and its key, in PEM.
#[derive(Clone)]
pub struct Pair {
    pub certificate: String,
    /// The private key, in PKCS#8.
    pub key: String,
}

impl Authority {
    /// Creates a CA with this name that issues P-256 certificates.
    pub fn new(name: &str) -> Self {
        Self::with(name, &rcgen::PKCS_ECDSA_P256_SHA256)
    }

    /// Creates a CA whose own key and issued keys use `algorithm`.
    pub fn with(name: &str, algorithm: &'static SignatureAlgorithm) -> Self {
        Self::from_key(name, KeyPair::generate_for(algorithm).expect("a key"), algorithm)
    }

    /// Creates a CA from a name and an existing P-256 key.
    pub fn from_name_and_key(name: &str, key: &str) -> Self {
        let key = KeyPair::from_pem(key).expect("a key");
        Self::from_key(name, key, &rcgen::PKCS_ECDSA_P256_SHA256)
    }

    fn from_key(name: &str, key: KeyPair, algorithm: &'static SignatureAlgorithm) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self {
            issuer: CertifiedIssuer::self_signed(params, key).expect("a certificate"),
            algorithm,
        }
    }

    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// Issues a currently valid pair for both server and client use.
    pub fn issue(&self, name: &str) -> Pair {
        self.issue_between(name, 2020, 2090)
    }

    /// Issues a new certificate for the key of `pair`.
    pub fn renew(&self, name: &str, pair: &Pair) -> Pair {
        let key = KeyPair::from_pem(&pair.key).expect("a key");
        self.certify(named(name), &key, (2021, 2090))
    }

    /// Like [`renew`](Self::renew), for another host.
    pub fn renew_for_host(&self, host: &str, pair: &Pair) -> Pair {
        let key = KeyPair::from_pem(&pair.key).expect("a key");
        let params = CertificateParams::new([host.to_owned()]).expect("a name");
        self.certify(params, &key, (2021, 2090))
    }

    /// Like [`issue`](Self::issue), valid from 1 January of year `from` to 1 January of year `to`.
    pub fn issue_between(&self, name: &str, from: i32, to: i32) -> Pair {
        let key = KeyPair::generate_for(self.algorithm).expect("a key");
        self.certify(named(name), &key, (from, to))
    }

    /// Issues a pair with an X.509 version 1 certificate, which has no extensions. Supports P-256 keys only.
    pub fn issue_version_1(&self, name: &str) -> Pair {
        self.in_version_1(&self.issue(name))
    }

    /// Reissues `pair` with an X.509 version 1 certificate.
    pub fn in_version_1(&self, pair: &Pair) -> Pair {
        const ECDSA_WITH_SHA256: &[u8] = b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02";
        let der = pair.der();
        let (_, parsed) = X509Certificate::from_der(&der).expect("a certificate");
        let signed = parsed.tbs_certificate.as_ref();
        // Version 1 has neither the leading version field nor the trailing extensions.
        let version = b"\xa0\x03\x02\x01\x02";
        let begin = signed
            .windows(5)
            .position(|bytes| bytes == version)
            .expect("a version")
            + 5;
        let key = parsed.public_key().raw;
        let end = signed
            .windows(key.len())
            .position(|bytes| bytes == key)
            .expect("a key")
            + key.len();
        let signed = encode(SEQUENCE, &[&signed[begin..end]]);
        let signature = self.issuer.key().sign(&signed).expect("a signature");
        let signature = encode(BIT_STRING, &[&[0], &signature]);
        let whole = encode(SEQUENCE, &[&signed, ECDSA_WITH_SHA256, &signature]);
        Pair {
            certificate: pem::encode(&pem::Pem::new("CERTIFICATE", whole)),
            key: pair.key.clone(),
        }
    }

    fn certify(&self, mut params: CertificateParams, key: &KeyPair, (from, to): (i32, i32)) -> Pair {
        params.not_before = rcgen::date_time_ymd(from, 1, 1);
        params.not_after = rcgen::date_time_ymd(to, 1, 1);
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let certificate = params.signed_by(key, &self.issuer).expect("a certificate");
        Pair {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        }
    }
}

/// Creates a pair with a self-signed CA certificate, as `openssl req -x509` does.
pub fn self_signed(name: &str) -> Pair {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    let mut params = named(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    Pair {
        certificate: params.self_signed(&key).expect("a certificate").pem(),
        key: key.serialize_pem(),
    }
}

/// Returns certificate parameters for a node on localhost.
fn named(name: &str) -> CertificateParams {
    let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned()];
    let mut params = CertificateParams::new(hosts).expect("names");
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl Pair {
    pub fn der(&self) -> CertificateDer<'static> {
        CertificateDer::from_pem_slice(self.certificate.as_bytes()).expect("a certificate")
    }
}

/// A folder with the files of one listener.
pub struct Files {
    folder: tempfile::TempDir,
}

impl Files {
    /// Writes the pair to a temporary folder, which is deleted on drop.
    pub fn new(pair: &Pair) -> Self {
        let files = Self {
            folder: tempfile::tempdir().expect("a folder"),
        };
        files.replace(pair);
        files
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let file = self.folder.path().join(name);
        std::fs::write(&file, text).expect("written");
        file
    }

    /// Replaces the certificate and the key.
    pub fn replace(&self, pair: &Pair) {
        self.write("server.crt", &pair.certificate);
        self.write("server.key", &pair.key);
    }

    /// Returns TLS settings for these files. `roots` are the client root CAs, in PEM.
    pub fn settings(&self, client_auth_required: bool, roots: &[String]) -> ServerTls {
        let root_file = |(at, pem): (usize, &String)| self.write(&format!("client-ca-{at}.crt"), pem);
        ServerTls {
            private_key: self.folder.path().join("server.key"),
            certificate: self.folder.path().join("server.crt"),
            root_cas: Vec::new(),
            client_auth_required,
            client_root_cas: roots.iter().enumerate().map(root_file).collect(),
            handshake_time_shift: Duration::ZERO,
        }
    }
}

/// Creates a client that trusts `ca` and presents `pair` regardless of the server's CA hints.
pub fn client(ca: &Authority, pair: Option<&Pair>) -> TlsConnector {
    client_speaking(rustls::DEFAULT_VERSIONS, ca, pair)
}

/// Like [`client`], restricted to these TLS versions.
pub fn client_speaking(
    versions: &[&'static SupportedProtocolVersion],
    ca: &Authority,
    pair: Option<&Pair>,
) -> TlsConnector {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(ca.issuer.der().clone()).expect("a root");
    let wants = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(versions)
        .expect("versions")
        .with_root_certificates(roots);
    let config = match pair {
        Some(pair) => {
            let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).expect("a key");
            let key = provider.key_provider.load_private_key(key).expect("a key");
            let chain = CertificateDer::pem_slice_iter(pair.certificate.as_bytes());
            let chain = chain.collect::<Result<_, _>>().expect("certificates");
            let shown = Arc::new(CertifiedKey::new(chain, key));
            wants.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(shown)))
        }
        None => wants.with_no_client_auth(),
    };
    TlsConnector::from(Arc::new(config))
}

/// Connects and waits for the server's first byte, because a TLS 1.3 client only then learns of a rejection.
pub async fn greet(connector: &TlsConnector, to: SocketAddr) -> std::io::Result<TlsStream<TcpStream>> {
    let tcp = TcpStream::connect(to).await?;
    let name = ServerName::try_from("localhost").expect("a name");
    let mut stream = connector.connect(name, tcp).await?;
    stream.write_all(b"?").await?;
    stream.read_u8().await?;
    Ok(stream)
}
