//! Reads certificates in the forms that CAs return, and builds chains of CAs from certificates in any order.

use std::collections::VecDeque;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use configtx::Bundle;
use identity::{BrokenRule, Certificate, ChainError, Identity, IdentityError};
use prost::Message as _;
use protos::der::{OBJECT_IDENTIFIER, Reader, SEQUENCE};
use protos::wire::msp::SerializedIdentity;

use crate::files::{self, files_below};
use crate::{Failure, output};

/// A file with one of these extensions must contain a certificate.
const EXTENSIONS: [&str; 6] = ["pem", "crt", "cer", "der", "p7b", "p7c"];
/// Larger files with other extensions, such as ledgers, are not searched for certificates.
const GUESSED_BYTES_MAX: u64 = 1 << 20;
const PEM_BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const PEM_END: &str = "-----END CERTIFICATE-----";
/// The object identifier of RSASSA-PSS, in DER.
const RSA_PSS: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a";

/// Returns the PEM blocks in `text` that are labelled as certificates. A truncated block extends to the end.
pub(crate) fn blocks(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive(PEM_END)
        .filter_map(|part| Some(&part[part.find(PEM_BEGIN)?..]))
}

/// Returns the DER content of a binary or base64 file, or of its PEM blocks that have one of the `labels`.
pub(crate) fn der_blocks(path: &Path, labels: &[&str]) -> Result<Vec<Vec<u8>>, Failure> {
    let content = files::read_text_or_binary(path)?;
    if matches!(content[..], [SEQUENCE, 0x80..0x85, ..]) {
        return Ok(vec![content]);
    }
    // Comments around the blocks may be in any encoding.
    let text = String::from_utf8_lossy(&content);
    let decode = |text: &str| STANDARD.decode(text.split_whitespace().collect::<String>()).ok();
    let mut found = Vec::from_iter(decode(&text).filter(|der| der.first() == Some(&SEQUENCE)));
    for block in text.split("-----BEGIN ").skip(1) {
        if let Some((label, rest)) = block.split_once("-----")
            && labels.contains(&label)
        {
            let der = rest.split_once("-----END ").and_then(|(body, _)| decode(body));
            found.push(der.ok_or_else(|| {
                Failure::new(format!(
                    "{} has a truncated or corrupt {label} block",
                    path.display()
                ))
                .hint("copy the file again")
            })?);
        }
    }
    Ok(found)
}

/// Returns the certificates in a PKCS #7 bundle, or `None` for other content.
fn unbundle(der: &[u8]) -> Option<Vec<&[u8]>> {
    const TAG_0: u8 = 0xa0;
    let mut outer = Reader::new(der).sequence()?;
    outer.read(OBJECT_IDENTIFIER)?;
    let mut signed = Reader::new(outer.read(TAG_0)?).sequence()?;
    let (_version, _digests, _content) = (signed.any()?, signed.any()?, signed.any()?);
    let mut certificates = Reader::new(signed.read(TAG_0)?);
    Some(std::iter::from_fn(|| certificates.element()).collect())
}

/// Reads the certificates in a PEM, DER or PKCS #7 file; at least one.
pub(crate) fn read(path: &Path) -> Result<Vec<Arc<Certificate>>, Failure> {
    let refusal = |cause: &dyn Display| {
        Failure::new(format!(
            "cannot read a certificate from {}: {cause}",
            path.display()
        ))
        .hint(
            "use PEM, DER, or PKCS #7 with definite lengths; convert another bundle with openssl pkcs7 -print_certs or \
             openssl cms -cmsout -certsout, and a .pfx or .p12 file with openssl pkcs12 -nokeys",
        )
    };
    let mut found = Vec::new();
    for der in der_blocks(
        path,
        &[
            "CERTIFICATE",
            "X509 CERTIFICATE",
            "PKCS7",
            "PKCS #7 SIGNED DATA",
            "CMS",
        ],
    )? {
        for one in unbundle(&der).unwrap_or_else(|| vec![&der[..]]) {
            let certificate = Certificate::from_der(one).map_err(|error| refusal(&error))?;
            found.push(Arc::new(certificate));
        }
    }
    if found.is_empty() {
        return Err(refusal(&"the file contains none"));
    }
    Ok(found)
}

