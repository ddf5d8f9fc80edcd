//! Caches entries with verified signatures, so that an entry received from both a client and other consenters is
//! verified only once.

use std::fmt;

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use foldhash::HashSet;
use parking_lot::Mutex;

/// Minimum number of recent entries cached; the maximum is twice this (2 MB). An entry is proposed soon after it is
/// accepted.
const ENTRIES_MAX: usize = 32_768;

/// The GMAC of an entry, which is much cheaper than SHA-256. Collisions cannot be constructed without the key.
///
/// All tags have the same nonce, so two tags would reveal the key. They must never leave the process or be logged.
type Tag = [u8; 16];

/// Tags of recently verified entries.
pub(super) struct VerifiedEntries {
    /// A random key. If it cannot be created, nothing is cached.
    key: Option<LessSafeKey>,
    generations: Mutex<Generations>,
}

#[derive(Default)]
struct Generations {
    current: HashSet<Tag>,
    old: HashSet<Tag>,
}

impl Default for VerifiedEntries {
    fn default() -> Self {
        let key = UnboundKey::new(&AES_128_GCM, &rand::random::<[u8; 16]>());
        Self {
            key: key.ok().map(LessSafeKey::new),
            generations: Mutex::default(),
        }
    }
}

impl fmt::Debug for VerifiedEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VerifiedEntries").finish_non_exhaustive()
    }
}

impl VerifiedEntries {
    /// Returns whether each entry's signature is valid. Calls `verify` with the uncached entries, in order.
    pub(super) fn verify_once<'a, T>(
        &self,
        entries: impl IntoIterator<Item = (&'a [u8], T)>,
        verify: impl FnOnce(&[T]) -> Vec<bool>,
    ) -> Vec<bool> {
        let (mut verdicts, mut unknown, mut signatures) = (Vec::new(), Vec::new(), Vec::new());
        for (index, (entry, signature)) in entries.into_iter().enumerate() {
            let tag = self.tag(entry);
            let is_known = tag.is_some_and(|tag| self.contains(tag));
            verdicts.push(is_known);
            if !is_known {
                unknown.push((index, tag));
                signatures.push(signature);
            }
        }
        for ((index, tag), is_good) in unknown.into_iter().zip(verify(&signatures)) {
            verdicts[index] = is_good;
            if let Some(tag) = tag.filter(|_| is_good) {
                self.insert(tag);
            }
        }
        verdicts
    }

    fn tag(&self, entry: &[u8]) -> Option<Tag> {
        let (key, nonce) = (self.key.as_ref()?, Nonce::assume_unique_for_key([0; 12]));
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(entry), &mut []);
        tag.ok()?.as_ref().try_into().ok()
    }

    fn contains(&self, tag: Tag) -> bool {
        let generations = self.generations.lock();
        generations.current.contains(&tag) || generations.old.contains(&tag)
    }

    fn insert(&self, tag: Tag) {
        let mut generations = self.generations.lock();
        if generations.current.len() >= ENTRIES_MAX {
            generations.old = std::mem::take(&mut generations.current);
        }
        generations.current.insert(tag);
    }
}

#[cfg(test)]
impl VerifiedEntries {
    pub(super) fn knows(&self, entry: &[u8]) -> bool {
        self.contains(self.tag(entry).unwrap())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_entries_are_remembered_and_old_ones_are_forgotten() {
        let verified = VerifiedEntries::default();
        let entries: Vec<_> = (0..3 * ENTRIES_MAX).map(usize::to_be_bytes).collect();
        verified.verify_once(entries.iter().map(|entry| (&entry[..], true)), <[_]>::to_vec);
        assert!(
            entries[2 * ENTRIES_MAX..]
                .iter()
                .all(|entry| verified.knows(entry))
        );
        assert!(!verified.knows(&entries[0]));
    }

    #[test]
    fn only_uncached_entries_are_verified() {
        let verified = VerifiedEntries::default();
        let verify = |signed: [(&'static str, bool); 3]| {
            let entries = signed.map(|(entry, is_good)| (entry.as_bytes(), is_good));
            verified.verify_once(entries, <[_]>::to_vec)
        };
        assert_eq!(
            verify([("a", false), ("b", true), ("c", false)]),
            [false, true, false]
        );
        assert_eq!(
            verify([("a", false), ("b", false), ("c", true)]),
            [false, true, true]
        );
    }
}
