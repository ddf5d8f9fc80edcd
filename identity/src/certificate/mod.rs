//! X.509 certificates: parsing, comparison, issuer checks and low-S normalization.

mod fields;
mod parts;
mod releases;

use std::fmt;
use std::ops::Range;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use x509_parser::asn1_rs::{Any, Tag};
use x509_parser::oid_registry::{OID_X509_COMMON_NAME, OID_X509_ORGANIZATIONAL_UNIT};
use x509_parser::x509::{SubjectPublicKeyInfo, X509Name};

use super::der;
use super::ecdsa::{Curve, Pair};
use super::extensions::Extensions;
use super::go_reader::{self, GoFault};
use super::key::{KeyAlgorithm, PublicKey};
use super::ml_dsa::MlDsa;
use super::pem;
use super::signature_algorithm::SignatureAlgorithm;
use super::verified::Verified;
pub(crate) use fields::Fields;
pub use parts::{Parts, right_aligned};
pub use releases::ReleaseFault;
pub use releases::has_only_text;

/// The types of name attribute that Go 1.26 accepts. Go 1.27 accepts any type.
const TEXT_TYPES: [Tag; 6] = [
    Tag::Utf8String,
    Tag::PrintableString,
    Tag::NumericString,
    Tag::Ia5String,
    Tag::T61String,
    Tag::BmpString,
];

/// An error from parsing a certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    /// There is no PEM block.
    #[error("no PEM block found")]
    NotPem,
    /// The certificate is in DER instead of PEM.
    #[error("expected PEM, found DER; convert the file with: openssl x509 -inform DER -in OLD -out NEW")]
    Der,
    /// The input is not a strict DER certificate, or has trailing bytes.
    #[error("not a valid DER-encoded X.509 certificate")]
    Malformed,
    /// The two signature algorithm fields differ.
    #[error("inner and outer signature algorithms do not match")]
    AlgorithmMismatch,
    /// A name holds a string with illegal characters.
    #[error("the certificate contains a malformed name")]
    Name,
    #[error("duplicate extension {oid}")]
    DuplicateExtension { oid: String },
    /// A recognized extension is malformed.
    #[error("extension {oid} is malformed")]
    MalformedExtension { oid: String },
    /// The public key is invalid, or its type is not allowed in this position.
    #[error("unsupported or invalid public key")]
    PublicKey,
    /// The certificate is accepted only in committed blocks.
    #[error("Fabric cannot parse the certificate: {0}; have the CA issue it again")]
    Go(GoFault),
    /// Only some supported Fabric releases accept the certificate.
    #[error(transparent)]
    Release(ReleaseFault),
}

pub struct Certificate {
    der: Bytes,
    subject: Range<usize>,
    issuer: Range<usize>,
    tbs: Range<usize>,
    subject_text: String,
    issuer_text: String,
    common_name: String,
    organizational_units: Vec<String>,
    serial: Box<[u8]>,
    is_version_3: bool,
    not_before: i64,
    not_after: i64,
    public_key: PublicKey,
    extensions: Extensions,
    signature_algorithm: SignatureAlgorithm,
    signature: Box<[u8]>,
    verified: Verified,
    /// Set if only the legacy parser accepts the certificate.
    go_fault: Option<GoFault>,
    release_fault: Option<ReleaseFault>,
    /// Whether neither Go 1.26 nor the legacy parser can use the certificate.
    needs_go_1_27: bool,
}

impl Certificate {
    /// Parses the first PEM block, ignoring its label.
    pub fn from_pem(text: &[u8]) -> Result<Self, CertificateError> {
        let not_pem = || match Self::from_der(text) {
            Ok(_) => CertificateError::Der,
            Err(_) => CertificateError::NotPem,
        };
        if let Some(der) = pem::first_block_in_go(text) {
            return Self::from_der(&der);
        }
        let legacy = Self::from_der(&pem::first_block(text).ok_or_else(not_pem)?)?;
        Ok(Self {
            go_fault: Some(GoFault::Form("PEM header or final line ending")),
            ..legacy
        })
    }

    /// Returns the content of a certificate file as PEM, converting DER if necessary. Returns `None` for other files,
    /// such as notes stored next to a certificate.
    pub fn pem_text(file: &[u8]) -> Option<String> {
        match pem::first_block(file) {
            Some(_) => Some(String::from_utf8_lossy(file).into_owned()),
            None => Self::from_der(file).ok().map(|certificate| certificate.to_pem()),
        }
    }

