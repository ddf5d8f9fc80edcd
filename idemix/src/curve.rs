//! Parameters of the Barreto-Naehrig curve FP256BN (`BN_P256` in ISO/IEC 15946-5). arkworks does all the arithmetic.
//!
//! With `x = -0x6882f5c030b0a801`, the field has `p = 36x^4 + 36x^3 + 24x^2 + 6x + 1` elements and the groups have order
//! `r = p - 6x^2`. The tower is `Fq2 = Fq[i]/(i^2 + 1)`, `Fq6 = Fq2[v]/(v^3 - XI)` and `Fq12 = Fq6[w]/(w^2 - v)`.

use ark_ec::CurveConfig;
use ark_ec::bn::{Bn, BnConfig, TwistType};
use ark_ec::pairing::Pairing as _;
use ark_ec::short_weierstrass::{Affine, Projective, SWCurveConfig};
use ark_ff::{
    AdditiveGroup as _, Field as _, Fp2, Fp2Config, Fp6, Fp6Config, Fp12Config, Fp256, MontBackend,
    MontConfig, MontFp, Zero as _,
};

pub(crate) type Fq = Fp256<MontBackend<FqConfig, 4>>;
pub(crate) type Fq2 = Fp2<Fq2Config>;
pub(crate) type Scalar = Fp256<MontBackend<ScalarConfig, 4>>;
pub(crate) type G1 = Affine<G1Config>;
pub(crate) type G2 = Affine<G2Config>;
pub(crate) type G1Sum = Projective<G1Config>;

/// Whether `e(a, b) = e(c, G2::generator())`.
pub(crate) fn pairings_match(a: G1, b: G2, c: G1) -> bool {
    let product = Bn::<Fp256Bn>::multi_miller_loop([a, -c], [b, G2Config::GENERATOR]);
    Bn::<Fp256Bn>::final_exponentiation(product).is_some_and(|product| product.is_zero())
}

// The two `generator` values are quadratic non-residues. Only square roots and FFTs would use them.
#[derive(MontConfig)]
#[modulus = "115792089237314936872688561244471742058375878355761205198700409522629664518163"]
#[generator = "2"]
pub(crate) struct FqConfig;

#[derive(MontConfig)]
#[modulus = "115792089237314936872688561244471742058035595988840268584488757999429535617037"]
#[generator = "2"]
pub(crate) struct ScalarConfig;

/// `1 + i`, which is neither a square nor a cube in `Fq2`.
const XI: Fq2 = Fq2::new(Fq::ONE, Fq::ONE);

pub(crate) struct Fq2Config;

impl Fp2Config for Fq2Config {
    type Fp = Fq;
    const NONRESIDUE: Fq = MontFp!("-1");
    const FROBENIUS_COEFF_FP2_C1: &[Fq] = &[Fq::ONE, MontFp!("-1")];
}

#[derive(Clone, Copy)]
struct Fq6Config;

impl Fp6Config for Fq6Config {
    type Fp2Config = Fq2Config;
    const NONRESIDUE: Fq2 = XI;
    /// `XI^((p^k - 1) / 3)`
    const FROBENIUS_COEFF_FP6_C1: &[Fq2] = &[
        Fq2::ONE,
        Fq2::new(
            Fq::ZERO,
            MontFp!("0x00000000000000013988e140921018659bcdd79df1932d1edb1c0a24a3a1b807"),
        ),
        Fq2::new(
            MontFp!("0xfffffffffffcf0cc0d5d111e5c618c39710e8e5d2104dd63f80d23b70b31780b"),
            Fq::ZERO,
        ),
        Fq2::new(Fq::ZERO, Fq::ONE),
        Fq2::new(
            MontFp!("0x00000000000000013988e140921018659bcdd79df1932d1edb1c0a24a3a1b807"),
            Fq::ZERO,
        ),
        Fq2::new(
            Fq::ZERO,
            MontFp!("0xfffffffffffcf0cc0d5d111e5c618c39710e8e5d2104dd63f80d23b70b31780b"),
        ),
    ];
    /// `XI^(2 (p^k - 1) / 3)`
    const FROBENIUS_COEFF_FP6_C2: &[Fq2] = &[
        Fq2::ONE,
        Fq2::new(
            MontFp!("0x00000000000000013988e140921018659bcdd79df1932d1edb1c0a24a3a1b808"),
            Fq::ZERO,
        ),
        Fq2::new(
            MontFp!("0x00000000000000013988e140921018659bcdd79df1932d1edb1c0a24a3a1b807"),
            Fq::ZERO,
        ),
        Fq2::new(MontFp!("-1"), Fq::ZERO),
        Fq2::new(
            MontFp!("0xfffffffffffcf0cc0d5d111e5c618c39710e8e5d2104dd63f80d23b70b31780b"),
            Fq::ZERO,
        ),
        Fq2::new(
            MontFp!("0xfffffffffffcf0cc0d5d111e5c618c39710e8e5d2104dd63f80d23b70b31780c"),
            Fq::ZERO,
        ),
    ];
}

