//! The messages of the channel participation API on a node's admin listener (`docs/spec/behaviour.md` §8).

pub mod keys;
mod lag;
pub mod recent;
mod report;

pub use lag::stalled;
pub use report::{
    ArchiveAcceptance, BlockRange, ChannelEntry, ChannelInfo, ChannelList, Consensus, IncompatibleMember,
    PruneReport, Relation, Retention, SavedEnvelopes, Status,
};

/// The query with which the removal of a channel also deletes its [`SavedEnvelopes`].
pub const DISCARD_ENVELOPES: &str = "discardEnvelopes=true";
