//! Caches entries with verified signatures, so that an entry received from both a client and other consenters is
//! verified only once.

use std::fmt;

use foldhash::HashSet;
use parking_lot::Mutex;
use siphasher::sip128::SipHasher24;

/// Minimum number of recent entries cached; the maximum is twice this (2 MB). An entry is proposed soon after it is
/// accepted.
const ENTRIES_MAX: usize = 32_768;

/// A MAC of an entry. Collisions cannot be constructed without the key, and it is much cheaper than SHA-256.
type Tag = u128;

/// Tags of recently verified entries.
pub(super) struct VerifiedEntries {
    /// Uses a random key that never leaves the process.
    hasher: SipHasher24,
    generations: Mutex<Generations>,
}

#[derive(Default)]
struct Generations {
    current: HashSet<Tag>,
    old: HashSet<Tag>,
}

impl Default for VerifiedEntries {
    fn default() -> Self {
        Self {
            hasher: SipHasher24::new_with_key(&rand::random()),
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
            let is_known = self.contains(tag);
            verdicts.push(is_known);
            if !is_known {
                unknown.push((index, tag));
                signatures.push(signature);
            }
        }
        for ((index, tag), is_good) in unknown.into_iter().zip(verify(&signatures)) {
            if is_good {
                verdicts[index] = true;
                self.insert(tag);
            }
        }
        verdicts
    }

    fn tag(&self, entry: &[u8]) -> Tag {
        self.hasher.hash(entry).as_u128()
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
        self.contains(self.tag(entry))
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
