//! The channels of this node.
//!
//! ```text
//! Manager ── owns, by name ──> ChainSupport ── role ──> Chain (solo or raft): orders, cuts batches; or a follower
//!                                   │                     │ blocks
//!                                   └── ledger ──> ChannelLedger: config in force ─> BlockWriter: seals, appends, syncs
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`manager`] | [`Manager`]: opens, joins, finds and removes channels |
//! | [`chain_support`] | [`ChainSupport`]: one channel with its chain or follower, and its health |
//! | [`channel_ledger`] | [`ChannelLedger`]: the config in force and the ledger, as chain or follower use them |
//! | [`intake`] | checks envelopes and hands them to their chains |
//! | [`view`] | the config in force and the blocks, for readers |
//! | `block_writer`, [`writer_pool`] | how blocks get to the disk, and the threads for it |
//! | [`disk_space`] | pauses intake while the disk is full |
//! | [`damage`], [`repair`] | blocks that cannot be read, and how they are replaced by those of other orderers |
//! | [`retention`] | archives and prunes old blocks, and reads them back |
//! | [`node_context`] | [`NodeContext`]: what all channels share |
//! | [`proposals`] | checks what other consenters propose |
//! | [`membership`] | whether a config lists this node as a consenter |
//! | [`cluster_services`] | the seam to the other orderers |
//! | [`consenters`] | the consenters that the node runs, made from its settings |
//! | [`refused`] | committed configs that do not follow the one in force |
//! | [`health`], [`error`], `join_block`, `join_files` | |
//!
//! A fault of one channel ends in its [`Health`], and the others go on.

mod block_writer;
pub mod chain_support;
pub mod channel_ledger;
pub mod cluster_services;
pub mod consenters;
pub mod damage;
pub mod disk_space;
pub mod error;
#[cfg(test)]
mod fakes;
pub mod health;
pub mod intake;
mod join_block;
mod join_files;
pub mod manager;
pub mod membership;
pub mod node_context;
pub mod proposals;
pub mod refused;
pub mod repair;
pub mod retention;
pub mod view;
pub mod writer_pool;

pub use block_writer::seal;
pub use chain_support::{ChainSupport, ChannelRole};
pub use channel_ledger::ChannelLedger;
pub use health::Health;
pub use manager::Manager;
pub use node_context::NodeContext;

/// Logger of this part; the name is the one operators know from the reference.
pub const LOGGER: &str = "orderer.common.multichannel";
