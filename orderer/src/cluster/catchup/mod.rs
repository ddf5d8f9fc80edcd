//! Fetches blocks of a channel from the other orderers, none of which is trusted.
//!
//! ```text
//! chain ──BlockSource──> channel_source ┐
//! follower (onboarding) ────────────────┴─> driver ──> link: Deliver requests to one source
//!                                             │ plan: what to fetch from where (pure)
//!                                             │ verifier: link, content, signatures, configs (pure)
//!                                             └──> Appender: the channel's ledger
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`plan`] | which source sends which blocks, and which one pauses; pure |
//! | [`verifier`] | verifies a block against the chain so far; pure |
//! | [`driver`] | carries out a plan |
//! | [`link`] | requests to one source |
//! | [`puller`] | connections, TLS and identity |
//! | [`endpoints`] | the orderers that a config lists |
//! | [`channel_source`] | [`consensus::BlockSource`] |
//! | `fork` | proof that another orderer has another history |
//! | `migration` | proof for blocks from before a migration to BFT |
//! | [`holder`] | who else has blocks that this node wants to prune |
//! | [`appender`] | [`Appender`]: the seam to the channel's ledger |
//! | `report` | log lines about sources |
//!
//! Source: `docs/spec/behaviour.md` §6.4; blocks come from several sources at once, and no source is given up (§12).

pub mod appender;
pub mod channel_source;
pub mod driver;
pub mod endpoints;
mod fork;
pub mod holder;
pub mod link;
mod migration;
pub mod plan;
pub mod puller;
pub(crate) mod report;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
pub mod verifier;

pub use appender::{Appender, Tip};
pub use channel_source::ChannelSource;
pub use puller::Puller;

/// Logger of what is pulled; the name is the one operators know from the reference.
pub const LOGGER: &str = "orderer.common.cluster.replication";
