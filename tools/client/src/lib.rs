//! The client's side of a channel: sending, following, verifying; identities, genesis blocks, configs.
//!
//! ```text
//! crypto ──> genesis ──> participation::join          a channel comes to life
//! connection_file ──> connection ──> broadcast        envelopes in
//!        └──> envelope (signs) ──┴──> deliver         blocks out
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`crypto`] | identities: organisations with authorities, nodes, users, as folders of files |
//! | [`msp_folder`] | an MSP folder as channel config or as signing identity |
//! | [`genesis`] | genesis blocks with built-in defaults |
//! | [`configtx_yaml`] | genesis blocks and organisations out of configtx.yaml |
//! | [`tls`], [`connection`] | TLS settings, addresses, HTTP/2 connections |
//! | [`connection_file`] | the JSON file that makes commands short |
//! | [`administrators`] | the administrators' identities that belong to a connection file |
//! | [`envelope`] | making and signing envelopes |
//! | [`broadcast`] | submitting them, many in flight |
//! | [`deliver`] | fetching and following blocks, resuming after breaks |
//! | [`backup`] | a copy of a channel's blocks in a file that is brought up to date |
//! | [`load`] | a measured load whose every acknowledged envelope is looked for in the blocks |
//! | [`verify`] | a chain's links, data hashes and signatures, checked block by block |
//! | [`json`] | messages as JSON, and back |
//! | [`yaml`] | YAML files as trees that know their lines |
//! | [`config_edit`] | changes to a channel's config, each a function |
//! | [`config_change`] | what an update changes, for people to read |
//! | [`config_update`] | updates made, signed, submitted, seen in a block |
//! | [`consenters`] | consenter entries, verified against the MSPs and the running nodes |
//! | [`participation`] | the admin API: join, list, info, update, remove |
//! | [`operations`] | the operations listener: readiness, version |
//! | [`retention`] | what a node has pruned and archived; requests to prune |
//! | [`status`] | how the nodes of a cluster stand, side by side |
//! | [`diagnostics`] | problems of nodes and channels, with codes and advice |
//! | [`doctor`] | the same findings without codes |
//!
//! What applications need as well is the crate `sdk`; its modules are here under the same names.
//!
//! Not here: anything of the server, and the command line, which is the package `ordain`. Messages are sent and handed on as the bytes they are.

// A module with parts is NAME/mod.rs.
#![warn(clippy::self_named_module_files)]
#![warn(missing_docs)]

pub mod administrators;
pub mod backup;
pub mod config_change;
pub mod config_edit;
pub mod config_update;
pub mod configtx_yaml;
pub mod consenters;
pub mod crypto;
pub mod diagnostics;
pub mod doctor;
#[cfg(test)]
mod fake_orderer;
pub mod genesis;
pub mod load;
pub mod msp_folder;
pub mod operations;
pub mod retention;
pub mod status;
pub mod yaml;

pub use protojson as json;
pub use sdk::connection::{Address, Connection, HostPort, Target};
pub use sdk::connection_file::ConnectionFile;
pub use sdk::{broadcast, connection, connection_file, deliver, envelope, participation, tls, verify};
