//! The hash of the whole state, which tickers publish starting with rules version 3.
//!
//! This is a lattice-based set hash (`LtHash` with 1,024 lanes of 16 bits): each record expands to a vector, and the
//! vectors are added. The cost of a write is therefore independent of the state size, and an import can recompute the
//! sum from the records alone.
//!
//! The hash covers the modules' records, the deadline index, and the indexed events. Those are the events about payment
//! channels and revealed preimages, which an agent needs to defend its funds. Source: `docs/spec/services.md` §1.2.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::applier::{ABOUT, about_key, event_key};
use crate::fold::state::{STATE_AREAS, each_record, is_state};
use crate::fold::{Source, SourceError, Writes};
use crate::modules::settlement;
use crate::wire::clock::Digest;
use crate::wire::replica::Tip;

/// Name of the hash among the digests of a tick. Real module names contain no spaces.
pub const WHOLE_STATE: &str = "whole state";
/// Key of the stored sum.
pub(super) const SUM: &[u8] = b"h";
const LANES: usize = 1024;
/// Number of lanes filled by one SHA-256 output.
const LANES_PER_HASH: usize = 16;

/// The sum of the vectors of all records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StateSum(Box<[u16; LANES]>);

impl StateSum {
    /// Computes the sum from every record, in time proportional to the state size.
    pub(super) fn compute(source: &dyn Source) -> Result<Self, SourceError> {
        let mut sum = Self(Box::new([0; LANES]));
        for area in STATE_AREAS {
            each_record(source, &[area], &[area + 1], |key, value| {
                if is_state(key) {
                    sum.add(key, value);
                }
                Ok::<_, SourceError>(())
            })?;
        }
        each_record(source, &[ABOUT], &[ABOUT + 1], |key, _| {
            sum.add(key, &indexed_event(source, key)?.1);
            Ok::<_, SourceError>(())
        })?;
        Ok(sum)
    }

    /// Reads the stored sum. Returns `None` before rules version 3.
    pub(super) fn read(source: &dyn Source) -> Result<Option<Self>, SourceError> {
        let Some(bytes) = source.get(SUM)? else {
            return Ok(None);
        };
        if bytes.len() != 2 * LANES {
            return Err(SourceError("the stored state hash is corrupt".to_owned()));
        }
        let lane = |at: usize| u16::from_le_bytes([bytes[2 * at], bytes[2 * at + 1]]);
        Ok(Some(Self(Box::new(std::array::from_fn(lane)))))
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(|lane| lane.to_le_bytes()).collect()
    }

    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        self.combine(key, value, u16::wrapping_add);
    }

    fn remove(&mut self, key: &[u8], value: &[u8]) {
        self.combine(key, value, u16::wrapping_sub);
    }

    fn combine(&mut self, key: &[u8], value: &[u8], operation: impl Fn(u16, u16) -> u16) {
        let length = (key.len() as u64).to_be_bytes();
        let seed = Sha256::new()
            .chain_update(length)
            .chain_update(key)
            .chain_update(value);
        let mut input = [0; 33];
        input[..32].copy_from_slice(&seed.finalize());
        for (counter, lanes) in (0..).zip(self.0.as_chunks_mut::<LANES_PER_HASH>().0) {
            input[32] = counter;
            for (lane, bytes) in lanes.iter_mut().zip(Sha256::digest(input).as_chunks().0) {
                *lane = operation(*lane, u16::from_le_bytes(*bytes));
            }
        }
    }

    /// Updates the sum with a block's writes, which `before` does not contain yet.
    pub(super) fn apply(&mut self, before: &dyn Source, writes: &Writes) -> Result<(), SourceError> {
        for (key, value) in writes {
            if let Some(old) = before.get(key)? {
                self.remove(key, &old);
            }
            if let Some(value) = value {
                self.add(key, value);
            }
        }
        Ok(())
    }

    /// Removes the events that expire with `writes`. Returns the writes that delete these events.
    pub(super) fn remove_expired_events(
        &mut self,
        source: &dyn Source,
        writes: &Writes,
    ) -> Result<Writes, SourceError> {
        let mut deleted = Writes::new();
        for id in settlement::expired_subjects(writes) {
            for (index, _) in source.scan(&about_key(id, 0), &about_key(id, u64::MAX), usize::MAX)? {
                let (key, event) = indexed_event(source, &index)?;
                self.remove(&index, &event);
                deleted.extend([(index, None), (key, None)]);
            }
        }
        Ok(deleted)
    }

    /// Returns the hash at the end of `block`. It also commits to the event count and the module digests, which a
    /// snapshot contains.
    pub(super) fn digest(&self, block: u64, tip: &Tip) -> Digest {
        let mut hash = Sha256::new()
            .chain_update(b"ordain/state")
            .chain_update(self.to_bytes())
            .chain_update(block.to_be_bytes())
            .chain_update(tip.next_event.to_be_bytes());
        for digest in &tip.digests {
            hash.update(prost::Message::encode_length_delimited_to_vec(digest));
        }
        Digest {
            module: WHOLE_STATE.to_owned(),
            digest: Bytes::copy_from_slice(&hash.finalize()),
        }
    }
}

/// Returns the key and value of the event that an index entry refers to.
fn indexed_event(source: &dyn Source, index: &[u8]) -> Result<(Vec<u8>, Vec<u8>), SourceError> {
    let missing = || {
        SourceError(format!(
            "the event for index entry {} is missing",
            index.escape_ascii()
        ))
    };
    let key = event_key(u64::from_be_bytes(*index.last_chunk().ok_or_else(missing)?));
    let event = source.get(&key)?.ok_or_else(missing)?;
    Ok((key, event))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::fold::record_key;

    fn state(records: &[(&str, &str)]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let record =
            |(key, value): &(&str, &str)| (record_key("m", key.as_bytes()), value.as_bytes().to_vec());
        records.iter().map(record).collect()
    }

    #[test]
    fn sum_depends_on_the_records_and_not_their_history() {
        let before = state(&[("a", "1"), ("b", "2")]);
        let mut writes: Writes = state(&[("a", "3"), ("c", "")])
            .into_iter()
            .map(|(key, value)| (key, Some(value)))
            .collect();
        writes.insert(record_key("m", b"b"), None);
        let mut sum = StateSum::compute(&before).unwrap();
        sum.apply(&before, &writes).unwrap();
        let of = |records| StateSum::compute(&state(records)).unwrap();
        assert_eq!(sum, of(&[("a", "3"), ("c", "")]));
        assert_ne!(sum, of(&[("a", "3")]));
        assert_ne!(sum, of(&[("a3", ""), ("c", "")]));
    }

    /// Agents of all versions must publish the same hash.
    #[test]
    fn digest_matches_its_vector() {
        let sum = StateSum::compute(&state(&[("a", "1"), ("b", "2")])).unwrap();
        let digest = sum.digest(7, &Tip::default()).digest;
        assert_eq!(
            hex::encode(digest),
            "61d24f2701ec0c72aba7b9c79c75de639d00fd5623999f608fb503d7e8eca211"
        );
    }
}
