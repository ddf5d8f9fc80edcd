//! Services that use an ordering channel as their blockchain.
//!
//! The orderer puts messages in a total order without inspecting them. This crate turns them into state: each agent
//! folds (applies) the same blocks under the same rules, and so computes the same balances, payment channels and
//! deadlines. Source: `docs/spec/services.md`.
//!
//! | module | contents |
//! |---|---|
//! | [`member`] | a single handle for all of an agent's work on a channel |
//! | [`state`] | applies blocks to the state, using the modules' rules |
//! | [`payments`] | payment channels, their guards, and closing |
//! | [`swaps`] | payment channels that span two ordering channels |
//! | [`listeners`] | observes external events and votes on them |

// Modules with submodules use NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

#[cfg(test)]
mod adversary;
pub mod member;
#[cfg(test)]
mod stored;

pub use payments::{self, arbitrator, preimages, swaps, watch};
pub use state::{self, account, fold, modules, replica, store, submit, tasks, ticker};
pub use state::{Account, AccountKey, BlockCtx, ChannelTag, Code, Message, Module, StateTx};
pub use votes as listeners;

pub mod wire {
    pub use ::payments::wire::{arbitrator, guard, payments};
    pub use state::wire::{asset, clock, relay, replica, resolution, settlement, setup, swap_channel};
}
