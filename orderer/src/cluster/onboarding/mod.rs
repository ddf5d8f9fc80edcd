//! Follows channels of which this node is no consenter: fetches their blocks from other orderers.
//!
//! ```text
//! join block J ──> blocks 0 to J from those that J lists; at J the header must be J's ──> follow the channel
//! no join block ────────────────────────────────────────────────────────────────────────┘   │
//!                        Host::config_in_force, at J and at each config block above it <────┘
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`follower`] | [`Follower`]: takes blocks until it is stopped |
//! | [`host`] | the seam to the channel |
//! | `error` | why blocks were not fetched |
//! | `genesis` | fetches block 0 |
//! | [`recent`] | fetches and proves what a ledger needs to begin at a recent block |
//! | [`gap`] | fetches blocks that were lost in the middle of a chain |
//!
//! New blocks come by a stream as soon as they are made; only the heights of other orderers are polled.
//! Source: `docs/spec/behaviour.md` §7, §4.3, §4.4.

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

/// Logger of followers; the name is the one operators know from the reference.
pub const LOGGER: &str = "orderer.common.onboarding";
