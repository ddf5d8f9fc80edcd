//! Channel configuration: tree, policies and the Bundle.
//!
//! | module | contents |
//! |---|---|
//! | [`bundle`] | [`Bundle`]: one immutable config, parsed and checked |
//! | [`channel_config`], [`orderer_config`], [`application_config`], [`organization`] | its typed parts |
//! | [`capability`] | the features that each capability enables |
//! | [`consensus_metadata`] | consenters and options of a consensus type |
//! | [`roster`], [`address`] | the consenters that count, with their keys and endpoints |
//! | [`signer`] | decides who has signed a message |
//! | [`share`] | limits on each organisation's share of a config |
//! | [`tree`] | config groups as a flat map path -> element, and back |
//! | [`update`] | config updates: delta, versions, policies, and the resulting config |
//! | [`intake`] | the verdict of nodes and commands on a config update; the rules of solo, Raft and BFT |
//! | [`validator`] | validates a proposed or committed config |
//! | [`limits`], [`outline`] | limits on configs and updates; partial decoding |
//! | [`explain`] | explains an update: its changes, and its required and present signatures |
//! | [`unknown_field`] | unknown fields in a config or update, which decoding would drop |
//! | [`known_good`] | the certificates, MSP settings and encodings that an update may introduce |
//! | [`severity`] | how strictly configs are checked: at intake or commit |
//! | [`transition`], [`maintenance`] | checks a new config against its predecessor |
//! | [`encode`] | encodes configs byte for byte as Fabric does |
//! | [`bft`] | quorum, block policy and options of a BFT channel |
//! | [`raft`] | quorum of a Raft channel |
//! | [`block_verify`] | verifies a block against its predecessor and the current config |
//! | [`block_time`] | the time that a block's signatures prove |
//! | [`chain_verify`] | verifies a chain of blocks in order |
//! | [`system`] | channel creation through a system channel |
//! | [`join`] | validates join blocks |
//! | [`compute_update`] | computes the update between two configs |
//! | [`forced_recovery`] | binds the update of a forced recovery to a block |
//! | [`genesis`] | profile -> genesis block |
//! | [`policy`] | policies by path, evaluated over signatures |
//! | [`policy_rule`] | the text syntax of policies |
//! | [`keys`] | well-known config keys |
//! | [`config_block`] | reads the config from a config block |
//!
//! All functions are pure. The crate uses no files, sockets, clocks or random numbers.

// Modules with submodules use NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod address;
pub mod application_config;
pub mod bft;
pub mod block_time;
pub mod block_verify;
pub mod bundle;
pub mod capability;
pub mod chain_verify;
pub mod channel_config;
pub mod compute_update;
pub mod config_block;
pub mod consensus_metadata;
pub mod encode;
pub mod explain;
pub mod forced_recovery;
pub mod genesis;
#[cfg(all(test, feature = "idemix"))]
mod idemix_tests;
pub mod intake;
pub mod join;
pub mod keys;
pub mod known_good;
pub mod limits;
pub mod maintenance;
pub mod orderer_config;
pub mod organization;
pub mod outline;
pub mod policy;
pub mod policy_rule;
pub mod raft;
pub mod roster;
pub mod severity;
pub mod share;
pub mod signer;
mod structure;
pub mod system;
#[cfg(test)]
mod testing;
pub mod transition;
pub mod tree;
pub mod unknown_field;
pub mod update;
pub mod validator;

pub use bundle::Bundle;
pub use orderer_config::OrdererConfig;
pub use severity::Severity;
pub use structure::StructureError;
