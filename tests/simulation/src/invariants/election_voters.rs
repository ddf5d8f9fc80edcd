//! A candidate counts votes among the members of some config. Source: ADR 017, which relies on overlapping majorities.

use std::collections::BTreeSet;

use protos::ConsenterId;

use super::Violation;

/// The sorted members of every config that a node has used.
#[derive(Debug, Default)]
pub struct ElectionVoters(BTreeSet<Vec<ConsenterId>>);

impl ElectionVoters {
    pub fn record_config(&mut self, mut members: Vec<ConsenterId>) {
        members.sort_unstable();
        self.0.insert(members);
    }

    /// Checks the sorted voters of a candidate.
    pub fn check(&self, node: usize, voters: &[ConsenterId]) -> Result<(), Violation> {
        if self.0.contains(voters) {
            return Ok(());
        }
        Err(format!(
            "election_voters: node {node} counts votes among {voters:?}, but no config has these members"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_that_match_no_config_are_reported() {
        let (one, two) = (ConsenterId(1), ConsenterId(2));
        let mut voters = ElectionVoters::default();
        voters.record_config(vec![two, one]);
        voters.check(0, &[one, two]).unwrap();
        assert!(
            voters
                .check(0, &[one])
                .unwrap_err()
                .starts_with("election_voters")
        );
    }
}
