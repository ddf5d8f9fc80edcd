//! Estimates the cost of validating certificates from their names, keys and sizes, without verifying a signature.
//!
//! The unit is one P-256 verification, about 70 microseconds. Only limits and scheduling use the estimates.

use std::collections::{BTreeMap, BTreeSet};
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
pub struct Estimator<'a> {
    settings: &'a FabricMspConfig,
    cas: Issuers,
    tls_cas: Issuers,
}

/// CAs with the search from each subject, so that the work for one certificate does not depend on their size.
struct Issuers {
    pool: Pool,
    searches: BTreeMap<Vec<u8>, Option<Search>>,
}

/// The steps of finding the chains of a certificate.
struct Search {
    /// The weight of each CA that may have signed the certificate. The signatures of the CAs do not count, because
    /// their results are known.
    weights: Vec<usize>,
    /// The size of each path of CAs that is checked.
    path_bytes: Vec<usize>,
}

impl<'a> Estimator<'a> {
    pub fn new(settings: &'a FabricMspConfig) -> Self {
        let pool = |roots: &[Bytes], intermediates: &[Bytes]| {
            let [roots, intermediates] = [roots, intermediates].map(|pems| parse(pems).collect::<Vec<_>>());
            Issuers::new(Pool::new(&roots, &intermediates))
        };
        Self {
            settings,
            cas: pool(&settings.root_certs, &settings.intermediate_certs),
            tls_cas: pool(&settings.tls_root_certs, &settings.tls_intermediate_certs),
        }
    }

    /// The cost of validating each certificate and revocation list of the MSP once.
    pub fn entries(&self) -> usize {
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
            .chain(tls.map(|ca| self.tls_cas.validation(&ca)))
            .chain(self.lists())
            .sum()
    }

    /// The cost of validating a PEM certificate against the signing CAs.
    pub fn certificate(&self, pem: &[u8]) -> usize {
        Certificate::from_pem(pem).map_or(0, |certificate| self.cas.validation(&certificate))
    }

    /// The highest cost of validating a small certificate that is not in the config, such as a request's creator.
    pub fn new_certificate(&self) -> usize {
        let searches = self.cas.searches.values().chain(self.tls_cas.searches.values());
        let costs = searches.map(|search| search.as_ref().map_or(UNKNOWN, |search| search.cost(0)));
        costs.max().unwrap_or(0)
    }

    /// Each list is verified with all CAs that have its key ID. The first list with a key ID costs no more than these
    /// CAs themselves, and is free, so that a group above the limit can still revoke a key.
    fn lists(&self) -> impl Iterator<Item = usize> {
        let mut by_key_id = BTreeMap::<_, (usize, usize)>::new();
        for ca in self.cas.pool.all().chain(self.tls_cas.pool.all()) {
            let (count, weights) = by_key_id.entry(ca.subject_key_id()).or_default();
            *count += 1;
            *weights += verification(ca, 0);
        }
        let mut seen = BTreeSet::new();
        self.settings.revocation_list.iter().filter_map(move |bytes| {
            let list = RevocationList::read(bytes)?;
            let issuers = |dialect| by_key_id.get_key_value(&list.key_id(dialect));
            let issuers = Dialect::ALL.into_iter().filter_map(issuers);
            let Some((key_id, &(count, weights))) = issuers.max_by_key(|(_, (_, weights))| *weights) else {
                // Each identity is looked up in such a list too.
                return Some(1);
            };
            let hashing = bytes.len() / HASHED_BYTES_PER_UNIT;
            let is_first = seen.insert(key_id.map(<[u8]>::to_vec));
            Some(if is_first {
                (count - 1) * hashing
            } else {
                weights + count * hashing
            })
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

impl Issuers {
    fn new(pool: Pool) -> Self {
        let mut weights = BTreeMap::new();
        let mut searches = BTreeMap::new();
        for ca in pool.all() {
            weights
                .entry(ca.raw_subject())
                .or_insert_with(Vec::new)
                .push(verification(ca, 0));
        }
        for (subject, weights) in weights {
            let search = paths(&pool, subject).map(|path_bytes| Search { weights, path_bytes });
            searches.insert(subject.to_vec(), search);
        }
        Self { pool, searches }
    }

    /// A CA may be self-signed, which takes one more verification.
    fn validation(&self, certificate: &Certificate) -> usize {
        let bytes = certificate.der().len();
        let own = usize::from(certificate.is_ca()) * verification(certificate, bytes);
        own + match self.searches.get(certificate.raw_issuer()) {
            Some(Some(search)) => search.cost(bytes),
            Some(None) => UNKNOWN,
            None => 0,
        }
    }
}

impl Search {
    /// The cost for a certificate of `bytes`.
    fn cost(&self, bytes: usize) -> usize {
        let verifications = self
            .weights
            .iter()
            .map(|weight| weight + bytes / HASHED_BYTES_PER_UNIT);
        let paths = self
            .path_bytes
            .iter()
            .map(|path| (path + bytes).div_ceil(CHAIN_BYTES_PER_UNIT));
        verifications.chain(paths).sum()
    }
}

/// Returns the size of each path of matching names that begins at `issuer`, or `None` if the search reaches its limit.
fn paths(pool: &Pool, issuer: &[u8]) -> Option<Vec<usize>> {
    let mut sizes = Vec::new();
    let mut open = vec![(issuer, Vec::new(), 0)];
    while let Some((issuer, chain, below)) = open.pop() {
        for (ca, is_root) in pool.named(issuer).filter(|(ca, _)| !is_in_chain(ca, &chain)) {
            if sizes.len() == SIGNATURE_CHECKS_MAX {
                return None;
            }
            let total = below + ca.der().len();
            sizes.push(total);
            if !is_root {
                open.push((
                    ca.raw_issuer(),
                    [&chain[..], std::slice::from_ref(ca)].concat(),
                    total,
                ));
            }
        }
    }
    Some(sizes)
}
