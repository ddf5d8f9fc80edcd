//! The quorum of a Raft channel.

/// Returns the number of consenters that must be available: a majority.
pub fn quorum(consenters: usize) -> usize {
    consenters / 2 + 1
}
