//! Creates a CA that replaces another, and moves certificates to it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

use identity::{Certificate, KeyAlgorithm, PublicKey};
use jiff::Timestamp;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::authority::Authority;
use super::{CryptoError, FileTree, KeyType, RenewalError, SubjectSpec, der};

/// The length of a SHA-512 hash.
const KEY_IDENTIFIER_BYTES_MAX: usize = 64;

/// Returns the files of a root CA that succeeds `old`: `ca.pem` and `priv_sk`.
pub fn successor_ca(old: &Certificate, organisation: &str, now: SystemTime) -> Result<FileTree, CryptoError> {
    let kind = if old.uses_ed25519() {
        KeyType::Ed25519
    } else {
        KeyType::P256
    };
    // Some TLS libraries look up an issuer by name only, so the name must differ while both CAs are trusted.
    let created = Timestamp::try_from(now).map_err(|_| CryptoError::Clock)?;
    let base = old.common_name().split(' ').next().unwrap_or_default();
    let name = format!("{base} {}", created.strftime("%Y%m%d%H%M%S"));
    let ca = Authority::create(&name, organisation, &SubjectSpec::default(), kind, now)?;
    let mut files = FileTree::default();
    files.private("priv_sk", &ca.key_pem());
    files.public("ca.pem", ca.certificate());
    Ok(files)
}

/// Has the CA in `directory` issue a certificate (PEM) with the names and the key of `old`.
pub fn reissue_under(directory: &Path, old: &Certificate, now: SystemTime) -> Result<String, RenewalError> {
    let (_, old) = X509Certificate::from_der(old.der()).map_err(|_| RenewalError::NotPem)?;
    Ok(Authority::open(directory, &SubjectSpec::default(), now)?
        .renew(&old, None)?
        .0)
}

/// Creates a root CA, which certifies the issuer of each certificate and then discards its key. `issued` pairs each
/// certificate with its issuer. Returns the root and the intermediate CAs, in PEM.
pub(crate) fn cross_certify(
    issued: &[(Certificate, &Certificate)],
    now: SystemTime,
) -> Result<(String, Vec<String>), CryptoError> {
    let subject = SubjectSpec::default();
    let root = Authority::create("temporary CA", "member removal", &subject, KeyType::P256, now)?;
    let mut intermediates = BTreeMap::new();
    for (certificate, ca) in issued {
        let parsed = X509Certificate::from_der(certificate.der());
        let (Ok((_, certificate)), Some(key)) = (parsed, public_key_info(ca.public_key())) else {
            continue;
        };
        let name = certificate.issuer().as_raw();
        let identifier = ca.subject_key_id().unwrap_or_default();
        let identifier = &identifier[..identifier.len().min(KEY_IDENTIFIER_BYTES_MAX)];
        intermediates.insert([name, &key].concat(), root.certify_ca(name, &key, identifier)?);
    }
    Ok((
        root.certificate().to_owned(),
        intermediates.into_values().collect(),
    ))
}

/// Encodes a `SubjectPublicKeyInfo` again, because a CA's owner can choose an encoding that only some parsers accept.
fn public_key_info(key: &PublicKey) -> Option<Vec<u8>> {
    const NULL: u8 = 0x05;
    let on_curve = |curve: &[u32]| vec![der::oid(&[1, 2, 840, 10045, 2, 1]), der::oid(curve)];
    let algorithm = match key.algorithm() {
        KeyAlgorithm::EcdsaP224 => on_curve(&[1, 3, 132, 0, 33]),
        KeyAlgorithm::EcdsaP256 => on_curve(&[1, 2, 840, 10045, 3, 1, 7]),
        KeyAlgorithm::EcdsaP384 => on_curve(&[1, 3, 132, 0, 34]),
        KeyAlgorithm::EcdsaP521 => on_curve(&[1, 3, 132, 0, 35]),
        KeyAlgorithm::Ed25519 => vec![der::oid(&[1, 3, 101, 112])],
        KeyAlgorithm::Rsa => vec![der::oid(&[1, 2, 840, 113_549, 1, 1, 1]), der::element(NULL, &[])],
        _ => return None,
    };
    Some(der::sequence(&[
        der::sequence(&algorithm),
        der::bit_string(key.as_bytes()),
    ]))
}
