//! Checks for canonical encodings, which only some Fabric releases require. They must not decide whether a block is valid.
//!
//! Each function complements the verification of its input, and verifies no proof itself.

use ark_ec::AffineRepr as _;
use prost::Message as _;

use crate::proof::{count_fields, decode_proof};
use crate::wire::{self, NUMBER_BYTES, Point1, Point2, number_bytes};
use crate::{Credential, Error};

/// The field number of `epoch_key` in a proof.
const EPOCH_KEY_TAG: u32 = 14;

/// The epoch in a proof. It is authentic if `signature` over `signed` verifies with the MSP's revocation key.
#[derive(Debug)]
pub struct Epoch {
    pub number: i64,
    pub signed: Vec<u8>,
    pub signature: Vec<u8>,
}

/// Checks the points and scalars in an `IssuerPublicKey` file.
pub fn check_issuer_key(encoded: &[u8]) -> Result<(), Error> {
    let key = wire::IssuerKey::decode(encoded)?;
    let bases = [key.h_secret.as_ref(), key.h_random.as_ref()].into_iter();
    let bases: Vec<_> = bases.chain(key.h_attributes.iter().map(Some)).collect();
    let is_distinct = |(at, base)| !bases[..at].contains(base);
    let is_one_each = key.h_attributes.len() == key.attribute_names.len();
    (is_one_each && bases.iter().enumerate().all(is_distinct)).ok_or(Error::Bases)?;
    check_points(bases.into_iter().chain([key.image.as_ref()]))?;
    check_twist_point(key.w.as_ref())?;
    check_scalars([&key.challenge, &key.response])
}

/// Checks that an issuer key has no unknown fields. Fabric's hash of the key includes them, so every proof would get
/// another verdict there.
pub fn check_issuer_key_fields(encoded: &[u8]) -> Result<(), Error> {
    let (key, hash) = (
        wire::IssuerKey::decode(encoded)?,
        wire::IssuerKeyHash::decode(encoded)?,
    );
    ([key.encode_to_vec(), hash.encode_to_vec()].concat() == encoded).ok_or(Error::Fields)
}

/// Checks a credential, its secret and its revocation information.
pub fn check_credential(claimed: &Credential<'_>) -> Result<(), Error> {
    let credential = wire::Credential::decode(claimed.encoded)?;
    wire::EpochKey::decode(claimed.revocation_information)?;
    check_points([credential.a.as_ref(), credential.b.as_ref()])?;
    check_scalars([claimed.secret, &credential.e[..], &credential.s[..]])?;
    check_scalars(&credential.attributes)
}

/// Checks the coordinates of a pseudonym.
pub fn check_pseudonym(x: &[u8], y: &[u8]) -> Result<(), Error> {
    (!wire::g1_from_coordinates(x, y)?.is_zero()).ok_or(Error::Point)
}

/// Checks the signature of a pseudonym.
pub fn check_signature(encoded: &[u8]) -> Result<(), Error> {
    let signature = wire::Signature::decode(encoded)?;
    check_scalars([signature.s_secret, signature.s_blinding])?;
    check_scalars([signature.challenge, signature.nonce])
}

/// Checks the proof of a credential, and returns its epoch.
pub fn check_proof(encoded: &[u8]) -> Result<Epoch, Error> {
    let proof = decode_proof(encoded)?;
    check_points([&proof.a_prime, &proof.a_bar, &proof.b_prime, &proof.pseudonym].map(Option::as_ref))?;
    check_scalars([proof.s_secret, proof.s_e, proof.s_r2, proof.s_r3, proof.s_s_prime])?;
    check_scalars([proof.s_blinding, proof.challenge, proof.nonce])?;
    check_scalars(proof.s_hidden)?;
    check_twist_point(proof.epoch_key.as_ref())?;

    // The signature covers the epoch key with any unknown fields, so the key must be one field without them.
    let rest = wire::ProofRest::decode(encoded)?;
    let is_plain = proof
        .epoch_key
        .is_some_and(|key| key.encode_to_vec() == rest.epoch_key);
    (is_plain && count_fields(encoded, EPOCH_KEY_TAG)? == 1).ok_or(Error::Fields)?;
    let (number, key) = (rest.epoch, rest.epoch_key);
    Ok(Epoch {
        number,
        signed: wire::SignedEpoch { number, key }.encode_to_vec(),
        signature: rest.epoch_signature,
    })
}

fn check_scalars(scalars: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<(), Error> {
    let is_reduced = |bytes: &[u8]| bytes.len() == NUMBER_BYTES && number_bytes(wire::scalar(bytes)) == bytes;
    let mut scalars = scalars.into_iter();
    scalars.all(|one| is_reduced(one.as_ref())).ok_or(Error::Scalar)
}

/// Every non-canonical encoding decodes as the point at infinity.
fn check_points<'a>(points: impl IntoIterator<Item = Option<&'a Point1>>) -> Result<(), Error> {
    let check = |point| (!wire::g1(point)?.is_zero()).ok_or(Error::Point);
    points.into_iter().try_for_each(check)
}

fn check_twist_point(encoded: Option<&Point2>) -> Result<(), Error> {
    let point = wire::g2(encoded)?;
    let is_reduced = encoded.is_some_and(|encoded| encoded.coordinates() == wire::g2_bytes(&point));
    (is_reduced && !point.is_zero() && point.is_in_correct_subgroup_assuming_on_curve()).ok_or(Error::Point)
}
