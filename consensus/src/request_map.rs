//! A hash map for the lookups that the driver makes for every request.

use std::hash::Hash;

use foldhash::fast::RandomState;

use super::request::RequestId;

/// The hasher has a random seed, because clients choose the keys. The map has no iterator, so a core stays deterministic.
#[derive(Clone, Debug)]
#[expect(
    clippy::disallowed_types,
    reason = "the order of the entries is not observable"
)]
pub(crate) struct RequestMap<V, K = RequestId>(std::collections::HashMap<K, V, RandomState>);

impl<V, K: Eq + Hash> Default for RequestMap<V, K> {
    fn default() -> Self {
        Self(std::iter::empty().collect())
    }
}

impl<V, K: Eq + Hash> RequestMap<V, K> {
    pub(crate) fn get(&self, id: &K) -> Option<&V> {
        self.0.get(id)
    }

    pub(crate) fn contains_key(&self, id: &K) -> bool {
        self.0.contains_key(id)
    }

    pub(crate) fn insert(&mut self, id: K, value: V) -> Option<V> {
        self.0.insert(id, value)
    }

    pub(crate) fn remove(&mut self, id: &K) -> Option<V> {
        self.0.remove(id)
    }
}
