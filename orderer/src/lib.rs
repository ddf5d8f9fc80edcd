//! The ordering service: `Manager`, `ChainSupport`, the front end and the `orderer` binary.
//!
//! ```text
//! client ──gRPC──> codec ──> api: broadcast ──> processor ──> multichannel: Chain ──> ledger
//!                                 deliver <─────────────────────────────── reader ┘
//! operator ─REST──────────> api: admin ───────> multichannel: Manager
//! other orderers <────────> cluster <───────────────── multichannel: Chain
//! ```
//!
//! Each module depends only on the ones below it. `docs/architecture.md` has the table, and a test enforces it:
//!
//! | module | contents |
//! |---|---|
//! | `command_line` | the `orderer` command line; see [`run`] |
//! | [`tools`], [`quickstart`] | operator commands other than running a node |
//! | [`server`] | node startup, shutdown and status reporting |
//! | [`api`] | the client and operator APIs |
//! | [`multichannel`] | `Manager`, channels, and the services that a channel provides to its chain |
//! | [`cluster`] | messaging with other orderers, and fetching missing blocks |
//! | [`processor`] | envelope validation before ordering |
//! | [`cause`], [`codec`], [`tls`], [`telemetry`], [`tasks`], [`metrics`], [`loggers`], [`config`], `in_use` | shared infrastructure |
//!
//! Guarantees: acknowledged data is never lost, and one faulty channel never takes the process down.
//!
//! Ordering is in `consensus`, storage in `ledger`, and channel config handling in `configtx`.

// A module with submodules lives in NAME/mod.rs.
#![warn(clippy::self_named_module_files)]
// Use `cli::note!`, which escapes text from other members.
#![warn(clippy::print_stderr)]
#![cfg_attr(test, allow(clippy::disallowed_types, reason = "tests build configs"))]

pub mod api;
pub mod cause;
pub mod cluster;
pub mod codec;
mod command_line;
pub mod config;
mod in_use;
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

/// The node's main logger, named as in Fabric.
pub const LOGGER: &str = "orderer.common.server";
