//! A credential with its secret, as stored in the `signer` of an MSP definition.

use ark_ec::AffineRepr as _;
use prost::Message as _;

use crate::curve::{G1, G1Sum, Scalar};
use crate::transcript::hash_to_scalar;
use crate::wire::{self, NO_REVOCATION, NUMBER_BYTES, number_bytes, scalar};
use crate::{Error, IssuerKey};

/// An encoded credential, its secret, and the attributes that it should have.
#[derive(Clone, Copy)]
pub struct Credential<'a> {
    pub encoded: &'a [u8],
    pub secret: &'a [u8],
    pub unit: &'a str,
    pub role: u8,
    pub enrolment_id: &'a str,
    pub revocation_information: &'a [u8],
}

impl IssuerKey {
    /// Verifies the issuer's BBS+ signature over the secret and the attributes.
    pub fn verify_credential(&self, claimed: &Credential<'_>) -> Result<(), Error> {
        let credential = wire::Credential::decode(claimed.encoded)?;
        if wire::RevocationInformation::decode(claimed.revocation_information)?.algorithm != NO_REVOCATION {
            return Err(Error::Revocation);
        }
        if claimed.secret.len() != NUMBER_BYTES || credential.attributes.len() != self.h_attributes.len() {
            return Err(Error::Incomplete);
        }
        let expected = [
            hash_to_scalar(claimed.unit.as_bytes()),
            Scalar::from(claimed.role),
            hash_to_scalar(claimed.enrolment_id.as_bytes()),
        ];
        if !credential.attributes.starts_with(&expected.map(number_bytes)) {
            return Err(Error::AttributeValues);
        }
        let (a, b) = (wire::g1(credential.a.as_ref())?, wire::g1(credential.b.as_ref())?);
        let attributes = self.h_attributes.iter().zip(&credential.attributes);
        let attributes: G1Sum = attributes.map(|(base, value)| *base * scalar(value)).sum();
        let secrets = self.h_secret * scalar(claimed.secret) + self.h_random * scalar(&credential.s);
        if attributes + secrets + G1::generator() != b {
            return Err(Error::Issuer);
        }
        self.check_multiple(a, (b - a * scalar(&credential.e)).into())
    }
}
