//! Client library for sending envelopes, following and verifying blocks, and creating identities, genesis blocks and
//! configs.
//!
//! ```text
//! crypto ──> genesis ──> participation::join          a channel is created
//! connection_file ──> connection ──> broadcast        envelopes in
//!        └──> envelope (signs) ──┴──> deliver         blocks out
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`crypto`] | identities: organisations with CAs, nodes and users, as folders of files |
//! | [`msp_folder`] | an MSP folder as channel config or as signing identity |
//! | [`genesis`] | genesis blocks with built-in defaults |
//! | [`configtx_yaml`] | genesis blocks and organisations from configtx.yaml |
//! | [`tls`], [`connection`] | TLS settings, addresses, HTTP/2 connections |
//! | [`connection_file`] | the JSON file with the connection settings |
//! | [`administrators`] | the administrators' identities that belong to a connection file |
//! | [`envelope`] | building and signing envelopes |
//! | [`broadcast`] | submitting envelopes, with many in flight |
//! | [`deliver`] | fetching and following blocks, resuming after disconnects |
//! | [`backup`] | an incrementally updated copy of a channel's blocks in a file |
//! | [`load`] | a load generator that checks the delivery of every acknowledged envelope |
//! | [`verify`] | a chain's links, data hashes and signatures, checked block by block |
//! | [`json`] | conversion of messages to and from JSON |
//! | [`yaml`] | YAML trees with line numbers |
//! | [`config_edit`] | functions that edit a channel's config |
//! | [`config_change`] | human-readable descriptions of config changes |
//! | [`config_update`] | creating, signing, submitting and awaiting config updates |
//! | [`consenters`] | consenter entries, verified against the MSPs and the running nodes |
//! | [`lockout`] | the identities and organisations that a config update would lock out |
//! | [`participation`] | the admin API: join, list, info, update, remove |
//! | [`operations`] | the operations listener: readiness, version |
//! | [`retention`] | a node's pruning and archive status; prune requests |
//! | [`status`] | the status of a cluster's nodes, side by side |
//! | [`diagnostics`] | problems of nodes and channels, with codes and advice |
//! | [`doctor`] | the same findings without codes |
//!
//! The modules that applications also need are in the `sdk` crate, and are re-exported here under the same names.
//!
//! This crate contains neither server code nor the command line, which is the package `ordain`. Messages are sent and
//! passed on as unmodified bytes.

// A module that has submodules lives in NAME/mod.rs.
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
#[cfg(test)]
mod load_tests;
pub mod lockout;
pub mod msp_folder;
pub mod operations;
#[doc(hidden)]
pub mod removal;
pub mod retention;
pub mod status;
pub mod yaml;

pub use load;
pub use protojson as json;
pub use sdk::connection::{Address, Connection, HostPort, Target};
pub use sdk::connection_file::ConnectionFile;
pub use sdk::{broadcast, connection, connection_file, deliver, envelope, participation, tls, verify};
