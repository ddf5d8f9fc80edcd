//! Batch signature verification.
//!
//! | signatures | verification |
//! |---|---|
//! | Ed25519 | in a batch, then individually if the batch fails |
//! | ECDSA on P-256, from a frequently used key | with a precomputed table of the key's multiples |
//! | all others | individually |

use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use ed25519_dalek::Signature;

use super::ed25519_batch;
use super::p256_table::{self, KEY_DIGIT_BITS, SMALL_DIGIT_BITS, Table};
use super::{Curve, Kind, Pair, SignatureCheck};
use crate::generation_cache::GenerationCache;

/// The most recently used keys get large tables, which take up to 23 MB.
const LARGE_TABLES: TableOptions = TableOptions {
    keys: 128,
    digit_bits: KEY_DIGIT_BITS,
    signatures_before: 128,
};

/// Small tables are slower, and take up to 90 MB.
const SMALL_TABLES: TableOptions = TableOptions {
    keys: 2048,
    digit_bits: SMALL_DIGIT_BITS,
    signatures_before: 8,
};

#[derive(Clone, Copy)]
struct TableOptions {
    /// Tables are cached for at least this many recently used keys, and for at most twice as many.
    keys: usize,
    digit_bits: usize,
    /// Building a table takes about as much time as it saves over this many signatures.
    signatures_before: u32,
}

/// Verifies signatures in batches, and caches tables for frequently used keys.
///
/// A batch may accept a crafted Ed25519 signature that single verification rejects. Use
/// [`verify_each`](Self::verify_each) for any result that nodes must agree on.
pub struct BatchVerifier {
    large: TableCache,
    small: TableCache,
}

struct TableCache {
    options: TableOptions,
    /// P-256 ECDSA keys, indexed by their encoded points.
    keys: GenerationCache<Arc<Key>>,
}

#[derive(Default)]
struct Key {
    signatures: AtomicU32,
    /// `None` if the point is invalid, which cannot happen for a parsed key.
    table: OnceLock<Option<Arc<Table>>>,
}

impl TableCache {
    fn new(options: TableOptions) -> Self {
        Self {
            options,
            keys: GenerationCache::new(options.keys),
        }
    }

    /// Counts a signature by this key. Returns `None` until the key has signed often enough.
    fn table(&self, point: &[u8]) -> Option<Arc<Table>> {
        let key = self.keys.get(point).unwrap_or_else(|| {
            let key = Arc::<Key>::default();
            self.keys.insert(point, Arc::clone(&key));
            key
        });
        if key.signatures.load(Ordering::Relaxed) < self.options.signatures_before {
            key.signatures.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        let build = || Table::new(point, self.options.digit_bits).map(Arc::new);
        key.table.get_or_init(build).clone()
    }
}

impl BatchVerifier {
    /// Returns whether each signature is valid, in the order of `checks`.
    pub fn verify(&self, checks: &[SignatureCheck<'_>]) -> Vec<bool> {
        let claims: Vec<_> = checks.iter().map(ed25519_claim).collect();
        let batch: Vec<_> = claims.iter().flatten().copied().collect();
        let all_are_good = batch.len() > 1 && ed25519_batch::verify(&batch);
        let confirmed = claims.iter().zip(self.confirm_by_tables(checks));
        let confirmed = confirmed.map(|(claim, by_table)| by_table || claim.is_some() && all_are_good);
        verify_unconfirmed(checks, confirmed)
    }

    /// Returns the result of [`SignatureCheck::verify`] for each of `checks`, in order. All nodes get the same results.
    pub fn verify_each(&self, checks: &[SignatureCheck<'_>]) -> Vec<bool> {
        verify_unconfirmed(checks, self.confirm_by_tables(checks))
    }

    /// Verifies signatures with the cached tables. A false result means that the library must still verify the
    /// signature.
    fn confirm_by_tables(&self, checks: &[SignatureCheck<'_>]) -> Vec<bool> {
        let tables: Vec<_> = checks.iter().map(|check| self.table(check)).collect();
        let claims = checks.iter().zip(&tables).enumerate();
        let (positions, claims): (Vec<_>, Vec<_>) = claims
            .filter_map(|(position, (check, table))| Some((position, p256_claim(check, table.as_ref()?)?)))
            .unzip();
        let mut confirmed = vec![false; checks.len()];
        for (position, is_good) in positions.into_iter().zip(p256_table::verify(&claims)) {
            confirmed[position] = is_good;
        }
        confirmed
    }

    fn table(&self, check: &SignatureCheck<'_>) -> Option<Arc<Table>> {
        let point = matches!(check.key.kind, Kind::Ecdsa(Curve::P256, _)).then_some(&check.key.raw)?;
        self.large.table(point).or_else(|| self.small.table(point))
    }
}

impl Default for BatchVerifier {
    fn default() -> Self {
        Self {
            large: TableCache::new(LARGE_TABLES),
            small: TableCache::new(SMALL_TABLES),
        }
    }
}

impl fmt::Debug for BatchVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (current, old) = self.small.keys.len();
        write!(f, "BatchVerifier({current} young keys, {old} old)")
    }
}

fn verify_unconfirmed(checks: &[SignatureCheck<'_>], confirmed: impl IntoIterator<Item = bool>) -> Vec<bool> {
    let checks = checks.iter().zip(confirmed);
    checks
        .map(|(check, is_confirmed)| is_confirmed || check.verify())
        .collect()
}

/// Returns `None` if the signature cannot be valid.
fn p256_claim<'a>(check: &SignatureCheck<'_>, table: &'a Table) -> Option<p256_table::Claim<'a>> {
    let pair = Pair::read(check.signature).filter(|pair| pair.is_low_s(Curve::P256))?;
    let digest = check.hash.digest(check.message)?;
    p256_table::Claim::new(table, digest.as_ref(), &pair.to_fixed(Curve::P256)?)
}

/// Returns `None` for other algorithms, or if the signature cannot be valid.
fn ed25519_claim<'a>(check: &SignatureCheck<'a>) -> Option<ed25519_batch::Claim<'a>> {
    let Kind::Ed25519(Some(key)) = &check.key.kind else {
        return None;
    };
    Some(ed25519_batch::Claim {
        key,
        message: check.message,
        signature: Signature::from_slice(check.signature).ok()?,
    })
}

#[cfg(test)]
mod tests;
