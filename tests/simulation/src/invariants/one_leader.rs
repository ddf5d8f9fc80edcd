//! At most one leader per term. Source: Raft's election safety.

use std::collections::BTreeMap;

use protos::ConsenterId;

use super::Violation;

/// The leader of each term, and the first node that observed it.
#[derive(Debug, Default)]
pub struct OneLeader(BTreeMap<u64, (ConsenterId, usize)>);

impl OneLeader {
    /// Records that `node` considers `leader` the leader of `term`.
    pub fn seen(&mut self, node: usize, term: u64, leader: ConsenterId) -> Result<(), Violation> {
        let (known, first) = *self.0.entry(term).or_insert((leader, node));
        if known == leader {
            return Ok(());
        }
        Err(format!(
            "one_leader: term {term} has leader {known} on node {first}, but leader {leader} on node {node}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_leaders_in_one_term_are_reported() {
        let mut seen = OneLeader::default();
        seen.seen(0, 2, ConsenterId(1)).unwrap();
        seen.seen(1, 3, ConsenterId(2)).unwrap();
        assert!(
            seen.seen(1, 2, ConsenterId(2))
                .unwrap_err()
                .starts_with("one_leader: term 2")
        );
    }
}
