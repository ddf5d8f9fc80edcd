//! Differential tests of [`BatchVerifier`] against aws-lc (P-256) and ed25519-dalek, with constructed signatures.

use aws_lc_rs::digest;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use crrl::field::GFp256;
use crrl::p256::{Point, Scalar};
use curve25519_dalek::constants::EIGHT_TORSION;
use curve25519_dalek::{EdwardsPoint, Scalar as EdwardsScalar};
use ed25519_dalek::{Verifier as _, VerifyingKey};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use protos::der::{self, SEQUENCE};

use super::*;
use crate::{HashFamily, PublicKey};

#[derive(Debug)]
struct Signed {
    key: PublicKey,
    message: Vec<u8>,
    signature: Vec<u8>,
}

impl Signed {
    fn check(&self) -> SignatureCheck<'_> {
        SignatureCheck {
            key: &self.key,
            hash: HashFamily::Sha2,
            message: &self.message,
            signature: &self.signature,
        }
    }
}

/// A signature is valid if `r` is the x coordinate of `R = u·G + v·Q`, modulo the group order `n`.
#[derive(Clone, Copy, Debug, PartialEq)]
enum P256Case {
    Valid,
    OtherMessage,
    /// Accepted by aws-lc, but invalid on a channel.
    HighS,
    /// Valid: the x coordinate of `R` is `r + n`.
    XAboveOrder,
    /// Like `XAboveOrder`, but the signature contains `r + n`.
    RAboveOrder,
    /// Valid: `u·G = v·Q`.
    Doubling,
    /// `R` is the identity element.
    Identity,
}

const P256_CASES: [P256Case; 7] = [
    P256Case::Valid,
    P256Case::OtherMessage,
    P256Case::HighS,
    P256Case::XAboveOrder,
    P256Case::RAboveOrder,
    P256Case::Doubling,
    P256Case::Identity,
];

fn reversed(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().rev().copied().collect()
}

/// Returns a point whose x coordinate is slightly above the group order.
fn point_above_order(offset: u8) -> Point {
    let order = GFp256::decode(&reversed(Curve::P256.order())).unwrap();
    let with_x = |offset| {
        let x = order + GFp256::from_u32(offset);
        Point::decode(&[&[2], &reversed(&x.encode())[..]].concat())
    };
    (u32::from(offset) + 1..).find_map(with_x).unwrap()
}

/// Chooses `R` and `s` first, and derives the key for which they form the required signature.
fn p256_signature(case: P256Case, seed: [u8; 32]) -> Signed {
    let hash =
        |bytes: &[u8]| Scalar::decode_reduce(&reversed(digest::digest(&digest::SHA256, bytes).as_ref()));
    let (z, nonce, s) = (hash(&seed), hash(&seed[1..]), hash(&seed[2..]));
    let [low, high] = {
        let mut both = [s, -s];
        both.sort_by_key(|s| reversed(&s.encode()));
        both
    };
    let s = if case == P256Case::HighS { high } else { low };
    let point = match case {
        P256Case::XAboveOrder | P256Case::RAboveOrder => point_above_order(seed[0]),
        P256Case::Doubling => Point::mulgen(&(z / s)).double(),
        _ => Point::mulgen(&nonce),
    };
    let x = point.to_affine().0.encode();
    let r = Scalar::decode_reduce(&x);
    let sum = if case == P256Case::Identity {
        Point::NEUTRAL
    } else {
        point
    };
    let key = (sum * s - Point::mulgen(&z)) * (Scalar::ONE / r);
    let r = if case == P256Case::RAboveOrder {
        x
    } else {
        r.encode()
    };
    let [r, s] = [r, s.encode()].map(|number| der::encode_unsigned(&reversed(&number)));
    Signed {
        key: PublicKey::ecdsa(Curve::P256, &key.encode_uncompressed()).unwrap(),
        message: seed[usize::from(case == P256Case::OtherMessage)..].to_vec(),
        signature: der::encode(SEQUENCE, &[&r, &s]),
    }
}