#[derive(Clone, Copy)]
struct Fq12Config;

impl Fp12Config for Fq12Config {
    type Fp6Config = Fq6Config;
    const NONRESIDUE: Fp6<Fq6Config> = Fp6::new(Fq2::ZERO, Fq2::ONE, Fq2::ZERO);
    /// `XI^((p^k - 1) / 6)`
    const FROBENIUS_COEFF_FP12_C1: &[Fq2] = &[
        Fq2::ONE,
        Fq2::new(
            MontFp!("0x3d617662ca786f352d1a6e8ddb0867cf39a171511e3ab28f74760328af943106"),
            MontFp!("0xc29e899d3584819819cb83d113693ccfd33af4a9f45d57f35eb32ab2ff3eff0d"),
        ),
        Fq2::new(
            MontFp!("0xfffffffffffcf0cc0d5d111e5c618c39710e8e5d2104dd63f80d23b70b31780c"),
            Fq::ZERO,
        ),
        Fq2::new(
            MontFp!("0x376cef981a6031c472df3e11108e7b3e16609b22142e4e248c8a923462071dee"),
            MontFp!("0xc8931067e59cbf08d406b44ddde32960f67bcad8fe69bc5e469e9ba74ccc1225"),
        ),
        Fq2::new(
            MontFp!("0xfffffffffffcf0cc0d5d111e5c618c39710e8e5d2104dd63f80d23b70b31780b"),
            Fq::ZERO,
        ),
        Fq2::new(
            MontFp!("0xfa0b79354fe4b35c8caac1e223f7b80de99b8fcc088ba617eb3dbce761461cfb"),
            MontFp!("0x05f486cab0183d70ba3b307cca79ec912340d62f0a0c646ae7eb70f44d8d1318"),
        ),
        Fq2::new(MontFp!("-1"), Fq::ZERO),
        Fq2::new(
            MontFp!("0xc29e899d3584819819cb83d113693ccfd33af4a9f45d57f35eb32ab2ff3eff0d"),
            MontFp!("0x3d617662ca786f352d1a6e8ddb0867cf39a171511e3ab28f74760328af943106"),
        ),
        Fq2::new(
            MontFp!("0x00000000000000013988e140921018659bcdd79df1932d1edb1c0a24a3a1b807"),
            Fq::ZERO,
        ),
        Fq2::new(
            MontFp!("0xc8931067e59cbf08d406b44ddde32960f67bcad8fe69bc5e469e9ba74ccc1225"),
            MontFp!("0x376cef981a6031c472df3e11108e7b3e16609b22142e4e248c8a923462071dee"),
        ),
        Fq2::new(
            MontFp!("0x00000000000000013988e140921018659bcdd79df1932d1edb1c0a24a3a1b808"),
            Fq::ZERO,
        ),
        Fq2::new(
            MontFp!("0x05f486cab0183d70ba3b307cca79ec912340d62f0a0c646ae7eb70f44d8d1318"),
            MontFp!("0xfa0b79354fe4b35c8caac1e223f7b80de99b8fcc088ba617eb3dbce761461cfb"),
        ),
    ];
}

/// `y^2 = x^3 + 3` over `Fq`.
pub(crate) struct G1Config;

impl CurveConfig for G1Config {
    type BaseField = Fq;
    type ScalarField = Scalar;
    const COFACTOR: &[u64] = &[1];
    const COFACTOR_INV: Scalar = Scalar::ONE;
}

impl SWCurveConfig for G1Config {
    type ZeroFlag = bool;
    const COEFF_A: Fq = Fq::ZERO;
    const COEFF_B: Fq = MontFp!("3");
    const GENERATOR: G1 = G1::new_unchecked(Fq::ONE, MontFp!("2"));
}

/// The twist `y^2 = x^3 + 3 XI` over `Fq2`.
pub(crate) struct G2Config;

