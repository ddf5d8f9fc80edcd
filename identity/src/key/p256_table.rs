//! Table-based ECDSA verification on P-256 for frequently used keys.
//!
//! A signature is valid if `r` is the x coordinate of `u·G + v·Q`, where `Q` is the key. A table holds a point's
//! multiple for every signed digit at every position of a scalar. The two products are therefore a sum of 69 table
//! entries (about 100 with a small table), without any doubling.
//!
//! The entries are added in pairs, in affine coordinates. Each addition needs a division, and all divisions in a round
//! share one inversion (Montgomery's trick), even across signatures. Nothing else is shared: each signature has its own
//! equation, and its result does not depend on the others.

use std::iter;
use std::sync::LazyLock;

use crrl::field::GFp256;
use crrl::p256::{Point, Scalar};

/// The number of bits in a scalar, plus one for the carry from its highest digit.
const SCALAR_BITS: usize = 257;
/// The digit width of a key table of 86 KiB.
pub(super) const KEY_DIGIT_BITS: usize = 6;
/// The digit width of a key table of 22 KiB.
pub(super) const SMALL_DIGIT_BITS: usize = 3;
/// The digit width of the base point table, which takes 832 KiB and is shared by all keys.
const BASE_DIGIT_BITS: usize = 10;

const _: () = assert!(
    SCALAR_BITS.div_ceil(SMALL_DIGIT_BITS) <= 128,
    "each digit needs one sign bit"
);

static BASE: LazyLock<Table> = LazyLock::new(|| Table::for_point(Point::BASE, BASE_DIGIT_BITS));

/// A point other than the identity.
#[derive(Clone, Copy)]
struct AffinePoint {
    x: GFp256,
    y: GFp256,
}

/// Multiples of a point.
pub(super) struct Table {
    digit_bits: usize,
    /// For each digit position of a scalar, the multiples by 1 to `2^(digit_bits - 1)`.
    multiples: Vec<AffinePoint>,
}

impl Table {
    /// Builds the table for a key given as an uncompressed point. Returns `None` if it is not on the curve.
    pub(super) fn new(key: &[u8], digit_bits: usize) -> Option<Self> {
        let point = Point::decode(key).filter(|point| point.isneutral() == 0)?;
        Some(Self::for_point(point, digit_bits))
    }

    fn for_point(point: Point, digit_bits: usize) -> Self {
        let next_unit = |unit: &Point| Some((0..digit_bits).fold(*unit, |point, _| point.double()));
        let row = |unit: Point| iter::successors(Some(unit), move |multiple| Some(multiple + unit));
        let multiples: Vec<_> = iter::successors(Some(point), next_unit)
            .take(SCALAR_BITS.div_ceil(digit_bits))
            .flat_map(|unit| row(unit).take(1 << (digit_bits - 1)))
            .map(Point::to_projective)
            .collect();
        let mut inverses: Vec<_> = multiples.iter().map(|(_, _, z)| *z).collect();
        invert_all(&mut inverses);
        let affine = |((x, y, _), inverse)| AffinePoint {
            x: x * inverse,
            y: y * inverse,
        };
        Self {
            digit_bits,
            multiples: multiples.into_iter().zip(inverses).map(affine).collect(),
        }
    }

    /// Appends the entries whose sum is the point times `scalar`.
    ///
    /// All entries are loaded before any is used, so that their cache misses overlap. Signs are random, so branching on
    /// them is slow.
    fn append_terms(&self, scalar: Scalar, terms: &mut Vec<AffinePoint>) {
        let rows = self.multiples.chunks_exact(1 << (self.digit_bits - 1));
        let (first, mut negatives) = (terms.len(), 0_u128);
        for (row, digit) in rows.zip(signed_digits(scalar, self.digit_bits)) {
            if digit != 0 {
                negatives |= u128::from(digit < 0) << (terms.len() - first);
                terms.push(row[digit.unsigned_abs() - 1]);
            }
        }
        while negatives != 0 {
            terms[first + negatives.trailing_zeros() as usize].y.set_neg();
            negatives &= negatives - 1;
        }
    }
}

/// A signature and the inputs for verifying it.
pub(super) struct Claim<'a> {
    table: &'a Table,
    digest: Scalar,
    r: Scalar,
    s: Scalar,
    /// `r` as a coordinate.
    x: GFp256,
}

impl<'a> Claim<'a> {
    /// `signature` consists of `r` and `s`, 32 bytes each. Returns `None` if either number is zero or is not below the
    /// group order.
    pub(super) fn new(table: &'a Table, digest: &[u8], signature: &[u8]) -> Option<Self> {
        let (r, s) = signature.split_at(signature.len() / 2);
        let scalar = |number| Scalar::decode(&little_endian(number)).filter(|scalar| scalar.iszero() == 0);
        Some(Self {
            table,
            digest: Scalar::decode_reduce(&little_endian(digest)),
            r: scalar(r)?,
            s: scalar(s)?,
            x: GFp256::decode(&little_endian(r))?,
        })
    }
}

