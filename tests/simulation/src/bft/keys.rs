//! The enrolment keys of the nodes. They are Ed25519 keys, whose signatures are deterministic.

use std::sync::OnceLock;

use bytes::Bytes;
use identity::Certificate;
use identity::key::Signer;
use protos::der::Reader;

use super::NODES;
use crate::kernel::Material;

/// The number of keys of each node. A node gets its next key when it is added or its key is replaced.
pub(super) const GENERATIONS: usize = 4;

const CA_KEY: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../vectors/ed25519/crypto/ordererOrganizations/ord.vec.test/ca/priv_sk"
);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Key {
    pub(super) node: usize,
    pub(super) generation: usize,
}

impl Key {
    pub(super) fn signer(self) -> &'static Signer {
        &self.enrolment().0
    }

    /// Returns the PEM certificate.
    pub(super) fn certificate(self) -> &'static Bytes {
        &self.enrolment().1
    }

    pub(super) fn with_certificate(certificate: &Bytes) -> Option<Self> {
        Self::all().find(|key| key.certificate() == certificate)
    }

    fn all() -> impl Iterator<Item = Self> {
        (0..NODES).flat_map(|node| (0..GENERATIONS).map(move |generation| Self { node, generation }))
    }

    fn enrolment(self) -> &'static (Signer, Bytes) {
        static ALL: OnceLock<Vec<(Signer, Bytes)>> = OnceLock::new();
        let all = ALL.get_or_init(|| {
            let ca = std::fs::read_to_string(CA_KEY).expect("the CA key");
            let ca = Signer::from_pem(&ca).expect("a private key");
            (0..).zip(Self::all()).map(|(seed, _)| issue(&ca, seed)).collect()
        });
        &all[self.node * GENERATIONS + self.generation]
    }
}

/// Copies a certificate from the test vectors, replaces its public key, and re-signs it.
fn issue(ca: &Signer, seed: u8) -> (Signer, Bytes) {
    let signer = Signer::from_ed25519_seed(&[seed; 32]);
    let template = Material::get().nodes[0].certificate();
    let mut der = template.der().to_vec();
    let old = template.public_key().as_bytes();
    let offset = der.windows(old.len()).position(|window| window == old);
    der[offset.expect("the public key")..][..old.len()].copy_from_slice(signer.public_key().as_bytes());
    let body = Reader::new(&der)
        .sequence()
        .and_then(|mut fields| fields.element());
    let signature = ca.sign(body.expect("a certificate"));
    der.truncate(der.len() - signature.len());
    der.extend(signature);
    let certificate = Certificate::from_der(&der).expect("a certificate");
    (signer, certificate.to_pem().into())
}
