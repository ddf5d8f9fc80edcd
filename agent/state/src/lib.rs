//! The state of a channel: every agent folds the same blocks by the same rules, and so has the same money and deadlines.
//!
//! | module | holds |
//! |---|---|
//! | [`fold`] | from blocks to state: a pure function, and the trait [`Module`] for rules |
//! | [`modules`] | the rules that come with the program |
//! | [`receipt`] | the transaction id and block of a message that took effect |
//! | [`replica`] | the state of a channel, kept up with its blocks |
//! | [`submit`], [`ticker`] | messages of this agent: until they are in a block, and for the clock |
//! | [`store`] | records on disk |
//! | [`life`] | the tasks of a member, which end together |
//! | [`account`] | keys that hold money, and what they sign |
//! | [`wire`] | the messages |
//!
//! Not here: payment channels (`payments`) and events from elsewhere (`votes`). Source: `docs/spec/services.md`.

// A module with parts is NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod account;
#[cfg(any(test, feature = "testing"))]
pub mod crash;
pub mod fold;
pub mod life;
pub mod modules;
pub mod receipt;
pub mod replica;
pub mod store;
pub mod submit;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod ticker;
pub mod wire;

pub use account::{Account, AccountKey, ChannelTag};
pub use fold::{BlockCtx, Code, Message, Module, StateTx};
