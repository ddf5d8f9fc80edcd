//! Verifies Idemix credentials, proofs and signatures on the curve FP256BN (`docs/spec/rules.md` §10.4). It issues and signs nothing.
//!
//! ```text
//! IssuerKey --verify_proof------> the owner of a Pseudonym has a credential with this OU and role
//!           --verify_signature--> the owner of a Pseudonym signed this message
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `issuer` | [`IssuerKey`]: the public key of an organisation |
//! | `proof` | the zero-knowledge proof of a credential, which is part of an identity |
//! | `pseudonym` | [`Pseudonym`] and its signatures |
//! | `credential` | [`Credential`]: a credential with its secret |
//! | [`canonical`] | the stricter encodings that intake requires, and the epoch in a proof |
//! | `transcript` | challenges of the Fiat-Shamir transform |
//! | `wire` | messages, and the encodings of points and scalars |
//! | `curve` | the curve's parameters for arkworks |

pub mod canonical;
mod credential;
mod curve;
mod issuer;
mod proof;
mod pseudonym;
mod transcript;
mod wire;

pub use credential::Credential;
pub use issuer::IssuerKey;
pub use pseudonym::Pseudonym;

/// The reason why a key, credential, proof or signature is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("cannot decode the data: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("a point or scalar is missing or has the wrong length")]
    Incomplete,
    #[error("the attribute names must be OU, Role, EnrollmentID and RevocationHandle")]
    AttributeNames,
    #[error("the credential was issued for a different OU, role or enrolment ID")]
    AttributeValues,
    #[error("only revocation algorithm 0 (none) is supported")]
    Revocation,
    #[error("the credential is not signed by the issuer")]
    Issuer,
    #[error("zero-knowledge proof verification failed on curve FP256BN")]
    Challenge,
    #[error("a scalar does not have 32 bytes, or is not below the group order")]
    Scalar,
    #[error("a point is the point at infinity, has unreduced coordinates or is not in its group")]
    Point,
    #[error("the key must have one base for each attribute, and all bases must differ")]
    Bases,
    #[error("a key has unknown, repeated or reordered protobuf fields")]
    Fields,
}
