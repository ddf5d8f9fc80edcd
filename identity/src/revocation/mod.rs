//! Certificate revocation lists.

use std::collections::BTreeSet;
use std::sync::Arc;

use x509_parser::asn1_rs::FromDer as _;
use x509_parser::extensions::ParsedExtension;
use x509_parser::revocation_list::CertificateRevocationList;

use super::certificate::{Certificate, Parts};
use super::der::{INTEGER, Reader, SEQUENCE};
use super::ecdsa::Pair;
use super::go_reader::{self, GENERALIZED_TIME, RawExtension, UTC_TIME, each};
use super::signature_algorithm::SignatureAlgorithm;
use super::verified::Verified;
use super::{Dialect, pem};

const PEM_BEGIN: &[u8] = b"-----BEGIN X509 CRL-----";
pub const AUTHORITY_KEY_ID: &[u8] = &[0x55, 0x1d, 35];
/// Tag of a list's extensions.
pub const LIST_EXTENSIONS: u8 = 0xa0;

/// A revocation list, as each dialect that can parse it reads it. Never empty.
#[derive(Debug)]
pub struct RevocationList(Vec<Content>);

/// The relevant parts of a revocation list. Its dates are ignored: a revocation applies as soon as the list is in the
/// configuration (`docs/spec/rules.md` §10.2).
#[derive(Debug)]
struct Content {
    dialect: Dialect,
    /// `None` if the list has no such identifier, which invalidates every identity of the MSP. Empty if the identifier
    /// has no key ID.
    authority_key_id: Option<Box<[u8]>>,
    /// Not hashed, because a certificate's serial number can be long, and is looked up in every list.
    serials: BTreeSet<Box<[u8]>>,
    signed: Box<[u8]>,
    algorithm: SignatureAlgorithm,
    signature: Box<[u8]>,
    verified: Arc<Verified>,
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
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let block = bytes
            .starts_with(PEM_BEGIN)
            .then(|| pem::first_block(bytes))
            .flatten();
        let der = block.as_deref().unwrap_or(bytes);
        let mut contents: Vec<_> = Content::read(der)
            .into_iter()
            .chain(Content::read_legacy(der))
            .collect();
        if let [one, other] = &mut contents[..]
            && (&one.signed, one.algorithm, &one.signature)
                == (&other.signed, other.algorithm, &other.signature)
        {
            other.verified = Arc::clone(&one.verified);
        }
        (!contents.is_empty()).then_some(Self(contents))
    }

    /// Whether both dialects parse the list and attribute it to the same CA.
    pub fn is_unambiguous(&self) -> bool {
        matches!(&self.0[..], [one, other] if one.authority_key_id == other.authority_key_id)
    }

    pub fn is_signed_by(&self, issuer: &Certificate, dialect: Dialect) -> bool {
        let (list, key) = (self.content(dialect), issuer.public_key());
        let verify = || list.algorithm.verify_list(key, &list.signed, &list.signature);
        list.algorithm.is_supported(key, list.dialect) && list.verified.with(key, verify)
    }

    pub(crate) fn key_id(&self, dialect: Dialect) -> Option<&[u8]> {
        self.content(dialect).authority_key_id.as_deref()
    }

    /// Whether the list's authority key identifier refers to `issuer`.
    pub fn names(&self, issuer: &Certificate, dialect: Dialect) -> bool {
        let named = self.key_id(dialect);
        named.is_some() && named == issuer.subject_key_id()
    }

    /// Whether the list's entries revoke certificates of `issuer`.
    pub(crate) fn applies_to(&self, issuer: &Certificate, dialect: Dialect) -> bool {
        self.names(issuer, dialect) && self.is_signed_by(issuer, dialect)
    }

    pub(crate) fn is_unnamed(&self, dialect: Dialect) -> bool {
        self.key_id(dialect).is_none()
    }

    pub(crate) fn serials(&self, dialect: Dialect) -> &BTreeSet<Box<[u8]>> {
        &self.content(dialect).serials
    }

    /// A list that only one dialect parses applies in both.
    fn content(&self, dialect: Dialect) -> &Content {
        self.0
            .iter()
            .find(|content| content.dialect == dialect)
            .unwrap_or(&self.0[0])
    }
}

impl Content {
    /// Extracts the fields that Fabric uses. Does not validate the other fields.
    fn read(der: &[u8]) -> Option<Self> {
        let parts = Parts::split(der)?;
        let mut fields = Reader::new(parts.tbs).sequence()?;
        fields.read_optional(INTEGER);
        let (_algorithm, _issuer, _issued) = (fields.sequence()?, fields.sequence()?, fields.any()?);
        let _next = fields
            .read_optional(UTC_TIME)
            .or_else(|| fields.read_optional(GENERALIZED_TIME));
        let entries = Reader::new(fields.read_or(SEQUENCE, &[])?);
        let mut serials = each(entries, |entries| entries.sequence()?.read(INTEGER))?;
        // A negative number matches no certificate that Go parses.
        serials.retain(|serial| matches!(serial, [0..0x80, ..]));
        let extensions = Reader::new(fields.read_or(LIST_EXTENSIONS, &[])?).read_or(SEQUENCE, &[])?;
        let extensions = each(Reader::new(extensions), go_reader::extension)?;
        let algorithm = SignatureAlgorithm::read(&go_reader::algorithm(&mut Reader::new(parts.algorithm))?);
        Some(Self {
            dialect: Dialect::Fabric,
            authority_key_id: authority_key_id(&extensions),
            serials: serials.into_iter().map(|serial| trimmed(serial).into()).collect(),
            signed: parts.tbs.into(),
            algorithm,
            verified: Arc::default(),
            // Fabric re-encodes an ECDSA signature, which drops any data after its two numbers.
            signature: if algorithm.is_ecdsa() {
                Pair::read(&parts.signature)?.to_der().into()
            } else {
                parts.signature
            },
        })
    }

    fn read_legacy(der: &[u8]) -> Option<Self> {
        let (rest, list) = CertificateRevocationList::from_der(der).ok()?;
        if !rest.is_empty() {
            return None;
        }
        let serials = list
            .iter_revoked_certificates()
            .map(|entry| trimmed(entry.raw_serial()).into());
        Some(Self {
            dialect: Dialect::Legacy,
            authority_key_id: list.extensions().iter().find_map(|extension| {
                let ParsedExtension::AuthorityKeyIdentifier(id) = extension.parsed_extension() else {
                    return None;
                };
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
            verified: Arc::default(),
        })
    }
}

fn authority_key_id(extensions: &[RawExtension<'_>]) -> Option<Box<[u8]>> {
    const KEY_ID: u8 = 0x80;
    let found = extensions
        .iter()
        .find(|one| one.id.as_bytes() == AUTHORITY_KEY_ID)?;
    let mut fields = Reader::new(found.value).sequence()?;
    if fields.is_empty() {
        return Some(Box::default());
    }
    let (tag, id) = fields.any()?;
    Some(if tag == KEY_ID { id.into() } else { Box::default() })
}

/// Searches `lists` in order for `certificate`, issued by `issuer`. Skips lists that name the issuer but are signed by
/// another key.
pub(crate) fn look_up(
    lists: &[RevocationList],
    certificate: &Certificate,
    issuer: &Certificate,
    dialect: Dialect,
) -> Verdict {
    for list in lists {
        if list.is_unnamed(dialect) {
            return Verdict::Unknown;
        }
        if list.serials(dialect).contains(certificate.serial()) && list.applies_to(issuer, dialect) {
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
