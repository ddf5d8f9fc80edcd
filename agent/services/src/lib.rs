//! Programs that use an ordering channel as their chain.
//!
//! The orderer puts messages in one order and does not look into them. Here they become state: each agent folds the same blocks
//! by the same rules, and so has the same money, payment channels and deadlines. Source: `docs/spec/services.md`.
//!
//! | where | what |
//! |---|---|
//! | [`member`] | everything that an agent does on a channel, behind one handle |
//! | [`state`] | from blocks to state, by the rules of modules |
//! | [`payments`] | payment channels, their guards and how they end |
//! | [`swaps`] | payment channels over two ordering channels |
//! | [`listeners`] | what happens elsewhere, voted into the channel |

// A module with parts is NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

#[cfg(test)]
mod adversary;
pub mod member;
#[cfg(test)]
mod stored;

pub use payments::{self, arbitrator, preimages, swaps, watch};
pub use state::{self, account, fold, life, modules, replica, store, submit, ticker};
pub use state::{Account, AccountKey, BlockCtx, ChannelTag, Code, Message, Module, StateTx};
pub use votes as listeners;

pub mod wire {
    pub use ::payments::wire::{arbitrator, guard, payments};
    pub use state::wire::{asset, clock, relay, replica, resolution, settlement, setup, swap_channel};
}
