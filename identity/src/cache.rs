//! A bounded cache of identities, keyed by their serialized bytes.

use std::fmt;

use super::AnyIdentity;
use super::generation_cache::GenerationCache;

/// Default number of identities per generation.
const GENERATION_MAX: usize = 2048;

/// Longer identities are not cached. Most are about 1 KiB, but any text may precede the certificate and signatures are
/// checked later, so anyone could otherwise fill memory with variants of a member's identity.
const IDENTITY_BYTES_MAX: usize = 4 << 10;

/// Recently used identities, keyed by their serialized bytes.
pub struct IdentityCache(GenerationCache<AnyIdentity>);

impl IdentityCache {
    /// Creates an empty cache that keeps at least the last `generation_max` identities, and at most twice as many. Each
    /// takes about 5 KiB. Unusually long identities are never cached.
    pub fn new(generation_max: usize) -> Self {
        Self(GenerationCache::new(generation_max))
    }

    /// Returns the cached identity for `serialized`, if it was used recently.
    pub fn get(&self, serialized: &[u8]) -> Option<AnyIdentity> {
        self.0.get(serialized)
    }

    /// Caches the identity, keyed by a copy of `serialized`. Does nothing if `serialized` is too long.
    pub fn insert(&self, serialized: &[u8], identity: impl Into<AnyIdentity>) {
        if serialized.len() <= IDENTITY_BYTES_MAX {
            self.0.insert(serialized, identity.into());
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        let (current, old) = self.0.len();
        current + old
    }
}

impl Default for IdentityCache {
    fn default() -> Self {
        Self::new(GENERATION_MAX)
    }
}

impl fmt::Debug for IdentityCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (current, old) = self.0.len();
        write!(f, "IdentityCache({current} young, {old} old)")
    }
}
