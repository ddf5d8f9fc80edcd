#![cfg(feature = "testing")]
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

/// A sample for `cargo test-ordering`. The suite `simulation` runs these seeds and many more.
#[cfg(test)]
mod tests {
    use super::*;

    fn assert_first_seeds_pass<P: Protocol>() {
        for seed in 0..40 {
            if let Some(violation) = run::<P>(seed, None, false).violation {
                panic!("{} seed {seed}: {violation}", P::NAME);
            }
        }
    }

    #[test]
    fn raft_keeps_its_invariants_in_the_first_seeds() {
        assert_first_seeds_pass::<Raft>();
    }

    #[test]
    fn bft_keeps_its_invariants_in_the_first_seeds() {
        assert_first_seeds_pass::<Bft>();
    }
}
