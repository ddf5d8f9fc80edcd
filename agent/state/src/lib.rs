//! The replicated state of a channel. Every agent applies (*folds*) the same blocks with the same rules, and so has the
//! same balances and deadlines.
//!
//! | module | contents |
//! |---|---|
//! | [`fold`] | the pure function from blocks to state, and the [`Module`] trait for rules |
//! | [`modules`] | the built-in rules |
//! | `interface` | the types that the fold passes to modules; `modules` depends on it, and not on `fold` |
//! | `identify` | the identities that count in messages |
//! | `operations` | the outcome of an operation that moves money, and the keys that make repeating it safe |
//! | [`receipt`] | the transaction ID and block of a message that took effect |
//! | [`replica`] | a channel's state, kept up to date with its blocks |
//! | [`submit`], [`ticker`] | reliable submission of this agent's messages, and clock ticks |
//! | [`store`] | records on disk |
//! | [`tasks`] | a member's tasks, which stop together |
//! | [`account`] | keys that hold funds, and their signatures |
//! | [`wire`] | the protobuf messages |
//!
//! See `payments` for payment channels and `votes` for external events. Source: `docs/spec/services.md`.

// A module with submodules lives in NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod account;
#[cfg(any(test, feature = "testing"))]
pub mod crash;
pub mod fold;
mod identify;
mod interface;
pub mod modules;
pub mod operations;
pub mod receipt;
pub mod replica;
pub mod store;
pub mod submit;
pub mod tasks;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod ticker;
pub mod wire;

pub use account::{Account, AccountKey, ChannelTag};
pub use fold::{BlockCtx, Code, Message, Module, StateTx};
