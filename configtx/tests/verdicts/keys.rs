//! Keys that sign with any hash function, including the ones that libraries no longer offer.

use aws_lc_rs::digest::{self, Algorithm, Digest, SHA256};
use aws_lc_rs::signature::{self as aws, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, PqdsaKeyPair};
use identity::Signer;
use protos::der::{Reader, encode_unsigned};
use x509_parser::num_bigint::BigUint;

use crate::der::{Der, NULL, bits, int, oid, seq, tagged};

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Hash {
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    P256,
    P384,
    Ed25519,
    /// With the size in bits.
    Rsa(usize),
    /// A plain RSA key that signs with PSS.
    Pss(usize),
    /// With the number of the parameter set: 44, 65 or 87.
    MlDsa(u8),
}

#[derive(Clone)]
pub(crate) struct Key {
    kind: Kind,
    /// An RSA key has an unrelated P-256 key here, with which it pretends to sign messages. An ML-DSA key derives its
    /// seed from such a key.
    pub(crate) pkcs8: Der,
}

impl Hash {
    fn of(self, parts: &[&[u8]]) -> Vec<u8> {
        let all: [&Algorithm; 4] = [
            &digest::SHA1_FOR_LEGACY_USE_ONLY,
            &SHA256,
            &digest::SHA384,
            &digest::SHA512,
        ];
        digest::digest(all[self as usize], &parts.concat())
            .as_ref()
            .to_vec()
    }

    fn identifier(self) -> Der {
        match self {
            Self::Sha1 => seq(&[&oid("1.3.14.3.2.26"), NULL]),
            _ => seq(&[&oid(&format!("2.16.840.1.101.3.4.2.{}", self as u8)), NULL]),
        }
    }
}

impl Key {
    pub(crate) fn new(kind: Kind) -> Self {
        let pkcs8 = match kind {
            Kind::Ed25519 => Ed25519KeyPair::generate().unwrap().to_pkcs8v1(),
            _ => EcdsaKeyPair::generate(curve(kind).0).unwrap().to_pkcs8v1(),
        };
        Self {
            kind,
            pkcs8: pkcs8.unwrap().as_ref().to_vec(),
        }
    }

    /// Signs as the creator of a request.
    pub(crate) fn sign_message(&self, message: &[u8]) -> Vec<u8> {
        match self.kind {
            Kind::MlDsa(_) => self.sign(Hash::Sha256, &Hash::Sha256.of(&[message])),
            _ => self.signer().sign(message),
        }
    }

    fn ml_dsa(&self, set: u8) -> PqdsaKeyPair {
        let algorithm = match set {
            44 => &aws::ML_DSA_44_SIGNING,
            65 => &aws::ML_DSA_65_SIGNING,
            _ => &aws::ML_DSA_87_SIGNING,
        };
        PqdsaKeyPair::from_seed(algorithm, &Hash::Sha256.of(&[&self.pkcs8])).unwrap()
    }

    fn signer(&self) -> Signer {
        Signer::from_der(&self.pkcs8).unwrap()
    }

    /// The `SubjectPublicKeyInfo`.
    pub(crate) fn info(&self) -> Der {
        let algorithm = match self.kind {
            Kind::P256 => seq(&[&oid("1.2.840.10045.2.1"), &oid("1.2.840.10045.3.1.7")]),
            Kind::P384 => seq(&[&oid("1.2.840.10045.2.1"), &oid("1.3.132.0.34")]),
            Kind::Ed25519 => seq(&[&oid("1.3.101.112")]),
            Kind::Rsa(size) | Kind::Pss(size) => return rsa_info(1, NULL, size, 65_537),
            Kind::MlDsa(set) => return ml_dsa_info(set, self.ml_dsa(set).public_key().as_ref()),
        };
        seq(&[&algorithm, &bits(self.signer().public_key().as_bytes())])
    }

    pub(crate) fn algorithm(&self, hash: Hash) -> Der {
        match self.kind {
            Kind::P256 | Kind::P384 => seq(&[&oid(&format!(
                "1.2.840.10045.4.{}",
                ["1", "3.2", "3.3", "3.4"][hash as usize]
            ))]),
            Kind::Ed25519 => seq(&[&oid("1.3.101.112")]),
            Kind::MlDsa(set) => seq(&[&ml_dsa_id(set)]),
            Kind::Rsa(_) => seq(&[&pkcs1([5, 11, 12, 13][hash as usize]), NULL]),
            Kind::Pss(_) => {
                let mask = tagged(0xa1, seq(&[&pkcs1(8), &hash.identifier()]));
                let salt = tagged(0xa2, int(hash.of(&[]).len().try_into().unwrap()));
                seq(&[
                    &pkcs1(10),
                    &seq(&[&tagged(0xa0, hash.identifier()), &mask, &salt]),
                ])
            }
        }
    }