    /// Parses DER without trailing bytes.
    pub fn from_der(der: &[u8]) -> Result<Self, CertificateError> {
        let der = Bytes::copy_from_slice(der);
        let parts = Parts::split(&der).ok_or(CertificateError::Malformed)?;
        crate::work::count(|work| &mut work.certificates);
        if parts.inner_algorithm() != Some(parts.algorithm) {
            return Err(CertificateError::AlgorithmMismatch);
        }
        let as_legacy = |fault| {
            let legacy = Self::new(&der, &parts, &Fields::read_legacy(&der)?)?;
            let go_fault = Some(fault);
            Ok(Self { go_fault, ..legacy })
        };
        let as_go = go_reader::read(parts.tbs).and_then(|fields| {
            let parsed =
                Self::new(&der, &parts, &fields).map_err(|_| GoFault::Form("key, name or extension"))?;
            Ok((
                parsed,
                has_only_text(&fields.subject) && has_only_text(&fields.issuer),
            ))
        });
        match as_go {
            Ok((parsed, true)) => Ok(parsed),
            // The two parsers read such names differently, and committed blocks must keep their verdicts.
            Ok((parsed, false)) => as_legacy(GoFault::NameType).or(Ok(Self {
                needs_go_1_27: true,
                ..parsed
            })),
            Err(fault) => as_legacy(fault),
        }
    }

    fn new(der: &Bytes, parts: &Parts<'_>, parsed: &Fields<'_>) -> Result<Self, CertificateError> {
        // Every name must be well formed, although the issuer's attributes are not used.
        texts(&parsed.issuer, &OID_X509_COMMON_NAME)?;
        let locate = |part: &[u8]| subslice_range(der, part).ok_or(CertificateError::Malformed);
        Ok(Self {
            subject: locate(parsed.subject.as_raw())?,
            issuer: locate(parsed.issuer.as_raw())?,
            tbs: locate(parts.tbs)?,
            subject_text: parsed.subject.to_string(),
            issuer_text: parsed.issuer.to_string(),
            common_name: texts(&parsed.subject, &OID_X509_COMMON_NAME)?
                .pop()
                .unwrap_or_default(),
            organizational_units: texts(&parsed.subject, &OID_X509_ORGANIZATIONAL_UNIT)?,
            serial: without_leading_zeros(parsed.serial).into(),
            is_version_3: parsed.is_version_3,
            not_before: parsed.validity.0,
            not_after: parsed.validity.1,
            public_key: public_key(&parsed.key).ok_or(CertificateError::PublicKey)?,
            extensions: Extensions::read(&parsed.extensions)?,
            signature_algorithm: SignatureAlgorithm::read(&parsed.algorithm),
            signature: parts.signature.clone(),
            verified: Verified::default(),
            der: der.clone(),
            go_fault: None,
            release_fault: ReleaseFault::find(parsed),
            needs_go_1_27: MlDsa::read(&parsed.key.algorithm).is_some(),
        })
    }

    /// Checks that Go parses the certificate.
    pub fn check_go_parses(&self) -> Result<(), CertificateError> {
        self.go_fault
            .clone()
            .map(CertificateError::Go)
            .map_or(Ok(()), Err)
    }

    /// Whether Go 1.27 parses the certificate, but it was read by the legacy parser because of the types in its names.
    pub(super) fn has_only_name_type_fault(&self) -> bool {
        self.go_fault == Some(GoFault::NameType)
    }

    /// Whether the certificate has an ML-DSA key, or a form that only Go 1.27 parses. Ordain 0.8.0 rejects its holder.
    pub fn needs_go_1_27(&self) -> bool {
        self.needs_go_1_27
    }

    /// Rejects the forms that only some supported Fabric releases accept. Must not decide whether a block is valid.
    pub fn check_releases_agree(&self) -> Result<(), CertificateError> {
        self.release_fault
            .map(CertificateError::Release)
            .map_or(Ok(()), Err)
    }

    /// Checks that the certificate's structure and extensions parse under the legacy rules.
    pub fn check_legacy_parses(&self) -> Result<(), CertificateError> {
        Extensions::read(&Fields::read_legacy(&self.der)?.extensions).map(drop)
    }

    /// Rejects a key of an unknown type, which only TLS certificates may have.
    pub(crate) fn with_known_key(self) -> Result<Self, CertificateError> {
        match self.public_key.algorithm() {
            KeyAlgorithm::Unknown => Err(CertificateError::PublicKey),
            _ => Ok(self),
        }
    }

    pub fn der(&self) -> &Bytes {
        &self.der
    }

    /// The certificate as a PEM block.
    pub fn to_pem(&self) -> String {
        pem::encode("CERTIFICATE", &self.der)
    }

    pub fn public_key(&self) -> &PublicKey {
        &self.public_key
    }

