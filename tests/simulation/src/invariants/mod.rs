//! Cluster invariants. Each file has one property and names its source.
//!
//! | file | property |
//! |---|---|
//! | [`no_fork`] | all nodes have the same header, data and consenter metadata for each block number |
//! | [`chain`] | the header chain is unbroken, data hashes are correct, the config sequence never decreases |
//! | [`batch_limits`] | blocks respect the limits at the time of the cut, and a config is alone in its block |
//! | [`durable_first`] | persisted >= committed >= written |
//! | [`one_leader`] | at most one leader per term |
//! | [`same_voters`] | all members have the same voters after the same entry |
//! | [`same_commits`] | all members commit the same entries |
//! | [`election_voters`] | a candidate counts votes among the members of some config |
//! | [`counted_entries`] | a voter's log contains every index that a leader counts for it |
//! | [`votes`] | a node that lost its log does not vote |
//! | [`mod@bft`] | additional invariants of BFT channels |
//! | [`acknowledged`] | acknowledgements are honoured, and no envelope appears more often than it was sent |
//!
//! Each checker describes a violation in a message that begins with its own name. Checkers rely only on the observed
//! actions and status of the nodes.

pub mod acknowledged;
pub mod batch_limits;
pub mod bft;
pub mod chain;
pub mod counted_entries;
pub mod durable_first;
pub mod election_voters;
pub mod no_fork;
pub mod one_leader;
pub mod same_commits;
pub mod same_voters;
pub mod votes;

/// Description of a violation: the property's name, followed by the details.
pub type Violation = String;
