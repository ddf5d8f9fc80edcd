//! Messages, and the encodings of points and scalars. Messages omit the fields that verification ignores.
//!
//! The fields that only `canonical` reads have their own messages, so that they cannot make a committed block invalid.

use ark_ec::AffineRepr as _;
use ark_ff::{AdditiveGroup as _, BigInteger as _, Field as _, PrimeField};
use prost::Message;

use crate::Error;
use crate::curve::{Fq, Fq2, G1, G2, Scalar};

/// Length in bytes of a coordinate or a reduced scalar.
pub(crate) const NUMBER_BYTES: usize = 32;

/// The only revocation algorithm that exists.
pub(crate) const NO_REVOCATION: i32 = 0;

#[derive(Message, PartialEq)]
pub(crate) struct Point1 {
    #[prost(bytes, tag = "1")]
    x: Vec<u8>,
    #[prost(bytes, tag = "2")]
    y: Vec<u8>,
}

#[derive(Message)]
pub(crate) struct Point2 {
    #[prost(bytes, tag = "1")]
    x_real: Vec<u8>,
    #[prost(bytes, tag = "2")]
    x_imaginary: Vec<u8>,
    #[prost(bytes, tag = "3")]
    y_real: Vec<u8>,
    #[prost(bytes, tag = "4")]
    y_imaginary: Vec<u8>,
}

impl Point2 {
    pub(crate) fn coordinates(&self) -> Vec<u8> {
        [
            &self.x_real[..],
            &self.x_imaginary,
            &self.y_real,
            &self.y_imaginary,
        ]
        .concat()
    }
}

/// The issuer key without field 10, the hash, which is computed over the other fields.
#[derive(Message)]
pub(crate) struct IssuerKey {
    #[prost(string, repeated, tag = "1")]
    pub(crate) attribute_names: Vec<String>,
    #[prost(message, optional, tag = "2")]
    pub(crate) h_secret: Option<Point1>,
    #[prost(message, optional, tag = "3")]
    pub(crate) h_random: Option<Point1>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) h_attributes: Vec<Point1>,
    #[prost(message, optional, tag = "5")]
    pub(crate) w: Option<Point2>,
    #[prost(message, optional, tag = "6")]
    pub(crate) base: Option<Point1>,
    /// `base` times the issuer's secret.
    #[prost(message, optional, tag = "7")]
    pub(crate) image: Option<Point1>,
    #[prost(bytes, tag = "8")]
    pub(crate) challenge: Vec<u8>,
    #[prost(bytes, tag = "9")]
    pub(crate) response: Vec<u8>,
}

#[derive(Message)]
pub(crate) struct IssuerKeyHash {
    #[prost(bytes, tag = "10")]
    hash: Vec<u8>,
}

#[derive(Message)]
pub(crate) struct Credential {
    #[prost(message, optional, tag = "1")]
    pub(crate) a: Option<Point1>,
    #[prost(message, optional, tag = "2")]
    pub(crate) b: Option<Point1>,
    #[prost(bytes, tag = "3")]
    pub(crate) e: Vec<u8>,
    #[prost(bytes, tag = "4")]
    pub(crate) s: Vec<u8>,
    #[prost(bytes, repeated, tag = "5")]
    pub(crate) attributes: Vec<Vec<u8>>,
}

#[derive(Message)]
pub(crate) struct RevocationInformation {
    #[prost(int32, tag = "4")]
    pub(crate) algorithm: i32,
}

/// Another field of the revocation information.
#[derive(Message)]
pub(crate) struct EpochKey {
    #[prost(message, optional, tag = "2")]
    key: Option<Point2>,
}

/// The part of the revocation information that the revocation key signs, for the algorithm [`NO_REVOCATION`].
#[derive(Message)]
pub(crate) struct SignedEpoch {
    #[prost(int64, tag = "1")]
    pub(crate) number: i64,
    #[prost(bytes, tag = "2")]
    pub(crate) key: Vec<u8>,
}

/// Each `s_` field is the response for one secret.
#[derive(Message)]
pub(crate) struct Proof {
    #[prost(message, optional, tag = "1")]
    pub(crate) a_prime: Option<Point1>,
    #[prost(message, optional, tag = "2")]
    pub(crate) a_bar: Option<Point1>,
    #[prost(message, optional, tag = "3")]
    pub(crate) b_prime: Option<Point1>,
    #[prost(bytes, tag = "4")]
    pub(crate) challenge: Vec<u8>,
    #[prost(bytes, tag = "5")]
    pub(crate) s_secret: Vec<u8>,
    #[prost(bytes, tag = "6")]
    pub(crate) s_e: Vec<u8>,
    #[prost(bytes, tag = "7")]
    pub(crate) s_r2: Vec<u8>,
    #[prost(bytes, tag = "8")]
    pub(crate) s_r3: Vec<u8>,
    #[prost(bytes, tag = "9")]
    pub(crate) s_s_prime: Vec<u8>,
    #[prost(bytes, repeated, tag = "10")]
    pub(crate) s_hidden: Vec<Vec<u8>>,
    #[prost(bytes, tag = "11")]
    pub(crate) nonce: Vec<u8>,
    #[prost(message, optional, tag = "12")]
    pub(crate) pseudonym: Option<Point1>,
    #[prost(bytes, tag = "13")]
    pub(crate) s_blinding: Vec<u8>,
    #[prost(message, optional, tag = "14")]
    pub(crate) epoch_key: Option<Point2>,
    #[prost(message, optional, tag = "17")]
    pub(crate) non_revocation: Option<NonRevocation>,
}

