//! Deterministic simulation of a whole cluster in one thread. One seed decides time, network, disks, faults and workload.
//!
//! | module | contents |
//! |---|---|
//! | [`kernel`] | everything that does not depend on the protocol, and the trait [`Protocol`] |
//! | [`raft`] | the Raft core with the real ledger, configs and signatures |
//! | [`bft`] | the BFT core with Byzantine members |
//! | [`invariants`] | the checked properties |

// A module with submodules is stored as NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod bft;
mod bug;
pub mod invariants;
pub mod kernel;
pub mod raft;

pub use bft::Bft;
pub use bug::Bug;
pub use kernel::{Protocol, Report, run, run_with_retries};
pub use raft::Raft;