/// Reads the certificates in files and directories. Reports each file that it skips, except for signing requests.
pub(crate) fn read_all(paths: Vec<PathBuf>) -> Result<Vec<Arc<Certificate>>, Failure> {
    let mut found = Vec::new();
    let named = paths.clone();
    for path in files_below(paths, |file| !has_extension(file, &["csr"]))? {
        let is_small = path.metadata().is_ok_and(|file| file.len() <= GUESSED_BYTES_MAX);
        if named.contains(&path) || (has_extension(&path, &EXTENSIONS) && !is_other_pem(&path)) {
            found.extend(read(&path)?);
        } else if is_small && let Ok(certificates) = read(&path) {
            found.extend(certificates);
        } else {
            output::warn(&[format!(
                "skipping {}: it is not a certificate file",
                path.display()
            )]);
        }
    }
    Ok(found)
}

/// Keys and requests are often stored as `.pem` files beside their certificates.
fn is_other_pem(path: &Path) -> bool {
    files::read_text(path).is_ok_and(|text| text.contains("-----BEGIN ") && !text.contains(PEM_BEGIN))
}

/// Whether `file` has one of the `extensions`, in upper or lower case.
pub(crate) fn has_extension(file: &Path, extensions: &[&str]) -> bool {
    let own = file.extension().unwrap_or_default();
    extensions
        .iter()
        .any(|extension| own.eq_ignore_ascii_case(extension))
}

/// Validates an enrolment certificate of the organisation `msp_id`.
pub(crate) fn validate(
    config: &Bundle,
    msp_id: &str,
    certificate: &Certificate,
) -> Result<(), IdentityError> {
    identify(config, msp_id, certificate)?.validate()
}

/// Names the property that an enrolment certificate lacks, if the error of [`validate`] does not.
pub(crate) fn explain(error: &IdentityError) -> Failure {
    match error {
        IdentityError::Chain {
            source: ChainError::Usage { .. },
            ..
        } => Failure::new(
            "its or its CA's extendedKeyUsage lacks serverAuth, which channels require even of users",
        )
        .hint("have it issued with serverAuth, or with no extended key usage; do not use a client profile"),
        _ => Failure::new(error),
    }
}

pub(crate) fn identify(
    config: &Bundle,
    msp_id: &str,
    certificate: &Certificate,
) -> Result<Arc<Identity>, IdentityError> {
    let identity = SerializedIdentity {
        mspid: msp_id.to_owned(),
        id_bytes: certificate.to_pem().into(),
    };
    config.identify(&identity.encode_to_vec())
}

pub(crate) fn is_revoked(config: &Bundle, msp_id: &str, certificate: &Certificate) -> bool {
    matches!(
        validate(config, msp_id, certificate),
        Err(IdentityError::Invalid {
            rule: BrokenRule::Revoked,
            ..
        })
    )
}

fn is_root(ca: &Certificate) -> bool {
    ca.is_signed_by(ca)
}

/// Returns the shortest chain of CAs of `leaf`, from its issuer to a root. A root therefore takes precedence over its
/// cross-certificate. Otherwise, earlier entries of `cas` do.
pub(crate) fn issuers(
    cas: &[Arc<Certificate>],
    leaf: &Certificate,
) -> Result<Vec<Arc<Certificate>>, Failure> {
    let mut unused: Vec<_> = cas.iter().collect();
    let mut chains = VecDeque::from([Vec::<&Arc<Certificate>>::new()]);
    let mut last = leaf;
    while let Some(chain) = chains.pop_front() {
        last = chain.last().map_or(leaf, |ca| ca);
        for ca in unused.extract_if(.., |ca| last.is_signed_by(ca)) {
            let longer = [&chain[..], &[ca]].concat();
            if is_root(ca) {
                return Ok(longer.into_iter().cloned().collect());
            }
            chains.push_back(longer);
        }
    }
    let fault = cas.iter().find_map(|ca| signature_fault(last, ca));
    Err(fault.unwrap_or_else(|| {
        Failure::new(format!("the certificate of the CA {} is missing", last.issuer()))
            .hint("also pass the certificates of all CAs up to the root")
    }))
}

