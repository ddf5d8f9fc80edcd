//! Challenges of the Fiat-Shamir transform: SHA-256 of the proof's public values, modulo the group order.

use ark_ec::AffineRepr as _;
use ark_ec::short_weierstrass::{Affine, Projective, SWCurveConfig};
use ark_ff::{BigInteger as _, PrimeField as _};
use aws_lc_rs::digest::{self, Context, SHA256};

use crate::Error;
use crate::curve::{G1, G2, Scalar};
use crate::wire::{self, is_same_number, number_bytes};

/// The label that starts the transcript of both credential proofs and signatures.
pub(crate) const SIGNATURE_LABEL: &[u8] = b"sign";

/// Marks an uncompressed point of G1.
const UNCOMPRESSED: u8 = 4;

pub(crate) struct Transcript(Context);

impl Transcript {
    pub(crate) fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    pub(crate) fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.update(bytes);
        self
    }

    pub(crate) fn g1(self, points: &[G1]) -> Self {
        let append =
            |transcript: Self, point| transcript.bytes(&[UNCOMPRESSED]).bytes(&wire::g1_bytes(point));
        points.iter().fold(self, append)
    }

    pub(crate) fn g2(self, point: &G2) -> Self {
        self.bytes(&wire::g2_bytes(point))
    }

    /// Checks that `challenge` is the hash of this transcript.
    pub(crate) fn check(self, challenge: &[u8]) -> Result<(), Error> {
        let is_equal = is_same_number(&self.finish(), challenge);
        is_equal.then_some(()).ok_or(Error::Challenge)
    }

    /// Checks that `challenge` is the hash of this transcript's hash and `nonce`.
    pub(crate) fn check_with_nonce(self, nonce: &[u8], challenge: &[u8]) -> Result<(), Error> {
        // The encoding reduces only nonces above the group order, so the order itself stays unchanged.
        let order = Scalar::MODULUS.to_bytes_be();
        let nonce = if is_same_number(nonce, &order) {
            order
        } else {
            number_bytes(wire::scalar(nonce))
        };
        Self::new().bytes(&self.finish()).bytes(&nonce).check(challenge)
    }

    fn finish(self) -> Vec<u8> {
        number_bytes(wire::scalar(self.0.finish().as_ref()))
    }
}

pub(crate) fn hash_to_scalar(bytes: &[u8]) -> Scalar {
    wire::scalar(digest::digest(&SHA256, bytes).as_ref())
}

/// Returns the prover's commitment, recomputed from the responses. The point at infinity is rejected, because it has no
/// defined encoding as the result of a sum and never occurs as a random commitment.
pub(crate) fn commitment<C: SWCurveConfig>(sum: Projective<C>) -> Result<Affine<C>, Error> {
    Some(Affine::from(sum))
        .filter(|point| !point.is_zero())
        .ok_or(Error::Challenge)
}
