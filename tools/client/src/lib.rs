//! The library of operator tools: identities, genesis blocks, config updates and diagnostics.
//!
//! ```text
//! crypto ──> genesis                                  a channel is created
//! config_edit ──> config_update                       its config is changed
//! operations ──> status ──> diagnostics               its nodes are checked
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`crypto`] | identities: organisations with CAs, nodes and users, as folders of files |
//! | [`msp_folder`] | an MSP folder as channel config or as signing identity |
//! | [`genesis`] | genesis blocks with built-in defaults |
//! | [`configtx_yaml`] | genesis blocks and organisations from configtx.yaml |
//! | [`administrators`] | the administrators' identities that belong to a connection file |
//! | [`backup`] | an incrementally updated copy of a channel's blocks in a file |
//! | [`timeline`] | the block at which a date begins |
//! | [`config_edit`] | functions that edit a channel's config |
//! | [`config_change`] | human-readable descriptions of config changes |
//! | [`config_update`] | creating, signing, submitting and awaiting config updates |
//! | [`consenters`] | consenter entries, verified against the MSPs and the running nodes |
//! | [`lockout`] | the identities and organisations that a config update would lock out |
//! | [`removal`] | the steps that remove an organisation from a channel |
//! | [`operations`] | the operations listener: readiness, version |
//! | [`retention`] | requests to prune a channel or accept its archive |
//! | [`status`] | the status of a cluster's nodes, side by side |
//! | [`diagnostics`] | problems of nodes and channels, with codes and advice |
//!
//! Connections, envelopes, Broadcast, Deliver and the admin API are in the `sdk` crate.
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
#[cfg(test)]
mod fake_orderer;
pub mod genesis;
#[cfg(test)]
mod load_tests;
pub mod lockout;
pub mod msp_folder;
pub mod operations;
pub mod removal;
pub mod retention;
pub mod status;
pub mod timeline;

pub use sdk::{Address, ConnectionFile};
