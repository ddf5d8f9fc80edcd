//! ML-DSA keys (FIPS 204), which only committed configs may have (`docs/spec/rules.md` §8.7).

use aws_lc_rs::signature::{self as aws, ParsedPublicKey};
use x509_parser::x509::AlgorithmIdentifier;

use super::der::{self, BIT_STRING, OBJECT_IDENTIFIER, SEQUENCE};

/// 2.16.840.1.101.3.4.3
const NIST_SIGNATURES: [u8; 8] = [0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x03];

/// A parameter set. The values are the last arcs of the identifiers, which name both keys and signatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MlDsa {
    Set44 = 17,
    Set65,
    Set87,
}

impl MlDsa {
    /// Returns `None` for another algorithm, and for an identifier with parameters.
    pub(crate) fn read(algorithm: &AlgorithmIdentifier<'_>) -> Option<Self> {
        let last_arc = algorithm.algorithm.as_bytes().strip_prefix(&NIST_SIGNATURES)?;
        let is_named = |set: &Self| last_arc == [*set as u8] && algorithm.parameters.is_none();
        [Self::Set44, Self::Set65, Self::Set87].into_iter().find(is_named)
    }

    /// Returns `None` if the key has the wrong length.
    pub(super) fn parse_key(self, raw: &[u8]) -> Option<ParsedPublicKey> {
        let algorithm = match self {
            Self::Set44 => &aws::ML_DSA_44,
            Self::Set65 => &aws::ML_DSA_65,
            Self::Set87 => &aws::ML_DSA_87,
        };
        // The library guesses the format, and could mistake a crafted raw key for a `SubjectPublicKeyInfo`.
        let id = der::encode(OBJECT_IDENTIFIER, &[&NIST_SIGNATURES, &[self as u8]]);
        let (id, key) = (
            der::encode(SEQUENCE, &[&id]),
            der::encode(BIT_STRING, &[&[0], raw]),
        );
        ParsedPublicKey::new(algorithm, der::encode(SEQUENCE, &[&id, &key])).ok()
    }
}
