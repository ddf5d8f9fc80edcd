//! All members commit the same entries. Source: Raft's State Machine Safety property.

use std::collections::BTreeMap;

use super::Violation;

/// The term of each entry that has been some member's newest committed entry.
#[derive(Debug, Default)]
pub struct SameCommits(BTreeMap<u64, u64>);

impl SameCommits {
    /// Records a committed entry. Terms never decrease along a log, so the neighbouring entries bound its term.
    pub fn record(&mut self, node: usize, (index, term): (u64, u64)) -> Result<(), Violation> {
        let before = self
            .0
            .range(..=index)
            .next_back()
            .filter(|(_, known)| **known > term);
        let after = self.0.range(index..).next().filter(|(_, known)| **known < term);
        if let Some((other_index, other_term)) = before.or(after) {
            return Err(format!(
                "same_commits: node {node} commits entry {index} of term {term}, \
                 but entry {other_index} of term {other_term} is committed"
            ));
        }
        self.0.insert(index, term);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_that_cannot_be_in_one_log_are_reported() {
        let mut commits = SameCommits::default();
        for entry in [(5, 2), (9, 4), (5, 2), (7, 3)] {
            commits.record(0, entry).unwrap();
        }
        for entry in [(5, 1), (5, 3), (8, 2), (8, 5)] {
            assert!(commits.record(1, entry).unwrap_err().starts_with("same_commits"));
        }
    }
}