/// Explains why `ca` does not verify `certificate`, if it has the issuer's name.
pub(crate) fn signature_fault(certificate: &Certificate, ca: &Certificate) -> Option<Failure> {
    if certificate.issuer() != ca.subject() || certificate.is_signed_by(ca) {
        return None;
    }
    let (cause, hint) = if !ca.may_issue() {
        (
            "it lacks CA:TRUE or keyCertSign",
            "have the CA's certificate issued with both",
        )
    } else if certificate
        .der()
        .windows(RSA_PSS.len())
        .any(|bytes| bytes == RSA_PSS)
    {
        (
            "it has another key, or the RSA-PSS salt is not as long as the digest",
            "have the certificate issued again; with OpenSSL, add -sigopt rsa_pss_saltlen:digest",
        )
    } else {
        (
            "it has another key, or the signature algorithm is not supported",
            "use the CA certificate with the signing key, and SHA-256 or longer; after joining a channel, change \
             a CA's key with ordain config replace-ca",
        )
    };
    let text = format!(
        "the CA {} does not verify {}: {cause}",
        ca.subject(),
        certificate.subject()
    );
    Some(Failure::new(text).hint(hint))
}

/// Returns the only issuing CA in `cas`, followed by its issuers. Issuers in `known` take precedence.
pub(crate) fn single(
    cas: &[Arc<Certificate>],
    known: &[Arc<Certificate>],
) -> Result<Vec<Arc<Certificate>>, Failure> {
    let is_parent = |ca: &Certificate| {
        cas.iter()
            .any(|other| other.public_key() != ca.public_key() && other.is_signed_by(ca))
    };
    let is_cross_certificate = |ca: &Certificate| {
        !is_root(ca)
            && cas
                .iter()
                .any(|root| root.public_key() == ca.public_key() && is_root(root))
    };
    let mut issuing: Vec<_> = cas
        .iter()
        .filter(|ca| ca.may_issue() && !is_parent(ca) && !is_cross_certificate(ca))
        .cloned()
        .collect();
    issuing.dedup_by(|one, other| one.public_key() == other.public_key());
    let [ca] = &issuing[..] else {
        return Err(Failure::new(format!(
            "expected one issuing CA, found {}",
            issuing.len()
        )));
    };
    if !is_root(ca) {
        let parents = issuers(&[known, cas].concat(), ca)?;
        issuing.extend(parents);
    }
    Ok(issuing)
}

/// Returns the files in `paths`, and the `.pem` and `.crt` files in its directories.
pub(crate) fn certificate_files(paths: Vec<PathBuf>) -> Result<Vec<PathBuf>, Failure> {
    files_below(paths, |file| has_extension(file, &["pem", "crt"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a certificate for each letter: a root, its intermediate CA, or an unrelated TLS root.
    fn cas(letters: &str) -> Vec<Arc<Certificate>> {
        let msp = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/tools/crypto/rich-msp");
        let file = |letter| match letter {
            'r' => "cacerts/b-root.pem",
            'i' => "intermediatecerts/ica.pem",
            _ => "tlscacerts/tls.pem",
        };
        letters
            .chars()
            .map(|letter| read(&msp.join(file(letter))).unwrap().remove(0))
            .collect()
    }

    #[test]
    fn chain_leads_from_the_only_issuing_ca_to_its_root() {
        for (given, known, expected) in [
            ("r", "", Some("r")),
            ("ri", "", Some("ir")),
            ("iir", "", Some("ir")),
            ("i", "tr", Some("ir")),
            ("i", "t", None),
            ("rt", "", None),
            ("", "r", None),
        ] {
            assert_eq!(
                single(&cas(given), &cas(known)).ok(),
                expected.map(cas),
                "{given} {known}"
            );
        }
    }

    #[test]
    fn certificate_is_read_in_every_encoding_unless_truncated() {
        let (root, file) = (cas("r").remove(0), tempfile::NamedTempFile::new().unwrap());
        let pem = root.to_pem();
        for (content, count) in [
            (root.der().to_vec(), Some(1)),
            (STANDARD.encode(root.der()).into_bytes(), Some(1)),
            (format!("# note\n{}{pem}", pem.trim()).into_bytes(), Some(2)),
            (format!("{pem}{}", &pem[..100]).into_bytes(), None),
            (Vec::new(), None),
        ] {
            std::fs::write(&file, content).unwrap();
            assert_eq!(
                read(file.path()).ok(),
                count.map(|count| vec![Arc::clone(&root); count])
            );
        }
    }
}
