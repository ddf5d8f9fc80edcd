//! A bounded cache of recently used values.
//!
//! Used entries move to the young generation. When it is full, it replaces the old generation, which is dropped. This
//! retains recent entries without the cost of tracking their order.

use std::collections::HashMap;
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use foldhash::fast::RandomState;

type Generation<T> = HashMap<Box<[u8]>, T, RandomState>;

/// Keeps at least the last `generation_max` entries, and at most twice as many.
pub(super) struct GenerationCache<T> {
    generation_max: usize,
    generations: RwLock<Generations<T>>,
}

struct Generations<T> {
    current: Generation<T>,
    old: Generation<T>,
}

impl<T: Clone> GenerationCache<T> {
    pub(super) fn new(generation_max: usize) -> Self {
        let (current, old) = Default::default();
        Self {
            generation_max,
            generations: RwLock::new(Generations { current, old }),
        }
    }

    /// Returns `None` if the entry was not used recently.
    pub(super) fn get(&self, key: &[u8]) -> Option<T> {
        let generations = self.read();
        if let Some(value) = generations.current.get(key) {
            return Some(value.clone());
        }
        let value = generations.old.get(key)?.clone();
        drop(generations);
        self.insert(key, value.clone());
        Some(value)
    }

    /// Copies the bytes, which may be a slice of a large buffer.
    pub(super) fn insert(&self, key: &[u8], value: T) {
        let mut generations = self.generations.write().unwrap_or_else(PoisonError::into_inner);
        if generations.current.len() >= self.generation_max {
            generations.old = std::mem::take(&mut generations.current);
        }
        generations.current.insert(key.into(), value);
    }

    /// Returns the sizes of the young and old generations.
    pub(super) fn len(&self) -> (usize, usize) {
        let generations = self.read();
        (generations.current.len(), generations.old.len())
    }

    fn read(&self) -> RwLockReadGuard<'_, Generations<T>> {
        // The maps are consistent between any two statements, so a poisoned lock is harmless.
        self.generations.read().unwrap_or_else(PoisonError::into_inner)
    }
}
