//! What can be wrong with an MSP and with an identity.

use crate::identity::certificate::CertificateError;
use crate::identity::chain::ChainError;
use crate::identity::idemix::IdemixError;
use crate::identity::key::KeyAlgorithm;

/// Why settings make no MSP.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MspError {
    /// An unknown type, or an Idemix definition that was given to [`Msp::new`](super::Msp::new).
    #[error("msp type {found} is not supported here; the types are X.509 (0) and Idemix (1)")]
    Type { found: i32 },
    /// The definition of an Idemix MSP is invalid.
    #[error("msp {msp_id}: {source}")]
    Idemix { msp_id: String, source: IdemixError },
    /// The settings do not decode.
    #[error("msp settings do not decode")]
    Malformed,
    /// The MSP ID is empty.
    #[error("msp has no name")]
    NoName,
    /// Unknown hash for chain identifiers.
    #[error("msp {msp_id}: identity hash {found:?} is not known")]
    IdentityHash { msp_id: String, found: String },
    #[error("msp {msp_id}: no root certificate")]
    NoRoot { msp_id: String },
    /// A certificate does not read.
    #[error("msp {msp_id}: entry {entry} of {list}: {source}")]
    Certificate {
        msp_id: String,
        /// Field of the settings.
        list: &'static str,
        /// Its place in the field, from 0.
        entry: usize,
        source: CertificateError,
    },
    /// A certificate of the settings has not exactly one chain to a root.
    #[error("msp {msp_id}: {list}: {source}")]
    Chain {
        msp_id: String,
        /// Field of the settings.
        list: &'static str,
        source: ChainError,
    },
    /// A revocation list does not read.
    #[error("msp {msp_id}: entry {entry} of revocation_list is neither PEM nor DER")]
    RevocationList {
        msp_id: String,
        /// Its place, from 0.
        entry: usize,
    },
    /// A certificate listed as authority breaks a rule.
    #[error("msp {msp_id}: {list}: authority {subject} {fault}")]
    Authority {
        msp_id: String,
        /// Field of the settings.
        list: &'static str,
        subject: String,
        fault: AuthorityFault,
    },
    /// An organizational unit names a certificate that is no root or intermediate of the MSP.
    #[error("msp {msp_id}: organizational unit {unit:?} names a certifier that is no root or intermediate")]
    Certifier { msp_id: String, unit: String },
    /// Below level 1.4.3 node OUs need both a client and a peer unit.
    #[error("msp {msp_id}: node OUs without a client and a peer unit")]
    NodeOus { msp_id: String },
    /// There can be no admin.
    #[error("msp {msp_id}: no admin certificate and no admin node OU")]
    NoAdmin { msp_id: String },
    /// An admin certificate is not valid.
    #[error("msp {msp_id}: admins: {source}")]
    Admin { msp_id: String, source: IdentityError },
    /// With node OUs on, an admin certificate carries neither the client nor the admin unit.
    #[error("msp {msp_id}: admins: {subject} carries neither the client nor the admin unit")]
    AdminUnit { msp_id: String, subject: String },
}

/// What is wrong with an authority.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthorityFault {
    /// basicConstraints does not say CA.
    #[error("is no authority")]
    NotAuthority,
    #[error("has no subject key identifier")]
    NoKeyId,
    /// It is revoked, or may be.
    #[error("is not usable: {0}")]
    Revocation(BrokenRule),
}

/// Why an identity cannot be read or is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The bytes are no `SerializedIdentity`.
    #[error("creator is no serialized identity")]
    Malformed,
    /// No organisation of the channel has this MSP ID.
    #[error("msp {msp_id:?} is not known")]
    UnknownMsp {
        /// As the identity gives it.
        msp_id: String,
    },
    /// The identity is of another MSP than the one asked.
    #[error("identity is of msp {found}, not {expected}")]
    OtherMsp {
        /// The MSP that was asked.
        expected: String,
        /// As the identity gives it.
        found: String,
    },
    /// The certificate does not read.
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
    /// A rule of validity is broken.
    #[error("msp {msp_id}, certificate {subject}: {rule}")]
    Invalid {
        msp_id: String,
        subject: String,
        rule: BrokenRule,
    },
}

/// What an identity certificate may not do (`docs/spec/rules.md` §10.2).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokenRule {
    /// RSA, or Ed25519 below level 3.0.
    #[error("identities may not have a {0:?} key on this channel")]
    KeyAlgorithm(KeyAlgorithm),
    /// CA = true.
    #[error("an authority cannot be an identity")]
    Authority,
    /// It is itself a root.
    #[error("a root cannot be an identity")]
    NoIssuer,
    /// Its issuer has other authorities below it.
    #[error("issuer {issuer} has authorities below it and may not issue identities")]
    InnerIssuer {
        /// Subject of the issuer.
        issuer: String,
    },
    /// In a revocation list of its issuer.
    #[error("revoked")]
    Revoked,
    /// A revocation list without authority key identifier: every certificate may be revoked.
    #[error("a revocation list of the msp does not name its authority")]
    UnnamedRevocationList,
    /// None of the MSP's organizational unit identifiers matches.
    #[error("none of the msp's organizational units, under its certifier, is among {units:?}")]
    Unit {
        /// What the certificate has.
        units: Vec<String>,
    },
    /// A node OU names another CA than the one that issued.
    #[error("node OU {unit:?} belongs to another certifier")]
    NodeOuCertifier { unit: String },
    /// Not exactly one node OU.
    #[error(
        "{found} of its OUs name a role, exactly one must (usually client, peer, admin or orderer, in lower case)"
    )]
    NodeOuCount { found: usize },
}
