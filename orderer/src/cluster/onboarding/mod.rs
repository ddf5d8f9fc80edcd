//! Follows channels in which this node is not a consenter, by fetching their blocks from other orderers.
//!
//! ```text
//! join block J ──> blocks 0 to J from J's orderers; header J must match ────────────────> follow the channel
//! no join block ────────────────────────────────────────────────────────────────────────┘   │
//!                        Host::config_applied, at J and at each config block above it <─────┘
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`follower`] | [`Follower`]: replicates blocks until stopped |
//! | [`host`] | the interface to the channel |
//! | `error` | fetch errors |
//! | `genesis` | fetches block 0 |
//! | [`recent`] | fetches and proves the blocks needed to start a ledger at a recent block |
//! | [`gap`] | fetches blocks that were lost in the middle of a chain |
//!
//! New blocks are streamed as soon as they are created; the heights of other orderers are polled. A channel
//! that gets no permit for such a stream only polls. See
//! `docs/spec/behaviour.md` §7, §4.3, §4.4.

mod error;
pub mod follower;
pub mod gap;
mod genesis;
pub mod host;
pub mod recent;
#[cfg(test)]
mod tests;

pub use error::FetchError;
pub use follower::{Follower, FollowerSpec, JoinBlock, JoinBlockError};
pub use gap::Gap;
pub use host::{FollowDecision, FollowerEnd, FollowerState, FollowerStatus, Host};

/// Logger name for followers, the same as in Fabric.
pub const LOGGER: &str = "orderer.common.onboarding";
