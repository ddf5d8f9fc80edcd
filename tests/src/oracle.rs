//! Compares the responses that clients received with the contents of the blocks.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use protos::block::{Hash, is_config_block};
use protos::{BlockNumber, SealedBlock};

/// Records the outcome of every envelope and every block that clients received. Shared by all tasks of a test.
#[derive(Default)]
pub struct Oracle {
    records: Mutex<Records>,
}

#[derive(Default)]
struct Records {
    /// The sent envelopes, each with its position in the send order.
    sent: HashMap<Bytes, usize>,
    acknowledged: HashSet<Bytes>,
    /// The rejected envelopes, each with its rejection message.
    refused: HashMap<Bytes, String>,
    delivered: BTreeMap<BlockNumber, Hash>,
    contradictions: Vec<String>,
}

/// Counts of the events recorded so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Envelopes written to a stream.
    pub sent: usize,
    /// Envelopes acknowledged with SUCCESS.
    pub acknowledged: usize,
    /// Envelopes that were rejected with the guarantee that they are not in any block.
    pub refused: usize,
    /// Blocks received on a deliver stream.
    pub delivered: usize,
}

impl Oracle {
    /// Records that an envelope was written to a stream. Each envelope may be sent only once.
    pub fn sent(&self, envelope: &Bytes) {
        let mut records = self.records();
        let position = records.sent.len();
        assert!(
            records.sent.insert(envelope.clone(), position).is_none(),
            "an envelope was sent twice"
        );
    }

    /// Records that the node acknowledged an envelope with SUCCESS, which guarantees that the envelope will be in a
    /// block.
    pub fn acknowledged(&self, envelope: &Bytes) {
        self.records().acknowledged.insert(envelope.clone());
    }

    /// Records that the node rejected an envelope with a message that guarantees that the envelope is not in any block.
    pub fn refused(&self, envelope: &Bytes, info: &str) {
        self.records().refused.insert(envelope.clone(), info.to_owned());
    }

    /// Records a block received on a deliver stream. Two different blocks with the same number are a violation.
    pub fn delivered(&self, block: &SealedBlock) {
        let mut records = self.records();
        let known = *records.delivered.entry(block.number()).or_insert(*block.hash());
        if known != *block.hash() {
            records.contradictions.push(format!(
                "block {} was delivered with two different hashes",
                block.number()
            ));
        }
    }

    /// Returns the counts of the events recorded so far.
    pub fn counts(&self) -> Counts {
        let records = self.records();
        Counts {
            sent: records.sent.len(),
            acknowledged: records.acknowledged.len(),
            refused: records.refused.len(),
            delivered: records.delivered.len(),
        }
    }

    /// Returns the number of envelopes that were sent while [`Counts::sent`] was within `positions` and have no response.
    pub fn unacknowledged(&self, positions: Range<usize>) -> usize {
        let records = self.records();
        let in_range = records
            .sent
            .iter()
            .filter(|(_, position)| positions.contains(position));
        in_range
            .filter(|(envelope, _)| !records.acknowledged.contains(*envelope))
            .count()
    }

    /// Returns the number of the newest block that a client has received.
    pub fn newest_delivered(&self) -> Option<BlockNumber> {
        self.records()
            .delivered
            .last_key_value()
            .map(|(number, _)| *number)
    }