    /// ECDSA signatures have a low S.
    pub(crate) fn sign(&self, hash: Hash, message: &[u8]) -> Vec<u8> {
        let hashed = hash.of(&[message]);
        match self.kind {
            Kind::Ed25519 => self.signer().sign(message),
            Kind::MlDsa(set) => {
                let key = self.ml_dsa(set);
                let mut signature = vec![0; key.algorithm().signature_len()];
                key.sign(message, &mut signature).unwrap();
                signature
            }
            Kind::P256 | Kind::P384 => {
                let (algorithm, own) = curve(self.kind);
                let padded = [vec![0; own.output_len().saturating_sub(hashed.len())], hashed].concat();
                let digest = Digest::import_less_safe(&padded[..own.output_len()], own).unwrap();
                let raw = EcdsaKeyPair::from_pkcs8(algorithm, &self.pkcs8)
                    .unwrap()
                    .sign_digest(&digest)
                    .unwrap();
                self.signer()
                    .public_key()
                    .signature_from_raw(raw.as_ref())
                    .unwrap()
            }
            Kind::Rsa(size) => {
                let info = seq(&[&hash.identifier(), &tagged(4, hashed)]);
                rsa_sign(
                    size,
                    &[
                        vec![1],
                        vec![0xff; size.div_ceil(8) - info.len() - 3],
                        vec![0],
                        info,
                    ]
                    .concat(),
                )
            }
            Kind::Pss(size) => {
                let salt = vec![7; hashed.len()];
                let seed = hash.of(&[&[0; 8], &hashed, &salt]);
                let block = [vec![0; size / 8 - 2 * salt.len() - 2], vec![1], salt].concat();
                let mask = (0_u32..).flat_map(|counter| hash.of(&[&seed, &counter.to_be_bytes()]));
                let mut masked: Vec<u8> = block.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect();
                masked[0] &= 0x7f;
                rsa_sign(size, &[masked, seed, vec![0xbc]].concat())
            }
        }
    }
}

fn curve(kind: Kind) -> (&'static aws::EcdsaSigningAlgorithm, &'static Algorithm) {
    match kind {
        Kind::P384 => (&aws::ECDSA_P384_SHA384_FIXED_SIGNING, &digest::SHA384),
        _ => (&aws::ECDSA_P256_SHA256_FIXED_SIGNING, &SHA256),
    }
}

pub(crate) fn ml_dsa_id(set: u8) -> Der {
    let index = [44, 65, 87].iter().position(|one| *one == set).unwrap();
    oid(&format!("2.16.840.1.101.3.4.3.{}", 17 + index))
}

pub(crate) fn ml_dsa_info(set: u8, key: &[u8]) -> Der {
    seq(&[&seq(&[&ml_dsa_id(set)]), &bits(key)])
}

/// The public key of the compromised CA "EM DV TLS CA - G3B".
pub(crate) fn distrusted_info() -> Der {
    let point = "04e79ed9c04a9773c4735e51111da85ac2bd5e64ab374b80e12cbc2038ec1e4f0e3b812fc9859e1e67afb04e2f8bc97f74\
                 85ba65aa911ee8a4e45b62d5cc03d56be678b3c38cb4dc937ca2460e238453c892935d29d44f91e15606b63ccedab468";
    let algorithm = seq(&[&oid("1.2.840.10045.2.1"), &oid("1.3.132.0.34")]);
    seq(&[&algorithm, &bits(&hex::decode(point).unwrap())])
}

fn pkcs1(last_arc: u8) -> Der {
    oid(&format!("1.2.840.113549.1.1.{last_arc}"))
}

/// Primes just below powers of two, which saves generating or storing keys.
fn primes(size: usize) -> [BigUint; 2] {
    let below: [(usize, u32); 2] = match size {
        512 => [(256, 189), (256, 357)],
        1024 => [(512, 569), (512, 629)],
        2048 => [(1024, 105), (1024, 179)],
        8676 => [(4253, 1), (4423, 1)],
        _ => panic!("no RSA key has {size} bits"),
    };
    below.map(|(power, distance)| (BigUint::from(1_u8) << power) - distance)
}

pub(crate) fn rsa_info(last_arc: u8, parameters: &[u8], size: usize, exponent: i64) -> Der {
    let [p, q] = primes(size);
    let key = seq(&[&encode_unsigned(&(p * q).to_bytes_be()), &int(exponent)]);
    seq(&[&seq(&[&pkcs1(last_arc), parameters]), &bits(&key)])
}

fn rsa_sign(size: usize, encoded: &[u8]) -> Vec<u8> {
    let [p, q] = primes(size);
    let private = BigUint::from(65_537_u32)
        .modinv(&((&p - 1_u8) * (&q - 1_u8)))
        .unwrap();
    let signature = BigUint::from_bytes_be(encoded)
        .modpow(&private, &(p * q))
        .to_bytes_be();
    [vec![0; size.div_ceil(8) - signature.len()], signature].concat()
}

/// Replaces the S of a P-256 signature with its negation, which is equally valid.
pub(crate) fn negate_s(signature: &mut Vec<u8>) {
    let order = b"ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551";
    let mut numbers = Reader::new(signature).sequence().unwrap();
    let r = numbers.element().unwrap();
    let s = BigUint::parse_bytes(order, 16).unwrap() - BigUint::from_bytes_be(numbers.magnitude().unwrap());
    *signature = seq(&[r, &encode_unsigned(&s.to_bytes_be())]);
}