/// Returns true for each signature confirmed as valid. On false, the library must verify the signature, because two
/// cases that honest signers never produce are not handled here: an x above the group order, and a sum of two points
/// with the same x.
pub(super) fn verify(claims: &[Claim<'_>]) -> Vec<bool> {
    let mut inverses: Vec<_> = claims.iter().map(|claim| claim.s).collect();
    Scalar::batch_invert(&mut inverses);
    let terms = |(claim, inverse): (&Claim<'_>, Scalar)| {
        let mut terms =
            Vec::with_capacity(SCALAR_BITS / BASE_DIGIT_BITS + SCALAR_BITS / claim.table.digit_bits + 2);
        BASE.append_terms(claim.digest * inverse, &mut terms);
        claim.table.append_terms(claim.r * inverse, &mut terms);
        terms
    };
    let mut sums: Vec<_> = claims.iter().zip(inverses).map(terms).collect();
    while sums.iter().any(|terms| terms.len() > 1) {
        add_pairs(&mut sums);
    }
    let holds = |(claim, sum): (&Claim<'_>, Vec<AffinePoint>)| {
        sum.first().is_some_and(|point| point.x.equals(claim.x) != 0)
    };
    claims.iter().zip(sums).map(holds).collect()
}

/// Halves the number of terms in each sum. If the points of a pair have the same x, the chord rule does not apply, and
/// the sum is cleared.
fn add_pairs(sums: &mut [Vec<AffinePoint>]) {
    let mut inverses = Vec::with_capacity(sums.iter().map(|terms| terms.len() / 2).sum());
    for terms in &mut *sums {
        let before = inverses.len();
        inverses.extend(terms.as_chunks().0.iter().map(|[a, b]| b.x - a.x));
        if inverses[before..].iter().any(|run| run.iszero() != 0) {
            inverses.truncate(before);
            terms.clear();
        }
    }
    invert_all(&mut inverses);
    let mut rest = &inverses[..];
    for terms in sums {
        let (inverses, later) = rest.split_at(terms.len() / 2);
        rest = later;
        for (pair, inverse) in inverses.iter().enumerate() {
            let (a, b) = (terms[2 * pair], terms[2 * pair + 1]);
            let slope = (b.y - a.y) * inverse;
            let x = slope.square() - a.x - b.x;
            let y = slope * (a.x - x) - a.y;
            terms[pair] = AffinePoint { x, y };
        }
        terms.drain(inverses.len()..2 * inverses.len());
    }
}

/// Inverts all numbers, none of which may be zero. The `crrl` equivalent runs in constant time and needs one inversion
/// per 200 numbers.
fn invert_all(numbers: &mut [GFp256]) {
    let mut product = GFp256::ONE;
    let mut products_before = Vec::with_capacity(numbers.len());
    for number in &*numbers {
        products_before.push(product);
        product *= number;
    }
    let mut inverse = GFp256::ONE / product;
    for (number, before) in numbers.iter_mut().zip(products_before).rev() {
        (*number, inverse) = (inverse * before, inverse * *number);
    }
}

/// Returns the digits, least significant first, each above `-2^(bits - 1)` and at most `2^(bits - 1)`.
fn signed_digits(scalar: Scalar, bits: usize) -> impl Iterator<Item = isize> {
    let mut bytes = [0; 35];
    bytes[..32].copy_from_slice(&scalar.encode());
    let mut carry = 0;
    (0..SCALAR_BITS).step_by(bits).map(move |bit| {
        let window = (0..3).fold(0, |window, byte| {
            window | isize::from(bytes[bit / 8 + byte]) << (8 * byte)
        });
        let digit = (window >> (bit % 8) & ((1 << bits) - 1)) + carry;
        carry = isize::from(digit > 1 << (bits - 1));
        digit - (carry << bits)
    })
}

/// Converts a big-endian number of at most 32 bytes.
fn little_endian(number: &[u8]) -> [u8; 32] {
    let mut turned = [0; 32];
    for (to, from) in turned.iter_mut().zip(number.iter().rev()) {
        *to = *from;
    }
    turned
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ecdsa::{Curve, Pair};
    use crate::key::HashFamily;
    use crate::testing::ecdsa;

    fn big_endian(number: [u8; 32]) -> [u8; 32] {
        little_endian(&number)
    }

    fn confirms(table: &Table, digest: &[u8], signature: &[u8]) -> bool {
        Claim::new(table, digest, signature).is_some_and(|claim| verify(&[claim]) == [true])
    }

    fn product(table: &Table, scalar: Scalar) -> Option<Point> {
        let mut sums = [Vec::new()];
        table.append_terms(scalar, &mut sums[0]);
        while sums[0].len() > 1 {
            add_pairs(&mut sums);
        }
        sums[0].first().and_then(|sum| Point::from_affine(sum.x, sum.y))
    }

    /// Returns a digest and a signature whose verification equation has the factors `u` and `v`, with the base point as
    /// the key.
    fn with_factors(u: Scalar, v: Scalar) -> ([u8; 32], Vec<u8>) {
        let r = Scalar::decode_reduce(&Point::mulgen(&(u + v)).to_affine().0.encode32());
        let s = r / v;
        let signature = [r, s].map(|number| big_endian(number.encode())).concat();
        (big_endian((u * s).encode()), signature)
    }

    #[test]
    fn mixed_batch_confirms_only_valid_signatures() {
        let keys = [ecdsa(Curve::P256), ecdsa(Curve::P256)];
        let tables = [(0, KEY_DIGIT_BITS), (1, SMALL_DIGIT_BITS)]
            .map(|(n, bits)| Table::new(keys[n].signer().public_key().as_bytes(), bits).unwrap());
        let claim = |n: usize| {
            let message = n.to_be_bytes();
            let signature = keys[n % 2].signer().sign(&message);
            let mut signature = Pair::read(&signature).unwrap().to_fixed(Curve::P256).unwrap();
            let mut digest = HashFamily::Sha2.digest(&message).unwrap().as_ref().to_vec();
            let mut table = &tables[n % 2];
            match n % 7 {
                1 => signature[31] ^= 1,
                2 => signature[63] ^= 1,
                3 => digest[n % 32] ^= 1,
                4 => table = &tables[1 - n % 2],
                _ => {}
            }
            Claim::new(table, &digest, &signature).unwrap()
        };
        let claims: Vec<_> = (0..250).map(claim).collect();
        let expected: Vec<_> = (0..250).map(|n| !(1..=4).contains(&(n % 7))).collect();
        assert_eq!(verify(&claims), expected);
        assert!(verify(&[]).is_empty());
    }

    #[test]
    fn out_of_range_scalars_and_invalid_points_are_rejected() {
        let table = Table::for_point(Point::BASE, KEY_DIGIT_BITS);
        let (digest, good) = with_factors(Scalar::from_u32(5), Scalar::from_u32(7));
        assert!(confirms(&table, &digest, &good));
        for number in [&[0; 32][..], &[0xff; 32], Curve::P256.order()] {
            for half in [0..32, 32..64] {
                let mut wrong = good.clone();
                wrong[half].copy_from_slice(number);
                assert!(Claim::new(&table, &digest, &wrong).is_none(), "{wrong:?}");
            }
        }
        for key in [&[4; 65][..], &[0], &[]] {
            assert!(Table::new(key, KEY_DIGIT_BITS).is_none(), "{key:?}");
        }
    }

    #[test]
    fn equal_x_sum_falls_back_without_affecting_others() {
        let table = Table::for_point(Point::BASE, KEY_DIGIT_BITS);
        let five = Scalar::from_u32(5);
        let signed = [
            with_factors(five, five),
            with_factors(five, Scalar::from_u32(7)),
            with_factors(Scalar::ZERO, five),
        ];
        let claims = signed
            .iter()
            .map(|(digest, signature)| Claim::new(&table, digest, signature));
        let claims: Vec<_> = claims.map(Option::unwrap).collect();
        assert_eq!(verify(&claims), [false, true, true]);

        // With `u = -v` the sum is the identity, which has no x.
        let (_, signature) = with_factors(five, five);
        let r = Scalar::decode(&little_endian(&signature[..32])).unwrap();
        assert!(!confirms(&table, &big_endian((-r).encode()), &signature));
    }

    proptest! {
        #[test]
        fn the_entries_of_a_table_add_up_to_the_product(
            bytes in proptest::array::uniform32(prop_oneof![Just(0), Just(0xff), Just(0x80), any::<u8>()]),
        ) {
            static KEY: LazyLock<Table> = LazyLock::new(|| Table::for_point(Point::BASE, KEY_DIGIT_BITS));
            static SMALL: LazyLock<Table> = LazyLock::new(|| Table::for_point(Point::BASE, SMALL_DIGIT_BITS));
            let scalar = Scalar::decode_reduce(&bytes);
            prop_assume!(scalar.iszero() == 0);
            for table in [&*BASE, &*KEY, &*SMALL] {
                prop_assert_ne!(product(table, scalar).unwrap().equals(Point::mulgen(&scalar)), 0);
            }
        }
    }
}
