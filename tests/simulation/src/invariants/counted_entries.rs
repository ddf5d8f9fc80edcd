//! A voter's log contains every index that a leader counts for it. Source: Raft's commit rule, which assumes that every
//! later majority includes a member with the entry.

use consensus::raft::core::RaftCore;

use super::Violation;

/// Checks two running cores against each other.
pub fn check(one: &RaftCore, other: &RaftCore) -> Result<(), Violation> {
    for (leader, voter) in [(one, other), (other, one)] {
        if let Some(index) = leader.miscounted_index(voter) {
            let (leader, voter) = (leader.status().id, voter.status().id);
            return Err(format!(
                "counted_entries: leader {leader} counts entry {index} for voter {voter}, which lacks it"
            ));
        }
    }
    Ok(())
}
