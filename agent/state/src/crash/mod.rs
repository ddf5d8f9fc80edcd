//! Simulates a power cut at every write. Acknowledged writes must survive, and all other writes must be atomic.
//!
//! A scenario runs once to count its disk steps, and then once per step with a power cut during that step.
//!
//! | file | contents |
//! |---|---|
//! | `disk` | a disk that loses unsynced data |
//! | `reads` | reads that fail temporarily |
//! | `store` | records |
//! | `messages` | pending submissions |
//!
//! The corresponding tests for the watcher, the replica and two complete agents are next to those components.

pub mod disk;
#[cfg(test)]
mod messages;
pub mod reads;
#[cfg(test)]
mod store;

use std::path::Path;

use crate::store::Store;
use disk::Disk;

/// Returns the steps at which to cut the power in a scenario with `steps` steps: either every step, or `most` evenly
/// spaced steps.
pub fn cuts(steps: u64, most: u64) -> impl Iterator<Item = u64> {
    assert!(steps > 0, "nothing was written");
    let stride = steps.div_ceil(most);
    (0..steps.div_ceil(stride)).map(move |cut| cut * stride)
}

/// Opens the store on a disk.
pub fn open(disk: &Disk) -> Store {
    let store = Store::on(disk.clone(), Path::new("disk"));
    store.expect("the store should open after a power failure")
}
