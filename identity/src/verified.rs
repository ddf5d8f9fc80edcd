//! Remembers which keys verify one signature.

use std::sync::{Mutex, PoisonError};

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

use super::key::{KeyAlgorithm, PublicKey};

type KeyHash = (KeyAlgorithm, [u8; SHA256_OUTPUT_LEN]);

/// The results of verifying the signature of one certificate or revocation list.
#[derive(Debug, Default)]
pub(super) struct Verified(Mutex<Vec<(KeyHash, bool)>>);

impl Verified {
    /// Returns the result for `key`, and calls `verify` only if it is not known yet.
    pub(super) fn with(&self, key: &PublicKey, verify: impl FnOnce() -> bool) -> bool {
        let mut hash = (key.algorithm(), [0; SHA256_OUTPUT_LEN]);
        hash.1.copy_from_slice(digest(&SHA256, key.as_bytes()).as_ref());
        let mut results = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, result)) = results.iter().find(|(known, _)| *known == hash) {
            return *result;
        }
        crate::work::count(|work| &mut work.verifications);
        let result = verify();
        // The peers of handshakes can present any number of keys.
        if results.len() < crate::msp::CAS_MAX {
            results.push((hash, result));
        }
        result
    }
}
