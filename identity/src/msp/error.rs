//! MSP and identity errors.

use crate::certificate::CertificateError;
use crate::chain::ChainError;
use crate::idemix::IdemixError;
use crate::key::KeyAlgorithm;

/// An error from setting up an MSP.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MspError {
    /// An unknown type, or an Idemix definition that was given to [`Msp::new`](super::Msp::new).
    #[error("msp type {found} is not supported here; expected X.509 (0) or Idemix (1)")]
    Type { found: i32 },
    /// The definition of an Idemix MSP is invalid.
    #[error("msp {msp_id}: {source}")]
    Idemix { msp_id: String, source: IdemixError },
    /// The settings do not decode.
    #[error("cannot decode MSP settings")]
    Malformed,
    /// The MSP ID is empty.
    #[error("msp has no name")]
    NoName,
    /// The hash function for chain identifiers is unknown.
    #[error("msp {msp_id}: identity hash {found:?} is not known")]
    IdentityHash { msp_id: String, found: String },
    #[error("msp {msp_id}: no root certificate")]
    NoRoot { msp_id: String },
    /// A certificate cannot be parsed.
    #[error("msp {msp_id}: entry {entry} of {list}: {source}")]
    Certificate {
        msp_id: String,
        /// The settings field that contains the certificate.
        list: &'static str,
        /// Zero-based index in the field.
        entry: usize,
        source: CertificateError,
    },
    /// A certificate in the settings does not have exactly one chain to a root.
    #[error("msp {msp_id}: {list}: {source}")]
    Chain {
        msp_id: String,
        /// The settings field that contains the certificate.
        list: &'static str,
        source: ChainError,
    },
    /// A revocation list cannot be parsed.
    #[error("msp {msp_id}: entry {entry} of revocation_list is neither PEM nor DER")]
    RevocationList {
        msp_id: String,
        /// Zero-based index in the field.
        entry: usize,
    },
    /// A certificate listed as a CA is invalid.
    #[error("msp {msp_id}: {list}: CA certificate {subject} {fault}")]
    Authority {
        msp_id: String,
        /// The settings field that contains the certificate.
        list: &'static str,
        subject: String,
        fault: AuthorityFault,
    },
    /// An organizational unit names a certificate that is not a root or intermediate of the MSP.
    #[error(
        "msp {msp_id}: organizational unit {unit:?} specifies a certifier that is not a root or intermediate CA"
    )]
    Certifier { msp_id: String, unit: String },
    /// Below level 1.4.3 node OUs need both a client and a peer unit.
    #[error("msp {msp_id}: node OUs must define both a client OU and a peer OU")]
    NodeOus { msp_id: String },
    /// No identity can be an admin of the MSP.
    #[error("msp {msp_id}: no admin certificate and no admin node OU")]
    NoAdmin { msp_id: String },
    /// An admin certificate is not valid.
    #[error("msp {msp_id}: admins: {source}")]
    Admin { msp_id: String, source: IdentityError },
    /// Node OUs are enabled, but an admin certificate has neither the client OU nor the admin OU.
    #[error("msp {msp_id}: admins: {subject} has neither the client OU nor the admin OU")]
    AdminUnit { msp_id: String, subject: String },
}

/// A fault in a CA certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthorityFault {
    /// basicConstraints does not set CA.
    #[error("is not a CA")]
    NotAuthority,
    #[error("has no subject key identifier")]
    NoKeyId,
    /// The certificate is revoked, or its revocation status is unknown.
    #[error("is not usable: {0}")]
    Revocation(BrokenRule),
}

/// An error from parsing or validating an identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The bytes are not a `SerializedIdentity`.
    #[error("creator is not a serialized identity")]
    Malformed,
    /// No organisation of the channel has this MSP ID.
    #[error("msp {msp_id:?} is not known")]
    UnknownMsp {
        /// The MSP ID that the identity claims.
        msp_id: String,
    },
    /// The identity belongs to a different MSP.
    #[error("identity belongs to msp {found}, not {expected}")]
    OtherMsp { expected: String, found: String },
    /// The certificate cannot be parsed.
    #[error("certificate of an identity of msp {msp_id}: {source}")]
    Certificate {
        msp_id: String,
        source: CertificateError,
    },
    /// There is not exactly one chain to a root of the MSP.
    #[error("msp {msp_id}: {source}")]
    Chain { msp_id: String, source: ChainError },
    /// An identity of an Idemix MSP is malformed, invalid or not usable here.
    #[error("msp {msp_id}: {source}")]
    Idemix { msp_id: String, source: IdemixError },
    /// The certificate violates a validity rule.
    #[error("msp {msp_id}, certificate {subject}: {rule}")]
    Invalid {
        msp_id: String,
        subject: String,
        rule: BrokenRule,
    },
}

/// A validity rule that an identity certificate violates (`docs/spec/rules.md` §10.2).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokenRule {
    /// The key is RSA, or is Ed25519 at an MSP level below 3.0.
    #[error("{0:?} keys are not allowed for identities on this channel")]
    KeyAlgorithm(KeyAlgorithm),
    /// The certificate is a CA certificate.
    #[error("a CA certificate cannot be used as an identity")]
    Authority,
    /// The certificate is itself a root.
    #[error("a root certificate cannot be used as an identity")]
    NoIssuer,
    /// The issuer has subordinate CAs.
    #[error("issuer {issuer} has subordinate CAs and may not issue identities")]
    InnerIssuer {
        /// Subject of the issuer.
        issuer: String,
    },
    /// The certificate is listed in a revocation list of its issuer.
    #[error("revoked")]
    Revoked,
    /// A revocation list has no authority key identifier, so any certificate might be revoked.
    #[error("a revocation list of the MSP has no authority key identifier")]
    UnnamedRevocationList,
    /// None of the MSP's organizational unit identifiers matches.
    #[error("none of the OUs {units:?} matches an OU identifier (name and certifier) required by the MSP")]
    Unit {
        /// The certificate's organizational units.
        units: Vec<String>,
    },
    /// A node OU names a CA other than the issuer.
    #[error("node OU {unit:?} requires a different issuing CA")]
    NodeOuCertifier { unit: String },
    /// The certificate does not have exactly one node OU.
    #[error(
        "{found} of the certificate's OUs map to a role, expected exactly one (usually client, peer, admin \
         or orderer, in lower case)"
    )]
    NodeOuCount { found: usize },
}
