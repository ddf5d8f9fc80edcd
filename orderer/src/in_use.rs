//! A map whose values exist only while they are in use, such as the lock of each sender.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

#[derive(Debug)]
pub(crate) struct InUse<K, V>(Mutex<HashMap<K, Weak<V>>>);

impl<K, V> Default for InUse<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash, V: Default> InUse<K, V> {
    /// Returns the value that is in use for `key`, or else a new one.
    pub(crate) fn get(&self, key: K) -> Arc<V> {
        let mut values = self.0.lock();
        values.retain(|_, value| value.strong_count() > 0);
        let entry = values.entry(key).or_default();
        let value = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&value);
        value
    }
}
