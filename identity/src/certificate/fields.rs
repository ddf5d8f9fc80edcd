//! The signed fields of a certificate, as either parser returns them.

use x509_parser::certificate::X509CertificateParser;
use x509_parser::extensions::X509Extension;
use x509_parser::nom::Parser as _;
use x509_parser::x509::{AlgorithmIdentifier, SubjectPublicKeyInfo, X509Name};

use super::CertificateError;

pub struct Fields<'a> {
    pub is_version_3: bool,
    pub(crate) serial: &'a [u8],
    pub(crate) algorithm: AlgorithmIdentifier<'a>,
    pub(crate) issuer: X509Name<'a>,
    /// Start and end in Unix seconds.
    pub(crate) validity: (i64, i64),
    pub(crate) subject: X509Name<'a>,
    pub key: SubjectPublicKeyInfo<'a>,
    /// Empty before version 3.
    pub extensions: Vec<X509Extension<'a>>,
}

impl<'a> Fields<'a> {
    /// Parses a whole certificate under the legacy rules.
    pub(super) fn read_legacy(der: &'a [u8]) -> Result<Self, CertificateError> {
        let (_, parsed) = X509CertificateParser::new()
            .parse(der)
            .map_err(|_| CertificateError::Malformed)?;
        let tbs = parsed.tbs_certificate;
        Ok(Self {
            extensions: match tbs.version.0 {
                0 | 1 => Vec::new(),
                2 => tbs.extensions().to_vec(),
                _ => return Err(CertificateError::Malformed),
            },
            is_version_3: tbs.version.0 == 2,
            serial: tbs.raw_serial(),
            algorithm: parsed.signature_algorithm,
            issuer: tbs.issuer,
            validity: (
                tbs.validity.not_before.timestamp(),
                tbs.validity.not_after.timestamp(),
            ),
            subject: tbs.subject,
            key: tbs.subject_pki,
        })
    }
}
