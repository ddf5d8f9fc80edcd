//! Creates a CA that replaces another, and moves certificates to it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

use configtx::identity::Certificate;
use jiff::Timestamp;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::authority::Authority;
use super::{CryptoError, FileTree, KeyType, RenewalError, SubjectSpec};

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
        let parsed = [certificate, *ca].map(|one| X509Certificate::from_der(one.der()));
        let [Ok((_, certificate)), Ok((_, parsed_ca))] = parsed else {
            continue;
        };
        let name = certificate.issuer().as_raw();
        let key = parsed_ca.public_key().raw;
        let identifier = ca.subject_key_id().unwrap_or_default();
        let identifier = &identifier[..identifier.len().min(KEY_IDENTIFIER_BYTES_MAX)];
        intermediates.insert([name, key].concat(), root.certify_ca(name, key, identifier)?);
    }
    Ok((
        root.certificate().to_owned(),
        intermediates.into_values().collect(),
    ))
}
