//! Batch verification of Ed25519 signatures.
//!
//! A signature `(R, s)` of a message by the key `A` is valid if `s·B = R + h·A`, where `h` is the hash of `R`, `A` and
//! the message. The equations of a batch are summed, each multiplied by a random `z`:
//!
//! ```text
//! sum(z·s)·B = sum(z·R) + sum(z·h)·A + sum(z'·h')·A' + ...
//! ```
//!
//! Each key occurs only once, however many signatures it has. The library's batch verifier lacks this optimization,
//! which saves a third of the time when a few clients send many messages. The sum can also hold for signatures crafted
//! from small-order points, which single verification rejects.

use std::collections::HashMap;

use aws_lc_rs::{digest, rand};
use curve25519_dalek::constants::ED25519_BASEPOINT_POINT;
use curve25519_dalek::edwards::{CompressedEdwardsY, EdwardsPoint};
use curve25519_dalek::scalar::Scalar;
use curve25519_dalek::traits::{IsIdentity as _, VartimeMultiscalarMul as _};
use ed25519_dalek::{Signature, VerifyingKey};

/// Half the length of the group order, so that a factor cannot be guessed.
const FACTOR_BYTES: usize = 16;

/// A signature and the inputs for verifying it.
#[derive(Clone, Copy)]
pub(super) struct Claim<'a> {
    pub key: &'a VerifyingKey,
    pub message: &'a [u8],
    pub signature: Signature,
}

impl Claim<'_> {
    /// Computes `h`.
    fn hash(&self) -> Scalar {
        let mut context = digest::Context::new(&digest::SHA512);
        context.update(self.signature.r_bytes());
        context.update(self.key.as_bytes());
        context.update(self.message);
        let mut hash = [0; digest::SHA512_OUTPUT_LEN];
        hash.copy_from_slice(context.finish().as_ref());
        Scalar::from_bytes_mod_order_wide(&hash)
    }

    /// Returns `None` if `s` is not below the group order.
    fn s(&self) -> Option<Scalar> {
        Scalar::from_canonical_bytes(*self.signature.s_bytes()).into()
    }
}

/// Returns true if all signatures are valid. If false, some of them may still be valid.
pub(super) fn verify(claims: &[Claim<'_>]) -> bool {
    sum(claims).is_some_and(|sum| sum.is_identity())
}

/// Returns the right side minus the left side, or `None` if a signature is not a valid point and scalar.
fn sum(claims: &[Claim<'_>]) -> Option<EdwardsPoint> {
    let factors = random_factors(claims.len())?;
    let mut base_factor = Scalar::ZERO;
    let mut key_factors: HashMap<&VerifyingKey, Scalar> = HashMap::new();
    for (claim, factor) in claims.iter().zip(&factors) {
        base_factor -= factor * claim.s()?;
        *key_factors.entry(claim.key).or_default() += factor * claim.hash();
    }
    let points = claims
        .iter()
        .map(|claim| CompressedEdwardsY(*claim.signature.r_bytes()).decompress())
        .chain(key_factors.keys().map(|key| Some(key.to_edwards())))
        .chain([Some(ED25519_BASEPOINT_POINT)]);
    let scalars = factors.iter().chain(key_factors.values()).chain([&base_factor]);
    EdwardsPoint::optional_multiscalar_mul(scalars, points)
}

/// Returns `None` if the system's random number generator fails.
fn random_factors(count: usize) -> Option<Vec<Scalar>> {
    let mut bytes = vec![0; count * FACTOR_BYTES];
    rand::fill(&mut bytes).ok()?;
    let (factors, _) = bytes.as_chunks::<FACTOR_BYTES>();
    Some(
        factors
            .iter()
            .map(|factor| u128::from_le_bytes(*factor).into())
            .collect(),
    )
}
