//! Pseudonyms and their signatures.

use prost::Message as _;

use crate::curve::{G1, G1Sum, Scalar};
use crate::transcript::{SIGNATURE_LABEL, Transcript, commitment};
use crate::wire::{self, NUMBER_BYTES, scalar};
use crate::{Error, IssuerKey};

/// A commitment to a user's secret, which serves as a public key. A user can create any number of unlinkable pseudonyms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pseudonym(pub(crate) G1);

impl Pseudonym {
    /// Decodes `x || y`. The first byte may be omitted if it is 4.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        if bytes.len() == 2 * NUMBER_BYTES - 1 {
            return Self::decode(&[&[4], bytes].concat());
        }
        let (x, y) = bytes.split_at(bytes.len() / 2);
        wire::g1_from_coordinates(x, y).map(Self)
    }

    /// Returns the canonical encoding, `x || y`.
    pub fn to_bytes(&self) -> Vec<u8> {
        wire::g1_bytes(&self.0)
    }
}

impl IssuerKey {
    /// Verifies that the owner of `signer` signed `message`. Whether the owner has a credential is checked by
    /// [`verify_proof`](Self::verify_proof).
    pub fn verify_signature(
        &self,
        signer: &Pseudonym,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), Error> {
        let signature = wire::Signature::decode(signature)?;
        let responses = [scalar(&signature.s_secret), scalar(&signature.s_blinding)];
        let opening = self.opening(signer, responses, scalar(&signature.challenge));
        Transcript::new()
            .bytes(SIGNATURE_LABEL)
            .g1(&[commitment(opening)?, signer.0])
            .bytes(&self.hash)
            .bytes(message)
            .check_with_nonce(&signature.nonce, &signature.challenge)
    }

    /// Computes the commitment for a proof that the prover can open `pseudonym`.
    pub(crate) fn opening(
        &self,
        pseudonym: &Pseudonym,
        [secret, blinding]: [Scalar; 2],
        challenge: Scalar,
    ) -> G1Sum {
        self.h_secret * secret + self.h_random * blinding - pseudonym.0 * challenge
    }
}
