//! The proof of a credential: a zero-knowledge proof of the issuer's BBS+ signature that discloses the OU and the role.

use ark_ec::AffineRepr as _;
use prost::Message as _;
use prost::encoding::{DecodeContext, decode_key, skip_field};

use crate::curve::{G1, Scalar};
use crate::transcript::{SIGNATURE_LABEL, Transcript, commitment, hash_to_scalar};
use crate::wire::{self, NO_REVOCATION, scalar};
use crate::{Error, IssuerKey, Pseudonym};

/// One byte for each attribute: 1 if it is disclosed.
const DISCLOSURE: [u8; 4] = [1, 1, 0, 0];

/// The field number of `s_hidden` in a proof, and the number of elements in that field.
const HIDDEN_TAG: u32 = 10;
const HIDDEN_COUNT: usize = 2;

impl IssuerKey {
    /// Verifies that the prover holds a credential from this issuer for the OU `unit` and `role`. Returns the pseudonym
    /// that belongs to the credential's secret.
    pub fn verify_proof(&self, proof: &[u8], unit: &str, role: u8) -> Result<Pseudonym, Error> {
        let proof = decode_proof(proof)?;
        check_revocation(&proof)?;
        let [s_enrolment, s_handle] = &proof.s_hidden[..] else {
            return Err(Error::Incomplete);
        };
        let (a_prime, a_bar) = (wire::g1(proof.a_prime.as_ref())?, wire::g1(proof.a_bar.as_ref())?);
        let b_prime = wire::g1(proof.b_prime.as_ref())?;
        let pseudonym = Pseudonym(wire::g1(proof.pseudonym.as_ref())?);
        self.check_multiple(a_prime, a_bar)?;

        let (challenge, s_secret) = (scalar(&proof.challenge), scalar(&proof.s_secret));
        let [h_unit, h_role, h_enrolment, h_handle] = self.h_attributes;
        let randomisation = a_prime * scalar(&proof.s_e) + self.h_random * scalar(&proof.s_r2)
            - (a_bar - b_prime) * challenge;
        let disclosed =
            h_unit * hash_to_scalar(unit.as_bytes()) + h_role * Scalar::from(role) + G1::generator();
        let hidden =
            self.h_secret * s_secret + h_enrolment * scalar(s_enrolment) + h_handle * scalar(s_handle);
        let blinding = self.h_random * scalar(&proof.s_s_prime) + b_prime * scalar(&proof.s_r3);
        let attributes = disclosed * challenge + hidden + blinding;
        let opening = self.opening(&pseudonym, [s_secret, scalar(&proof.s_blinding)], challenge);
        Transcript::new()
            .bytes(SIGNATURE_LABEL)
            .g1(&[
                commitment(randomisation)?,
                commitment(attributes)?,
                commitment(opening)?,
            ])
            .g1(&[a_prime, a_bar, b_prime, pseudonym.0])
            .bytes(&self.hash)
            .bytes(&DISCLOSURE)
            .check_with_nonce(&proof.nonce, &proof.challenge)?;
        Ok(pseudonym)
    }
}

/// Without revocation the epoch key has no effect, but it must be present.
fn check_revocation(proof: &wire::Proof) -> Result<(), Error> {
    let _ = wire::g2(proof.epoch_key.as_ref())?;
    let algorithm = proof.non_revocation.as_ref().ok_or(Error::Incomplete)?.algorithm;
    (algorithm == NO_REVOCATION)
        .then_some(())
        .ok_or(Error::Revocation)
}

/// Counts the hidden attributes first: an empty one takes 2 bytes on the wire and 24 in memory, and the sender is not
/// authenticated yet.
pub(crate) fn decode_proof(encoded: &[u8]) -> Result<wire::Proof, Error> {
    if count_fields(encoded, HIDDEN_TAG)? > HIDDEN_COUNT {
        return Err(Error::Incomplete);
    }
    Ok(wire::Proof::decode(encoded)?)
}

pub(crate) fn count_fields(mut message: &[u8], wanted: u32) -> Result<usize, Error> {
    let mut count = 0;
    while !message.is_empty() {
        let (tag, wire_type) = decode_key(&mut message)?;
        skip_field(wire_type, tag, &mut message, DecodeContext::default())?;
        count += usize::from(tag == wanted);
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::{Error, decode_proof};

    #[test]
    fn surplus_hidden_attributes_are_refused_before_decoding() {
        let empty_attribute = [0x52_u8, 0];
        assert_eq!(
            decode_proof(&empty_attribute.repeat(2)).unwrap().s_hidden.len(),
            2
        );
        assert_eq!(
            decode_proof(&empty_attribute.repeat(3)).unwrap_err(),
            Error::Incomplete
        );
    }
}