    /// Returns true if the certificate's key or its issuer's key is Ed25519. BFT rejects consenters with such
    /// certificates (`docs/spec/rules.md` §10.3).
    pub fn uses_ed25519(&self) -> bool {
        self.public_key.algorithm() == KeyAlgorithm::Ed25519
            || self.signature_algorithm == SignatureAlgorithm::Ed25519
    }

    /// The subject in human-readable form.
    pub fn subject(&self) -> &str {
        &self.subject_text
    }

    /// The issuer in human-readable form.
    pub fn issuer(&self) -> &str {
        &self.issuer_text
    }

    /// The subject's last common name, or an empty string.
    pub fn common_name(&self) -> &str {
        &self.common_name
    }

    /// The subject's organizational units, in order.
    pub fn organizational_units(&self) -> &[String] {
        &self.organizational_units
    }

    /// Start of the validity period.
    pub fn valid_from(&self) -> SystemTime {
        system_time(self.not_before)
    }

    /// End of the validity period, inclusive.
    pub fn expires_at(&self) -> SystemTime {
        system_time(self.not_after)
    }

    /// Returns true if basicConstraints marks the certificate as a CA.
    pub fn is_ca(&self) -> bool {
        self.extensions
            .basic_constraints
            .as_ref()
            .is_some_and(|found| found.ca)
    }

    /// The subject key identifier, if present.
    pub fn subject_key_id(&self) -> Option<&[u8]> {
        self.extensions.subject_key_id.as_deref()
    }

    /// The serial number, big-endian without leading zeros.
    pub fn serial(&self) -> &[u8] {
        &self.serial
    }

    /// The serial number in decimal.
    pub fn serial_decimal(&self) -> String {
        decimal(&self.serial)
    }

    pub(crate) fn raw_subject(&self) -> &[u8] {
        &self.der[self.subject.clone()]
    }

    pub(crate) fn raw_issuer(&self) -> &[u8] {
        &self.der[self.issuer.clone()]
    }

    /// The raw value of the subjectAltName extension.
    pub(crate) fn raw_subject_names(&self) -> Option<&[u8]> {
        self.extensions.subject_names.as_ref().map(|(raw, _)| &**raw)
    }

    /// Returns the start and end of the validity period in Unix seconds.
    pub(crate) fn validity(&self) -> (i64, i64) {
        (self.not_before, self.not_after)
    }

    pub fn extensions(&self) -> &Extensions {
        &self.extensions
    }

    pub fn signature_algorithm(&self) -> SignatureAlgorithm {
        self.signature_algorithm
    }

    /// Returns true if `issuer` may issue certificates and its key produced the signature. Does not check names or
    /// validity periods.
    pub fn is_signed_by(&self, issuer: &Self) -> bool {
        let key = &issuer.public_key;
        let verify = || {
            self.signature_algorithm
                .verify(key, self.raw_tbs(), &self.signature)
        };
        issuer.may_issue() && self.verified.with(key, verify)
    }

    pub fn is_self_signed_ca(&self) -> bool {
        self.is_ca() && self.is_signed_by(self)
    }

    /// Returns true if the certificate may act as an issuer. A version 3 certificate needs CA = true. CA = false
    /// forbids issuing in any version. A keyUsage extension must include certSign.
    pub fn may_issue(&self) -> bool {
        let by_constraints = match &self.extensions.basic_constraints {
            Some(constraints) => constraints.ca,
            None => !self.is_version_3,
        };
        by_constraints && !self.extensions.forbids_issuing
    }

    /// The part that the issuer signed.
    pub fn raw_tbs(&self) -> &[u8] {
        &self.der[self.tbs.clone()]
    }

    /// Returns the certificate with its signature normalized to low S, given the issuer's key. Returns `None` if no
    /// change is needed.
    pub(crate) fn with_low_s(&self, issuer: &PublicKey) -> Option<Self> {
        let lowered = Pair::read(&self.signature)?.to_low_s_der(issuer.curve()?)?;
        if *lowered == *self.signature {
            return None;
        }
        let parts = Parts::split(&self.der)?;
        let signature = der::encode(der::BIT_STRING, &[&[0], &lowered]);
        let rewritten = der::encode(der::SEQUENCE, &[parts.tbs, parts.algorithm, &signature]);
        Some(Self {
            go_fault: self.go_fault.clone(),
            ..Self::from_der(&rewritten).ok()?
        })
    }
}

impl PartialEq for Certificate {
    fn eq(&self, other: &Self) -> bool {
        self.der == other.der
    }
}

impl Eq for Certificate {}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Certificate({})", self.subject_text)
    }
}

