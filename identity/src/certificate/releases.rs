//! The forms of certificates on which the supported Fabric releases disagree, because they are built with different
//! versions of Go (`docs/spec/rules.md` §8.6).

use aws_lc_rs::digest;
use x509_parser::extensions::{GeneralName, ParsedExtension, X509Extension};
use x509_parser::x509::X509Name;

use super::{Fields, TEXT_TYPES};
use crate::ml_dsa::MlDsa;
use crate::name_constraints::is_mapped;

/// The SHA-256 hashes of the `SubjectPublicKeyInfo` of compromised public CAs. Go 1.27.5 rejects every chain with one.
const DISTRUSTED_KEYS: [&str; 8] = [
    "43bffa19d6ef651451f6841e019931e96f6f2eaeff28ab4b6f1ce4576de2717b",
    "49dd353dc2b919a3770645117d0e60c16115e7d1bc259eefe734b00ea434fe5f",
    "5c0660a2b164910d8ff589c18e14552e9e0ec237dcefe2cb736d41a4811f81a0",
    "63ecefee431d49523bc1136c4e72d0206a477086caf606cd5cf025686c109cf8",
    "92c063d67e8f14db71d288e11266ffdaf69cbf115f7bab14f3bc2f68d25e0e30",
    "e0254c7fcdc265e2f0f8a428dabb75ab4ae039b4872d62f5ee57f0877d5a8a41",
    "ebed6475c2c2d80fcb199f3fe8dd6e6b3ce60b77eb15d4e42c3dec0c6f5b5105",
    "ec4ffa1ad0ac88081314b7aaffef6a91f97cd57291bb5ba686c5415f5eb4f6b6",
];

/// The reason that only some supported releases accept a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReleaseFault {
    #[error(
        "its subjectAltName or nameConstraints has an IPv4-mapped address such as ::ffff:10.0.0.1, which Fabric rejects since v2.5.17 and v3.1.6; have the CA issue it again with the plain IPv4 address"
    )]
    MappedAddress,
    #[error(
        "it has the key of a compromised public CA, which Fabric rejects since v2.5.17 and v3.1.6; remove it"
    )]
    DistrustedKey,
    #[error(
        "its subject or issuer has an attribute of a type that Fabric rejects before v2.5.17 and v3.1.6; have the CA issue it again with UTF8String attributes"
    )]
    NameType,
    #[error("it has an ML-DSA key, which not all supported Fabric releases can use; create an ECDSA key")]
    MlDsaKey,
}

impl ReleaseFault {
    pub(super) fn find(fields: &Fields<'_>) -> Option<Self> {
        let key_hash = hex::encode(digest::digest(&digest::SHA256, fields.key.raw));
        if fields.extensions.iter().any(has_mapped_address) {
            Some(Self::MappedAddress)
        } else if DISTRUSTED_KEYS.contains(&key_hash.as_str()) {
            Some(Self::DistrustedKey)
        } else if !has_only_text(&fields.subject) || !has_only_text(&fields.issuer) {
            Some(Self::NameType)
        } else {
            MlDsa::read(&fields.key.algorithm).map(|_| Self::MlDsaKey)
        }
    }
}

pub fn has_only_text(name: &X509Name<'_>) -> bool {
    name.iter_attributes()
        .all(|attribute| TEXT_TYPES.contains(&attribute.attr_value().tag()))
}

fn has_mapped_address(extension: &X509Extension<'_>) -> bool {
    match extension.parsed_extension() {
        ParsedExtension::SubjectAlternativeName(names) => {
            let mut names = names.general_names.iter();
            names.any(|name| matches!(name, GeneralName::IPAddress(address) if is_mapped(address)))
        }
        ParsedExtension::NameConstraints(constraints) => {
            let lists = [&constraints.permitted_subtrees, &constraints.excluded_subtrees];
            let mut subtrees = lists.into_iter().flatten().flatten();
            // A range is an address followed by its mask.
            let starts_mapped = |range: &[u8]| is_mapped(&range[..range.len() / 2]);
            subtrees.any(|tree| matches!(tree.base, GeneralName::IPAddress(range) if starts_mapped(range)))
        }
        _ => false,
    }
}
