//! Certificate revocation lists.

use std::collections::HashSet;

use x509_parser::asn1_rs::FromDer as _;
use x509_parser::extensions::ParsedExtension;
use x509_parser::revocation_list::CertificateRevocationList;

use super::certificate::Certificate;
use super::pem;
use super::signature_algorithm::SignatureAlgorithm;

const PEM_BEGIN: &[u8] = b"-----BEGIN X509 CRL-----";

/// The relevant parts of a revocation list. Its dates are ignored: a revocation applies as soon as the list is in the
/// configuration (`docs/spec/rules.md` §10.2).
#[derive(Debug)]
pub(crate) struct RevocationList {
    /// `None` if the list has no such identifier, which invalidates every identity of the MSP.
    authority_key_id: Option<Box<[u8]>>,
    serials: HashSet<Box<[u8]>>,
    signed: Box<[u8]>,
    algorithm: SignatureAlgorithm,
    signature: Box<[u8]>,
}

/// The revocation status of a certificate according to an MSP's lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Unlisted,
    Revoked,
    /// A list does not identify its CA, so the status cannot be determined.
    Unknown,
}

impl RevocationList {
    /// Parses DER or PEM. PEM input must start with the BEGIN line.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let block = bytes
            .starts_with(PEM_BEGIN)
            .then(|| pem::first_block(bytes))
            .flatten();
        let der = block.as_deref().unwrap_or(bytes);
        let (rest, list) = CertificateRevocationList::from_der(der).ok()?;
        if !rest.is_empty() {
            return None;
        }
        let serials = list
            .iter_revoked_certificates()
            .map(|entry| trimmed(entry.raw_serial()).into());
        Some(Self {
            authority_key_id: list.extensions().iter().find_map(|extension| {
                let ParsedExtension::AuthorityKeyIdentifier(id) = extension.parsed_extension() else {
                    return None;
                };
                // An identifier without a key ID matches no CA.
                Some(
                    id.key_identifier
                        .as_ref()
                        .map_or_else(Box::default, |id| id.0.into()),
                )
            }),
            serials: serials.collect(),
            signed: list.tbs_cert_list.as_ref().into(),
            algorithm: SignatureAlgorithm::read(&list.signature_algorithm),
            signature: list.signature_value.data.as_ref().into(),
        })
    }

    /// The part that is signed, in DER.
    pub(crate) fn signed(&self) -> &[u8] {
        &self.signed
    }

    /// True when `issuer` signed this list and the list names `certificate`.
    fn revokes(&self, certificate: &Certificate, issuer: &Certificate) -> bool {
        self.serials.contains(certificate.serial())
            && issuer.has_signed(self.algorithm, &self.signed, &self.signature)
    }
}

/// Searches `lists` in order for `certificate`, issued by `issuer`. Skips lists that name the issuer but are signed by
/// another key.
pub(crate) fn look_up(lists: &[RevocationList], certificate: &Certificate, issuer: &Certificate) -> Verdict {
    for list in lists {
        let Some(ca) = &list.authority_key_id else {
            return Verdict::Unknown;
        };
        if issuer.subject_key_id() == Some(ca) && list.revokes(certificate, issuer) {
            return Verdict::Revoked;
        }
    }
    Verdict::Unlisted
}

fn trimmed(serial: &[u8]) -> &[u8] {
    let start = serial.iter().position(|byte| *byte != 0).unwrap_or(serial.len());
    &serial[start..]
}

#[cfg(test)]
mod tests;
