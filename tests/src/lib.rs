//! Conformance vectors, fixtures and process tests.
//!
//! | where | holds |
//! |---|---|
//! | [`fixture`] | real processes to test against: binaries, folders, ports, identities, channels |
//! | [`sim`] | whole Raft and BFT clusters, simulated from a seed |
//! | [`invariants`] | what must hold in them |
//! | [`oracle`] | what clients were told, against what the blocks contain |
//!
//! The suites in `tests/tests`; `cargo suite NAME [WORD]` runs one, and each lists its parts:
//!
//! | suite | holds |
//! |---|---|
//! | `node` | the program `orderer`, mostly a single node, and what operators and clients do with it |
//! | `cluster` | clusters of real nodes: killed, stopped, wiped, exchanged; what peers may not send |
//! | `agents` | members of a channel with their agents: money, payment channels, paid requests |
//! | `pages` | the commands of the manual, as they stand there |
//! | `conformance` | the vectors of `tests/vectors`, run through the code paths of the node |
//! | `simulation` | simulated clusters, one a seed |
//! | `compatibility` | documents against sources: rules and their tests, crate edges, links, texts of messages |
//! | `hsm` | nodes, `ordain` and agents with their keys in a token; needs `softhsm2` |
//! | `root` | cut links, full disks, an installation; needs root |
//! | `ethereum` | ether that comes to a channel and leaves it again, with a real Ethereum node; needs `anvil` |
//! | `s3` | an archive on a real S3 server that fails in several ways; needs `weed` |
//!
//! `tests/benches` measures; the head of each file says what, and how it is called.
//!
//! Nothing imports this crate.

// A module with parts is NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod fixture;
pub mod invariants;
pub mod oracle;
pub mod sim;
