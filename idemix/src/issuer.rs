//! The public key of an issuer.

use std::fmt;

use ark_ec::AffineRepr as _;
use prost::Message as _;

use crate::Error;
use crate::curve::{G1, G2, pairings_match};
use crate::transcript::{Transcript, commitment, hash_to_scalar};
use crate::wire;

const ATTRIBUTE_NAMES: [&str; 4] = ["OU", "Role", "EnrollmentID", "RevocationHandle"];

/// The verified public key of an issuer.
pub struct IssuerKey {
    pub(crate) h_secret: G1,
    pub(crate) h_random: G1,
    /// One base for each attribute, in the order of `ATTRIBUTE_NAMES`.
    pub(crate) h_attributes: [G1; 4],
    /// The generator of G2 times the issuer's secret.
    pub(crate) w: G2,
    /// Binds proofs and signatures to this key.
    pub(crate) hash: Vec<u8>,
}

impl IssuerKey {
    /// Decodes the content of an `IssuerPublicKey` file, and verifies the proof that the issuer knows its secret.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let key = wire::IssuerKey::decode(bytes)?;
        if key.attribute_names != ATTRIBUTE_NAMES {
            return Err(Error::AttributeNames);
        }
        let bases = key.h_attributes.iter().map(|point| wire::g1(Some(point)));
        let bases = bases.collect::<Result<Vec<_>, _>>()?;
        let w = wire::g2(key.w.as_ref())?;
        verify_possession(&key, w)?;
        Ok(Self {
            h_secret: wire::g1(key.h_secret.as_ref())?,
            h_random: wire::g1(key.h_random.as_ref())?,
            h_attributes: *bases.first_chunk().ok_or(Error::Incomplete)?,
            w,
            hash: wire::number_bytes(hash_to_scalar(&key.encode_to_vec())),
        })
    }

    /// Checks that `product` is `point` times the issuer's secret.
    pub(crate) fn check_multiple(&self, point: G1, product: G1) -> Result<(), Error> {
        // With the point at infinity on the left, the equation would hold without any credential.
        let holds = !point.is_zero() && !self.w.is_zero() && pairings_match(point, self.w, product);
        holds.then_some(()).ok_or(Error::Issuer)
    }
}

/// Verifies that `w` and the key's `image` have the same discrete logarithm, and that the issuer knows it.
fn verify_possession(key: &wire::IssuerKey, w: G2) -> Result<(), Error> {
    let (base, image) = (wire::g1(key.base.as_ref())?, wire::g1(key.image.as_ref())?);
    if base.is_zero() {
        return Err(Error::Challenge);
    }
    let (minus_c, response) = (-wire::scalar(&key.challenge), wire::scalar(&key.response));
    Transcript::new()
        .g2(&commitment(G2::generator() * response + w * minus_c)?)
        .g1(&[commitment(base * response + image * minus_c)?])
        .g2(&G2::generator())
        .g1(&[base])
        .g2(&w)
        .g1(&[image])
        .check(&key.challenge)
}

impl fmt::Debug for IssuerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssuerKey").finish_non_exhaustive()
    }
}
