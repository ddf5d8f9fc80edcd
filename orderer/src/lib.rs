//! The ordering service: `Manager`, `ChainSupport`, front end and the program `orderer`.
//!
//! ```text
//! client ──gRPC──> codec ──> api: broadcast ──> processor ──> multichannel: Chain ──> ledger
//!                                 deliver <─────────────────────────────── reader ┘
//! operator ─REST──────────> api: admin ───────> multichannel: Manager
//! other orderers <────────> cluster <───────────────── multichannel: Chain
//! ```
//!
//! The folders, each of which uses only those below it; `docs/architecture.md` has the table, and a test holds it:
//!
//! | module | holds |
//! |---|---|
//! | `command_line` | the program `orderer`, which [`run`] runs |
//! | [`tools`], [`quickstart`] | what the program does for operators beside running a node |
//! | [`server`] | a node from its settings to its end, and what it says of itself |
//! | [`api`] | the calls of clients and operators |
//! | [`multichannel`] | Manager, channels, what a channel lends to its chain |
//! | [`cluster`] | the other orderers: messages, and blocks that the node lacks |
//! | [`processor`] | what an envelope must be before it is ordered |
//! | [`cause`], [`codec`], [`tls`], [`telemetry`], [`tasks`], [`metrics`], [`loggers`], [`config`] | what all of them use |
//!
//! Kept here: what was acknowledged is never lost, and one bad channel never takes the process down.
//!
//! Not here: how envelopes are ordered (`consensus`), stored (`ledger`), or what a config means (`configtx`).

// A module with parts is NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod api;
pub mod cause;
pub mod cluster;
pub mod codec;
mod command_line;
pub mod config;
pub mod loggers;
pub mod metrics;
pub mod multichannel;
pub mod processor;
pub mod quickstart;
pub mod server;
pub mod tasks;
pub mod telemetry;
pub mod tls;
pub mod tools;

#[cfg(test)]
mod testing;

pub use command_line::run;

/// Logger of the node as a whole; the name is the one operators know from the reference.
pub const LOGGER: &str = "orderer.common.server";
