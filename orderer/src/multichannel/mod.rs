//! The channels of this node.
//!
//! ```text
//! Manager ── owns, by name ──> ChainSupport ── role ──> Chain (solo, Raft or BFT): orders, cuts batches; or a follower
//!                                   │                     │ blocks
//!                                   └── ledger ──> ChannelLedger: current config ──> BlockWriter: seals, appends, syncs
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`manager`] | [`Manager`]: opens, joins, finds and removes channels |
//! | [`chain_support`] | [`ChainSupport`]: one channel with its chain or follower, and its health |
//! | [`channel_ledger`] | [`ChannelLedger`]: the current config and the ledger, for the chain or follower |
//! | [`intake`] | checks envelopes and hands them to their chains |
//! | [`config_turns`] | schedules the validation of config updates |
//! | [`view`] | the current config and the blocks, for readers |
//! | `block_writer`, [`writer_pool`] | block writing and its threads |
//! | [`disk_space`], [`descriptors`] | pause intake during a shortage |
//! | [`damaged_blocks`], [`repair`] | tracks unreadable blocks and replaces them from other orderers |
//! | [`retention`] | archives and prunes old blocks, and reads them back |
//! | [`saved`] | the saved envelopes of a follower or a removed channel |
//! | [`node_context`] | [`NodeContext`]: state shared by all channels |
//! | [`proposals`] | validates other consenters' proposals |
//! | [`membership`] | whether a config lists this node as a consenter |
//! | [`clock_skew`] | compares this node's clock with the channel's time |
//! | [`cluster_services`] | the interface to other orderers |
//! | [`consenters`] | the node's consenters, created from its settings |
//! | [`refused`] | committed configs that are not valid successors of the current config |
//! | [`health`], [`error`], `join_block`, `join_files` | channel health, errors, join block validation and join files |
//!
//! A channel's failure is recorded in its [`Health`] and does not affect other channels.

mod block_writer;
pub mod chain_support;
pub mod channel_ledger;
pub mod clock_skew;
pub mod cluster_services;
pub mod config_turns;
pub mod consenters;
pub mod damaged_blocks;
pub mod descriptors;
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
pub mod saved;
pub mod view;
pub mod writer_pool;

pub use block_writer::seal;
pub use chain_support::{ChainSupport, ChannelRole};
pub use channel_ledger::ChannelLedger;
pub use health::Health;
pub use manager::Manager;
pub use node_context::NodeContext;

/// Logger name of this module, the same as in Fabric.
pub const LOGGER: &str = "orderer.common.multichannel";
