//! A hash map for the lookups that the driver makes for every request.

use foldhash::fast::RandomState;

use super::request::RequestId;

/// The hasher has a random seed, because clients choose the keys. The map has no iterator, so a core stays deterministic.
#[derive(Clone, Debug)]
#[expect(
    clippy::disallowed_types,
    reason = "the order of the entries is not observable"
)]
pub(super) struct RequestMap<V>(std::collections::HashMap<RequestId, V, RandomState>);

impl<V> Default for RequestMap<V> {
    fn default() -> Self {
        Self(std::iter::empty().collect())
    }
}

impl<V> RequestMap<V> {
    pub(super) fn get(&self, id: &RequestId) -> Option<&V> {
        self.0.get(id)
    }

    pub(super) fn contains_key(&self, id: &RequestId) -> bool {
        self.0.contains_key(id)
    }

    pub(super) fn insert(&mut self, id: RequestId, value: V) -> Option<V> {
        self.0.insert(id, value)
    }

    pub(super) fn remove(&mut self, id: &RequestId) -> Option<V> {
        self.0.remove(id)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}