impl CurveConfig for G2Config {
    type BaseField = Fq2;
    type ScalarField = Scalar;
    /// `2p - r`
    const COFACTOR: &[u64] = &[
        0xb025_084a_8c9b_1019,
        0x0cdc_65fb_1296_82ea,
        0x46e5_f25e_ee71_a4a0,
        0xffff_ffff_fffc_f0cd,
    ];
    const COFACTOR_INV: Scalar =
        MontFp!("0x7ffffffffffe786569ea17eee528b9e8eaa05b5f97ba5fbbeb05939ae811f7ff");
}

impl SWCurveConfig for G2Config {
    type ZeroFlag = bool;
    const COEFF_A: Fq2 = Fq2::ZERO;
    const COEFF_B: Fq2 = Fq2::new(MontFp!("3"), MontFp!("3"));
    const GENERATOR: G2 = G2::new_unchecked(
        Fq2::new(
            MontFp!("0xfe0c3350b4c96c2028560f577c28913ace1c539a12bf843cd22616b689c09efb"),
            MontFp!("0x4ea66057738ac054db5ae1c637d813b924dd78e287d03589d269ed34a37e6a2b"),
        ),
        Fq2::new(
            MontFp!("0x702046e7c542a3b376770d75124e3e51efcb24758d615848e909b481bedc27ff"),
            MontFp!("0x0554e3bcd388c29042eea649297eb29f8b4cbe80821a98b3e01281114aad049b"),
        ),
    );
}

struct Fp256Bn;

impl BnConfig for Fp256Bn {
    const X: &[u64] = &[0x6882_f5c0_30b0_a801];
    const X_IS_NEGATIVE: bool = true;
    /// `|6x + 2|` in non-adjacent form, least significant digit first.
    const ATE_LOOP_COUNT: &[i8] = &[
        0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, -1, 0, 0, 0, 0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 1, 0, 0, 1, 0, 0, 1,
        0, 0, 0, 0, 0, 0, 1, 0, 1, 0, 0, 0, 0, -1, 0, 0, 1, 0, 0, 1, 0, 0, 0, -1, 0, 1, 0, -1, 0, 0, 1, 0, 1,
    ];
    const TWIST_TYPE: TwistType = TwistType::M;
    /// `XI^(-(p - 1) / 3)`
    const TWIST_MUL_BY_Q_X: Fq2 = Fq2::new(
        Fq::ZERO,
        MontFp!("0x00000000000000013988e140921018659bcdd79df1932d1edb1c0a24a3a1b808"),
    );
    /// `XI^(-(p - 1) / 2)`
    const TWIST_MUL_BY_Q_Y: Fq2 = Fq2::new(
        MontFp!("0x376cef981a6031c472df3e11108e7b3e16609b22142e4e248c8a923462071dee"),
        MontFp!("0xc8931067e59cbf08d406b44ddde32960f67bcad8fe69bc5e469e9ba74ccc1225"),
    );
    type Fp = Fq;
    type Fp2Config = Fq2Config;
    type Fp6Config = Fq6Config;
    type Fp12Config = Fq12Config;
    type G1Config = G1Config;
    type G2Config = G2Config;
}

#[cfg(test)]
mod tests {
    use ark_ec::{AffineRepr as _, CurveGroup as _};
    use ark_ff::{Fp12, PrimeField as _};

    use super::*;

    #[test]
    fn generators_are_in_their_groups() {
        let (g1, g2) = (G1::generator(), G2::generator());
        assert!(g1.is_on_curve() && g1.mul_bigint(Scalar::MODULUS).is_zero());
        assert!(g2.is_on_curve() && g2.mul_bigint(Scalar::MODULUS).is_zero());
        assert_eq!(g2.mul_by_cofactor().mul_by_cofactor_inv(), g2);
    }

    #[test]
    fn frobenius_coefficients_match_exponentiation() {
        let element = Fp12::<Fq12Config>::from_base_prime_field_elems((1..=12_u64).map(Fq::from)).unwrap();
        let mut power = element;
        for k in 0..12 {
            assert_eq!(element.frobenius_map(k), power, "power {k}");
            power = power.pow(Fq::MODULUS);
        }
    }

    #[test]
    fn pairing_is_bilinear_and_non_degenerate() {
        let (a, b) = (-Scalar::from(77_u64), Scalar::from(u128::MAX));
        let g1 = |scalar: Scalar| (G1::generator() * scalar).into_affine();
        let g2 = (G2::generator() * b).into_affine();
        assert!(pairings_match(g1(a), g2, g1(a * b)));
        assert!(!pairings_match(g1(a), g2, g1(a * b + Scalar::ONE)));
    }
}
