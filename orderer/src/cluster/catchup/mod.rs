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
//! | module | contents |
//! |---|---|
//! | [`plan`] | assigns block ranges to sources, with backoff; pure |
//! | [`verifier`] | verifies a block against the chain so far; pure |
//! | [`driver`] | executes a plan |
//! | [`link`] | requests to one source |
//! | [`puller`] | connections, TLS and identity |
//! | `permits` | limits the streams at one source |
//! | [`endpoints`] | the orderers that a config lists |
//! | [`channel_source`] | [`consensus::BlockSource`] |
//! | `fork` | detects and proves forks |
//! | `superseded` | detects a forced recovery that has replaced this chain |
//! | `migration` | proof for blocks from before a migration to BFT |
//! | [`holder`] | finds other copies of blocks before pruning |
//! | [`appender`] | [`Appender`]: the interface to the channel's ledger |
//! | `submit` | hands saved envelopes to the same orderers |
//! | `report` | log lines about sources |
//!
//! See `docs/spec/behaviour.md` §6.4. Blocks are fetched from several sources in parallel, and no source is abandoned
//! permanently (§12).

pub mod appender;
pub mod channel_source;
pub mod driver;
pub mod endpoints;
mod fork;
pub mod holder;
pub mod link;
mod migration;
pub(crate) mod permits;
pub mod plan;
mod pool;
pub mod puller;
pub(crate) mod report;
pub(crate) mod submit;
mod superseded;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
pub mod verifier;

pub use appender::{Appender, Tip};
pub use channel_source::ChannelSource;
pub use puller::Puller;

/// Logger name for block replication, the same as in Fabric.
pub const LOGGER: &str = "orderer.common.cluster.replication";
