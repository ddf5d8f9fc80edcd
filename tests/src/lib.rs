//! Conformance vectors, fixtures and process tests.
//!
//! | module | contents |
//! |---|---|
//! | [`fixture`] | real processes to test against: binaries, folders, ports, identities, channels |
//! | [`oracle`] | comparison of the responses to clients with the contents of the blocks |
//! | [`history`] | timed histories of writers and readers, and their checker |
//!
//! The test suites are in `tests/tests`, and each suite lists its modules. Run a suite with `cargo suite NAME [WORD]`.
//!
//! | suite | contents |
//! |---|---|
//! | `smoke` | a failover, a config update and a proof, on Raft and on BFT |
//! | `node` | the `orderer` binary, mostly as a single node, as operators and clients use it |
//! | `cluster` | clusters of real nodes that are killed, stopped, wiped or replaced; invalid peer messages |
//! | `takeover` | volumes that move from Fabric's orderer to Ordain and back |
//! | `agents` | members of a channel with their agents: money, payment channels, paid requests |
//! | `pages` | the commands in the manual, run verbatim |
//! | `operator` | random sequences of the commands that change a running network, on random networks |
//! | `conformance` | the vectors of `tests/vectors`, run through the code paths of the node |
//! | `simulation` | simulated clusters, one per seed; in the crate `simulation` |
//! | `docs` | consistency of the docs with the code: rules and their tests, crate dependencies, links, message texts |
//! | `hsm` | nodes, `ordain` and agents with their keys in a token; needs `softhsm2` |
//! | `root` | cut links, full disks, an installation; needs root |
//! | `chaos` | real nodes under random faults, under heavy load and with a faulty BFT member; needs root |
//! | `ethereum` | deposits and redemptions of ether, with a real Ethereum node; needs `anvil` |
//! | `s3` | an archive on a real S3 server that fails in several ways; needs `weed` |
//!
//! `tests/benches` contains the benchmarks. The comment at the top of each file describes what it measures and how to
//! run it.
//!
//! Nothing imports this crate.

// A module with submodules is stored as NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod fixture;
pub mod history;
pub mod oracle;

// Only the suites use this crate, but a dev-dependency cannot be optional.
#[cfg(feature = "agent")]
use ordain_agent as _;
