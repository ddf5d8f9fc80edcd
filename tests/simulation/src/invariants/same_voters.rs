//! All members have the same voters after the same entry. Source: Raft's membership changes are log entries.

use std::collections::BTreeMap;

use protos::ConsenterId;

use super::Violation;

/// The voters after each entry, and the first node that reported them.
#[derive(Debug, Default)]
pub struct SameVoters(BTreeMap<u64, (Vec<ConsenterId>, usize)>);

impl SameVoters {
    /// Records that `node` has these voters after the entry at `index`.
    pub fn has(&mut self, node: usize, index: u64, voters: &[ConsenterId]) -> Result<(), Violation> {
        let (known, first) = self.0.entry(index).or_insert_with(|| (voters.to_vec(), node));
        if known == voters {
            return Ok(());
        }
        Err(format!(
            "same_voters: after entry {index} the voters are {known:?} on node {first}, {voters:?} on node {node}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_voters_after_an_entry_are_reported() {
        let (one, two) = (ConsenterId(1), ConsenterId(2));
        let mut voters = SameVoters::default();
        voters.has(0, 5, &[one, two]).unwrap();
        voters.has(0, 6, &[two]).unwrap();
        voters.has(1, 5, &[one, two]).unwrap();
        assert!(
            voters
                .has(1, 6, &[one, two])
                .unwrap_err()
                .starts_with("same_voters: after entry 6")
        );
    }
}