/// The other fields of a proof, and its epoch key as received.
#[derive(Message)]
pub(crate) struct ProofRest {
    #[prost(bytes, tag = "14")]
    pub(crate) epoch_key: Vec<u8>,
    #[prost(bytes, tag = "15")]
    pub(crate) epoch_signature: Vec<u8>,
    #[prost(int64, tag = "16")]
    pub(crate) epoch: i64,
    #[prost(message, optional, tag = "18")]
    enrolment: Option<AttributePseudonym>,
    #[prost(message, optional, tag = "19")]
    handle: Option<AttributePseudonym>,
}

/// Fabric decodes this message, but does not verify it.
#[derive(Message)]
struct AttributePseudonym {
    #[prost(message, optional, tag = "1")]
    pseudonym: Option<Point1>,
}

#[derive(Message)]
pub(crate) struct NonRevocation {
    #[prost(int32, tag = "1")]
    pub(crate) algorithm: i32,
}

#[derive(Message)]
pub(crate) struct Signature {
    #[prost(bytes, tag = "1")]
    pub(crate) challenge: Vec<u8>,
    #[prost(bytes, tag = "2")]
    pub(crate) s_secret: Vec<u8>,
    #[prost(bytes, tag = "3")]
    pub(crate) s_blinding: Vec<u8>,
    #[prost(bytes, tag = "4")]
    pub(crate) nonce: Vec<u8>,
}

/// Decodes a big-endian number of any length, modulo the group order.
pub(crate) fn scalar(bytes: &[u8]) -> Scalar {
    // Reduce 128 bits at a time, because the library reduces long input byte by byte and clients control the length.
    let (head, words) = bytes.as_rchunks::<16>();
    let radix = Scalar::from(u128::MAX) + Scalar::ONE;
    let append = |sum: Scalar, word: &[u8; 16]| sum * radix + Scalar::from(u128::from_be_bytes(*word));
    words.iter().fold(Scalar::from_be_bytes_mod_order(head), append)
}

/// Encodes a coordinate or scalar as 32 big-endian bytes.
pub(crate) fn number_bytes(number: impl PrimeField) -> Vec<u8> {
    number.into_bigint().to_bytes_be()
}

/// Whether two big-endian numbers are equal, without reduction.
pub(crate) fn is_same_number(one: &[u8], other: &[u8]) -> bool {
    let digits = |bytes: &[u8]| bytes.iter().take_while(|byte| **byte == 0).count();
    one[digits(one)..] == other[digits(other)..]
}

fn coordinate(bytes: &[u8]) -> Result<Fq, Error> {
    let is_complete = bytes.len() == NUMBER_BYTES;
    is_complete
        .then(|| Fq::from_be_bytes_mod_order(bytes))
        .ok_or(Error::Incomplete)
}

/// Coordinates that are unreduced or not on the curve encode the point at infinity.
pub(crate) fn g1_from_coordinates(x: &[u8], y: &[u8]) -> Result<G1, Error> {
    let point = G1::new_unchecked(coordinate(x)?, coordinate(y)?);
    let is_valid = point.is_on_curve() && number_bytes(point.x) == x && number_bytes(point.y) == y;
    Ok(if is_valid { point } else { G1::identity() })
}

pub(crate) fn g1(point: Option<&Point1>) -> Result<G1, Error> {
    let point = point.ok_or(Error::Incomplete)?;
    g1_from_coordinates(&point.x, &point.y)
}

/// Coordinates that are not on the twist encode the point at infinity.
pub(crate) fn g2(point: Option<&Point2>) -> Result<G2, Error> {
    let point = point.ok_or(Error::Incomplete)?;
    let x = Fq2::new(coordinate(&point.x_real)?, coordinate(&point.x_imaginary)?);
    let y = Fq2::new(coordinate(&point.y_real)?, coordinate(&point.y_imaginary)?);
    let point = G2::new_unchecked(x, y);
    Ok(if point.is_on_curve() {
        point
    } else {
        G2::identity()
    })
}

/// Encodes a point as `x || y`, using (0, 1) for the point at infinity.
pub(crate) fn g1_bytes(point: &G1) -> Vec<u8> {
    let coordinates = if point.is_zero() {
        [Fq::ZERO, Fq::ONE]
    } else {
        [point.x, point.y]
    };
    coordinates.map(number_bytes).concat()
}

/// Encodes a point as `x || y` with the real part of each coordinate first, using (0, 1) for the point at infinity.
pub(crate) fn g2_bytes(point: &G2) -> Vec<u8> {
    let (x, y) = if point.is_zero() {
        (Fq2::ZERO, Fq2::ONE)
    } else {
        (point.x, point.y)
    };
    [x.c0, x.c1, y.c0, y.c1].map(number_bytes).concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scalars_of_any_length_are_reduced() {
        let bytes: Vec<u8> = (156..=255).rev().collect();
        for length in 0..=bytes.len() {
            let number = &bytes[..length];
            assert_eq!(
                scalar(number),
                Scalar::from_be_bytes_mod_order(number),
                "{length} bytes"
            );
        }
    }
}
