//! Estimates the cost of validating certificates from their names, keys and sizes, without verifying a signature.
//!
//! The unit is one P-256 verification, about 70 microseconds. Only limits and scheduling use the estimates.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use protos::wire::msp::FabricMspConfig;

use super::chain::{Pool, SIGNATURE_CHECKS_MAX, is_in_chain};
use super::revocation::RevocationList;
use super::signature_algorithm::RsaKey;
use super::{Certificate, Dialect, KeyAlgorithm};

/// Checking the names and policies of a chain costs one unit for this many bytes.
const CHAIN_BYTES_PER_UNIT: usize = 2 << 10;
const HASHED_BYTES_PER_UNIT: usize = 32 << 10;
/// The cost of a search that reaches its limit, which hides the CAs that a real search would try. Exceeds every limit.
const UNKNOWN: usize = 1 << 16;

/// The CAs of an MSP that is not validated yet. Ignores the entries that do not parse.
pub(crate) struct Estimator<'a> {
    settings: &'a FabricMspConfig,
    cas: Pool,
    tls_cas: Pool,
}

impl<'a> Estimator<'a> {
    pub(crate) fn new(settings: &'a FabricMspConfig) -> Self {
        let pool = |roots: &[Bytes], intermediates: &[Bytes]| {
            let [roots, intermediates] = [roots, intermediates].map(|pems| parse(pems).collect::<Vec<_>>());
            Pool::new(&roots, &intermediates)
        };
        Self {
            settings,
            cas: pool(&settings.root_certs, &settings.intermediate_certs),
            tls_cas: pool(&settings.tls_root_certs, &settings.tls_intermediate_certs),
        }
    }

    /// The cost of validating each certificate and revocation list of the MSP once.
    pub(crate) fn entries(&self) -> usize {
        let settings = self.settings;
        let units = settings.organizational_unit_identifiers.iter();
        let below_roots = (settings.intermediate_certs.iter())
            .chain(&settings.admins)
            .chain(units.map(|unit| &unit.certificate));
        let roots = parse(settings.root_certs.iter().chain(&settings.tls_root_certs));
        let tls = parse(&settings.tls_intermediate_certs);
        roots
            .map(|root| verification(&root, root.der().len()))
            .chain(below_roots.map(|pem| self.certificate(pem)))
            .chain(tls.map(|ca| validation(&self.tls_cas, &ca)))
            .chain(self.lists())
            .sum()
    }

    /// The cost of validating a PEM certificate against the signing CAs.
    pub(crate) fn certificate(&self, pem: &[u8]) -> usize {
        Certificate::from_pem(pem).map_or(0, |certificate| validation(&self.cas, &certificate))
    }

    /// The highest cost of validating a small certificate that is not in the config, such as a request's creator.
    pub(crate) fn new_certificate(&self) -> usize {
        let pools = [&self.cas, &self.tls_cas].into_iter();
        let costs = pools.flat_map(|pool| pool.all().map(move |ca| search(pool, ca.raw_subject(), 0)));
        costs.max().unwrap_or(0)
    }

    /// Each list is verified with all CAs that have its key ID.
    fn lists(&self) -> impl Iterator<Item = usize> {
        let mut by_key_id = BTreeMap::<_, (usize, usize)>::new();
        for ca in self.cas.all().chain(self.tls_cas.all()) {
            let (count, cost) = by_key_id.entry(ca.subject_key_id()).or_default();
            *count += 1;
            *cost += verification(ca, 0);
        }
        self.settings.revocation_list.iter().filter_map(move |bytes| {
            let list = RevocationList::read(bytes)?;
            let cost = |dialect| {
                let (count, cost) = *by_key_id.get(&list.key_id(dialect))?;
                Some(cost + count * (bytes.len() / HASHED_BYTES_PER_UNIT))
            };
            Dialect::ALL.into_iter().filter_map(cost).max()
        })
    }
}

fn parse<'a>(pems: impl IntoIterator<Item = &'a Bytes>) -> impl Iterator<Item = Arc<Certificate>> {
    let parsed = pems.into_iter().flat_map(|pem| Certificate::from_pem(pem));
    parsed.map(Arc::new)
}

/// The cost of verifying a signature of `bytes` with the key of `ca`.
fn verification(ca: &Certificate, bytes: usize) -> usize {
    let key = ca.public_key();
    let arithmetic = match key.algorithm() {
        KeyAlgorithm::EcdsaP384 => 4,
        KeyAlgorithm::EcdsaP224 | KeyAlgorithm::EcdsaP521 => 8,
        KeyAlgorithm::Rsa => match RsaKey::read(key.as_bytes()).map_or(0, |key| key.bits()) {
            ..=2048 => 1,
            2049..=4096 => 4,
            4097..=8192 => 16,
            // The library does not support these sizes.
            _ => 256,
        },
        _ => 1,
    };
    arithmetic + bytes / HASHED_BYTES_PER_UNIT
}

/// A CA may be self-signed, which takes one more verification.
fn validation(pool: &Pool, certificate: &Certificate) -> usize {
    let bytes = certificate.der().len();
    let own = usize::from(certificate.is_ca()) * verification(certificate, bytes);
    own + search(pool, certificate.raw_issuer(), bytes)
}

/// The cost of finding the chain of a certificate of `bytes` that names `issuer`. The signatures of the CAs do not
/// count, because their results are known.
fn search(pool: &Pool, issuer: &[u8], bytes: usize) -> usize {
    let (mut cost, mut steps) = (0, 0);
    let mut open = vec![(issuer, Vec::new(), bytes)];
    while let Some((issuer, chain, below)) = open.pop() {
        for (ca, is_root) in pool.named(issuer).filter(|(ca, _)| !is_in_chain(ca, &chain)) {
            steps += 1;
            if steps > SIGNATURE_CHECKS_MAX {
                return UNKNOWN;
            }
            let total = below + ca.der().len();
            cost += total.div_ceil(CHAIN_BYTES_PER_UNIT);
            if chain.is_empty() {
                cost += verification(ca, bytes);
            }
            if !is_root {
                open.push((
                    ca.raw_issuer(),
                    [&chain[..], std::slice::from_ref(ca)].concat(),
                    total,
                ));
            }
        }
    }
    cost
}