/// Returns the range of the subslice `part` within `whole`.
fn subslice_range(whole: &[u8], part: &[u8]) -> Option<Range<usize>> {
    let start = part.as_ptr().addr().checked_sub(whole.as_ptr().addr())?;
    let end = start.checked_add(part.len()).filter(|end| *end <= whole.len())?;
    Some(start..end)
}

/// Formats a big-endian number of any length in decimal.
fn decimal(number: &[u8]) -> String {
    x509_parser::num_bigint::BigUint::from_bytes_be(number).to_string()
}

fn without_leading_zeros(number: &[u8]) -> &[u8] {
    let start = number.iter().position(|byte| *byte != 0).unwrap_or(number.len());
    &number[start..]
}

fn system_time(unix_seconds: i64) -> SystemTime {
    let distance = Duration::from_secs(unix_seconds.unsigned_abs());
    let moved = if unix_seconds < 0 {
        SystemTime::UNIX_EPOCH.checked_sub(distance)
    } else {
        SystemTime::UNIX_EPOCH.checked_add(distance)
    };
    // X.509 years have four digits, which every supported system can represent.
    moved.unwrap_or(SystemTime::UNIX_EPOCH)
}

/// Returns all values of one attribute. All other text attributes must also be well formed.
fn texts(
    name: &X509Name<'_>,
    wanted: &x509_parser::asn1_rs::Oid<'_>,
) -> Result<Vec<String>, CertificateError> {
    let mut found = Vec::new();
    for attribute in name
        .iter_attributes()
        .filter(|one| TEXT_TYPES.contains(&one.attr_value().tag()))
    {
        let text = text(attribute.attr_value()).ok_or(CertificateError::Name)?;
        if attribute.attr_type() == wanted {
            found.push(text);
        }
    }
    Ok(found)
}

pub fn text(value: &Any<'_>) -> Option<String> {
    let ascii = |legal: fn(u8) -> bool| {
        let bytes = value.data;
        bytes
            .iter()
            .copied()
            .all(legal)
            .then(|| bytes.iter().copied().map(char::from).collect())
    };
    match value.tag() {
        Tag::Utf8String => std::str::from_utf8(value.data).ok().map(str::to_owned),
        Tag::PrintableString => ascii(is_printable),
        Tag::NumericString => ascii(|byte| byte.is_ascii_digit() || byte == b' '),
        Tag::Ia5String => ascii(|byte| byte.is_ascii()),
        // T.61 is treated as Latin-1, in which each byte is a code point.
        Tag::T61String => ascii(|_| true),
        Tag::BmpString => utf16(value.data),
        _ => None,
    }
}

/// Returns true for `PrintableString` characters, and for `*` and `&`, which old CAs use.
fn is_printable(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b" '()+,-./:=?*&".contains(&byte)
}

fn utf16(bytes: &[u8]) -> Option<String> {
    let (units, rest) = bytes.as_chunks::<2>();
    let units: Vec<u16> = units.iter().copied().map(u16::from_be_bytes).collect();
    String::from_utf16(&units).ok().filter(|_| rest.is_empty())
}

const ED25519: [u8; 3] = [0x2b, 0x65, 0x70];
const EC_PUBLIC_KEY: [u8; 7] = [0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];
const RSA_ENCRYPTION: [u8; 9] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01];

pub(super) fn public_key(info: &SubjectPublicKeyInfo<'_>) -> Option<PublicKey> {
    let parameters = info.algorithm.parameters.as_ref();
    let key = &info.subject_public_key.data;
    let oid = info.algorithm.algorithm.as_bytes();
    if oid == ED25519 {
        return PublicKey::ed25519(key).filter(|_| parameters.is_none());
    }
    if oid == EC_PUBLIC_KEY {
        let curve = parameters.filter(|any| any.tag() == Tag::Oid)?.data;
        return PublicKey::ecdsa(Curve::from_oid(curve)?, key);
    }
    if oid == RSA_ENCRYPTION {
        return PublicKey::rsa(key).filter(|_| parameters.is_some_and(|any| any.tag() == Tag::Null));
    }
    // Go 1.26 reads a malformed ML-DSA key as a key of an unknown type.
    let ml_dsa = MlDsa::read(&info.algorithm).and_then(|set| PublicKey::ml_dsa(set, key));
    Some(ml_dsa.unwrap_or_else(|| PublicKey::unknown(key)))
}

/// Returns true for the identity key algorithms allowed at MSP level 1.4.3. Ed25519 requires level 3.0
/// (`docs/spec/rules.md` §10.2).
pub(crate) fn is_identity_key(algorithm: KeyAlgorithm, ed25519_allowed: bool) -> bool {
    algorithm.is_ecdsa() || ed25519_allowed && algorithm == KeyAlgorithm::Ed25519
}

#[cfg(test)]
mod tests;