#[derive(Clone, Copy, Debug)]
enum EdwardsCase {
    PrimeOrder,
    /// The small-order point with this index.
    SmallOrder(usize),
    /// The sum of a prime-order point and a small-order point.
    MixedOrder(usize),
    /// The identity, encoded with `y = p + 1`.
    LargeY,
    /// The identity, encoded with a sign bit.
    NegativeZero,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum ScalarCase {
    Correct,
    Wrong,
    /// The correct value plus the group order.
    Unreduced,
}

fn edwards_case() -> impl Strategy<Value = EdwardsCase> {
    prop_oneof![
        6 => Just(EdwardsCase::PrimeOrder),
        1 => (0..8_usize).prop_map(EdwardsCase::SmallOrder),
        1 => (1..8_usize).prop_map(EdwardsCase::MixedOrder),
        1 => Just(EdwardsCase::LargeY),
        1 => Just(EdwardsCase::NegativeZero),
    ]
}

fn scalar_case() -> impl Strategy<Value = ScalarCase> {
    prop_oneof![8 => Just(ScalarCase::Correct), 1 => Just(ScalarCase::Wrong), 1 => Just(ScalarCase::Unreduced)]
}

fn edwards_hash(bytes: &[u8]) -> EdwardsScalar {
    let hash = digest::digest(&digest::SHA512, bytes);
    EdwardsScalar::from_bytes_mod_order_wide(hash.as_ref().try_into().unwrap())
}

/// Returns an encoded point, and the discrete logarithm of its prime-order component.
fn edwards_point(case: EdwardsCase, seed: &[u8]) -> ([u8; 32], EdwardsScalar) {
    let (secret, zero) = (edwards_hash(seed), EdwardsScalar::ZERO);
    let point = |secret, torsion: usize| {
        let point = EdwardsPoint::mul_base(&secret) + EIGHT_TORSION[torsion];
        (point.compress().0, secret)
    };
    let identity = |first, middle, last| {
        let mut bytes = [middle; 32];
        (bytes[0], bytes[31]) = (first, last);
        (bytes, zero)
    };
    match case {
        EdwardsCase::PrimeOrder => point(secret, 0),
        EdwardsCase::SmallOrder(torsion) => point(zero, torsion),
        EdwardsCase::MixedOrder(torsion) => point(secret, torsion),
        EdwardsCase::LargeY => identity(0xee, 0xff, 0x7f),
        EdwardsCase::NegativeZero => identity(1, 0, 0x80),
    }
}

fn ed25519_signature(key: EdwardsCase, nonce: EdwardsCase, scalar: ScalarCase, seed: [u8; 8]) -> Signed {
    // There are only two prime-order keys, so that batches contain several signatures by the same key.
    let (key, secret) = edwards_point(key, &[seed[0] % 2]);
    let (point, nonce) = edwards_point(nonce, &seed);
    let s = nonce + edwards_hash(&[&point[..], &key, &seed].concat()) * secret;
    let s = match scalar {
        ScalarCase::Correct => s.to_bytes(),
        ScalarCase::Wrong => (s + EdwardsScalar::ONE).to_bytes(),
        ScalarCase::Unreduced => {
            let (order_minus_one, mut carry) = ((-EdwardsScalar::ONE).to_bytes(), 1);
            std::array::from_fn(|index| {
                let sum = u16::from(s[index]) + u16::from(order_minus_one[index]) + carry;
                carry = sum >> 8;
                sum.to_le_bytes()[0]
            })
        }
    };
    Signed {
        key: PublicKey::ed25519(&key).unwrap(),
        message: seed.to_vec(),
        signature: [point, s].concat(),
    }
}

fn seeded(cases: u32) -> ProptestConfig {
    ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(cases)
    }
}

proptest! {
    #![proptest_config(seeded(24))]

    #[test]
    fn p256_tables_agree_with_aws_lc(cases in Just(P256_CASES).prop_shuffle(), seeds: [[u8; 32]; 7]) {
        let signed: Vec<_> = cases.iter().zip(seeds).map(|(case, seed)| p256_signature(*case, seed)).collect();
        let checks: Vec<_> = signed.iter().map(Signed::check).collect();
        let verifier = BatchVerifier::default();
        let mut by_small_table = Vec::new();
        for _ in 0..LARGE_TABLES.signatures_before {
            by_small_table = verifier.confirm_by_tables(&checks);
        }
        let by_table = verifier.confirm_by_tables(&checks);
        let (in_batch, singly) = (verifier.verify(&checks), verifier.verify_each(&checks));
        for (index, (case, one)) in cases.into_iter().zip(&signed).enumerate() {
            let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, one.key.as_bytes());
            let reference = key.verify(&one.message, &one.signature).is_ok();
            let is_usual = matches!(case, P256Case::Valid | P256Case::Doubling);
            let is_valid = is_usual || case == P256Case::XAboveOrder;
            prop_assert_eq!(reference, is_valid || case == P256Case::HighS, "{:?}", case);
            prop_assert_eq!([by_small_table[index], by_table[index]], [is_usual; 2], "{:?}", case);
            prop_assert_eq!([in_batch[index], singly[index]], [is_valid; 2], "{:?}", case);
        }
    }
}

proptest! {
    #![proptest_config(seeded(512))]

    #[test]
    fn ed25519_batch_differs_from_dalek_only_for_crafted_points(
        cases in prop::collection::vec((edwards_case(), edwards_case(), scalar_case(), any::<[u8; 8]>()), 2..5),
    ) {
        let signed = cases.iter().map(|&(key, nonce, scalar, seed)| ed25519_signature(key, nonce, scalar, seed));
        let signed: Vec<_> = signed.collect();
        let checks: Vec<_> = signed.iter().map(Signed::check).collect();
        let verifier = BatchVerifier::default();
        let (in_batch, singly) = (verifier.verify(&checks), verifier.verify_each(&checks));
        let mut honest = Vec::new();
        for (index, (case, one)) in cases.iter().zip(&signed).enumerate() {
            let key = VerifyingKey::try_from(one.key.as_bytes()).unwrap();
            let reference = key.verify(&one.message, &Signature::from_slice(&one.signature).unwrap()).is_ok();
            prop_assert_eq!(singly[index], reference, "{:?}", case);
            match case {
                (EdwardsCase::PrimeOrder, EdwardsCase::PrimeOrder, ScalarCase::Correct, _) => {
                    prop_assert!(reference && in_batch[index]);
                    honest.extend(ed25519_claim(&checks[index]));
                }
                // The result of the batch equation depends on its random factors.
                (_, _, ScalarCase::Correct, _) => prop_assert!(in_batch[index] || !reference, "{:?}", case),
                _ => prop_assert!(!reference && !in_batch[index], "{:?}", case),
            }
        }
        prop_assert!(ed25519_batch::verify(&honest));
    }
}