    /// Checks all recorded events against a complete chain that starts at block 0. Returns the violations of these
    /// rules:
    ///
    /// - Every acknowledged envelope is in a block, and no envelope appears twice.
    /// - Every delivered block is still in the chain, unchanged.
    /// - The chain contains no envelope that was rejected or never sent.
    pub fn check(&self, chain: &[SealedBlock]) -> Vec<String> {
        let records = self.records();
        let mut violations = records.contradictions.clone();
        let occurrences = occurrences(chain, &mut violations);
        let lost = records
            .acknowledged
            .iter()
            .filter(|envelope| !occurrences.contains_key(*envelope))
            .count();
        let twice = occurrences.values().filter(|count| **count > 1).count();
        let unsent = occurrences
            .keys()
            .filter(|envelope| !records.sent.contains_key(*envelope))
            .count();
        let refused = records
            .refused
            .iter()
            .filter(|(envelope, _)| occurrences.contains_key(*envelope));
        violations.extend(refused.map(|(_, info)| format!("the chain contains a rejected envelope: {info}")));
        let changed = records
            .delivered
            .iter()
            .filter(|(number, hash)| !contains_block(chain, **number, hash));
        violations.extend(
            changed
                .map(|(number, _)| format!("block {number} was delivered but is now missing or different")),
        );
        for (count, what) in [
            (lost, "acknowledged envelopes are missing from the chain"),
            (twice, "envelopes are in the chain more than once"),
            (unsent, "envelopes in the chain were never sent"),
        ] {
            if count > 0 {
                violations.push(format!("{count} {what}"));
            }
        }
        violations
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn contains_block(chain: &[SealedBlock], number: BlockNumber, hash: &Hash) -> bool {
    let index = usize::try_from(number.0).unwrap_or(usize::MAX);
    chain
        .get(index)
        .is_some_and(|block| block.number() == number && block.hash() == hash)
}

/// Counts the occurrences of each envelope in the data blocks of `chain`.
fn occurrences(chain: &[SealedBlock], violations: &mut Vec<String>) -> HashMap<Bytes, usize> {
    let mut found = HashMap::new();
    for sealed in chain {
        match sealed.decode() {
            Ok(block) if is_config_block(&block) => {}
            Ok(block) => {
                for entry in block.data.unwrap_or_default().data {
                    *found.entry(entry).or_default() += 1;
                }
            }
            Err(error) => violations.push(format!("block {} does not decode: {error}", sealed.number())),
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use protos::block::next;

    use super::*;

    fn envelope(name: &'static str) -> Bytes {
        Bytes::from_static(name.as_bytes())
    }

    fn chain(batches: &[&[&'static str]]) -> Vec<SealedBlock> {
        let mut blocks: Vec<SealedBlock> = Vec::new();
        for (number, batch) in batches.iter().enumerate() {
            let previous = blocks.last().map_or([0; 32], |block| *block.hash());
            let entries = batch.iter().map(|name| envelope(name)).collect();
            let block = next(BlockNumber(number as u64), &previous, entries);
            blocks.push(SealedBlock::seal(&block).unwrap());
        }
        blocks
    }

    fn oracle(sent: &[&'static str], acknowledged: &[&'static str], delivered: &[SealedBlock]) -> Oracle {
        let oracle = Oracle::default();
        for name in sent {
            oracle.sent(&envelope(name));
        }
        for name in acknowledged {
            oracle.acknowledged(&envelope(name));
        }
        for block in delivered {
            oracle.delivered(block);
        }
        oracle
    }

    #[test]
    fn chain_without_violations_passes() {
        let chain = chain(&[&["a"], &["b", "c"]]);
        let oracle = oracle(&["a", "b", "c", "d"], &["a", "b"], &chain);
        assert_eq!(oracle.check(&chain), Vec::<String>::new());
        assert_eq!(oracle.unacknowledged(0..4), 2);
        assert_eq!(oracle.unacknowledged(1..3), 1);
    }

    #[test]
    fn each_violation_is_reported() {
        let delivered = chain(&[&["a"], &["b"]]);
        let oracle = oracle(&["a", "b", "c"], &["a", "b", "c"], &delivered);
        for (found, expected) in [
            (
                chain(&[&["a"], &["b"]]),
                "1 acknowledged envelopes are missing from the chain",
            ),
            (
                chain(&[&["a"], &["b"], &["c"], &["c"]]),
                "1 envelopes are in the chain more than once",
            ),
            (
                chain(&[&["a"], &["b"], &["c", "x"]]),
                "1 envelopes in the chain were never sent",
            ),
            (
                chain(&[&["a"], &["c", "b"]]),
                "block 1 was delivered but is now missing or different",
            ),
            (
                chain(&[&["a"]]),
                "block 1 was delivered but is now missing or different",
            ),
        ] {
            let violations = oracle.check(&found);
            assert!(
                violations.iter().any(|line| line == expected),
                "{expected:?} is not among {violations:?}"
            );
        }
    }

    #[test]
    fn two_blocks_at_one_number_contradict_each_other() {
        let oracle = oracle(&["a", "b"], &[], &chain(&[&["a"]]));
        oracle.delivered(&chain(&[&["b"]])[0]);
        assert_eq!(
            oracle.check(&chain(&[&["a"]])),
            ["block 0 was delivered with two different hashes"]
        );
    }
}
