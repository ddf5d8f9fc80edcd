//! The simulation kernel, generic over a [`Protocol`].
//!
//! ```text
//! seed ──> Options ──> World ── next task ──> step(event) ──> actions ──> disks, network, timers ──┐
//!                        ▲                                                                         │
//!                        └────────────── new tasks, observations for the invariants ◀──────────────┘
//! ```
//!
//! | file | contents |
//! |---|---|
//! | `protocol` | the trait that connects a consensus core to the kernel |
//! | `runner` | the phases of one seed: faults, a healthy quorum, healing, final checks |
//! | `quorum` | liveness while only a quorum is healthy |
//! | `participation` | the truth of "ready" and "active" while one member has a lasting fault |
//! | `availability` | no refusal by connected members, while timeouts change and single syncs are slow |
//! | `world`, `node` | the cluster's state and the event loop |
//! | `rng`, `clock`, `options` | random numbers, simulated time, parameters drawn from the seed |
//! | `driver` | steps a core, writes its log, and sends its messages |
//! | `network`, `log`, `atomic_file` | links and disks |
//! | `faults`, `triggers`, `workload` | faults at random times and after protocol events; the clients |
//! | `operations`, `maintenance` | long outages, maintenance mode and removals under load |
//! | `saves`, `losses`, `hand_over` | saving envelopes; the losses that a core counts; the envelopes of a removed node |
//! | `retries` | clients that submit idempotently, and outages of minutes |
//! | [`material`] | keys, certificates and envelopes that all seeds share |
//! | [`trace`] | the hash of a simulation, and its readable lines |

mod atomic_file;
mod availability;
mod clock;
mod driver;
mod faults;
mod hand_over;
mod log;
mod losses;
mod maintenance;
pub mod material;
mod network;
mod node;
mod operations;
mod options;
mod participation;
mod protocol;
mod quorum;
mod retries;
mod rng;
mod runner;
mod saves;
pub mod trace;
mod triggers;
mod workload;
mod world;

use protos::BlockNumber;
use protos::wire::common::Block;

pub use clock::Micros;
pub use faults::Fault;
pub use log::SimLog;
pub use material::Material;
pub use network::{LinkEvent, LinkQuality, Stream};
pub use node::{Member, Node, Process, Run};
pub use operations::{Operation, Participants};
pub use options::Options;
pub use protocol::{Input, Protocol};
pub use rng::Rng;
pub use runner::{Report, run, run_with_retries};
pub use triggers::{Trigger, Triggers};
pub use workload::{MIGRATED_ENVELOPES, RESERVED_ENVELOPES};
pub use world::{Invariants, World};

use crate::invariants::Violation;

/// The first violation ends a simulation.
pub type SimResult<T = ()> = Result<T, Violation>;

/// Reports an error that no injected fault explains.
pub fn violation(error: impl std::fmt::Display) -> Violation {
    error.to_string()
}

pub fn block_number(block: &Block) -> BlockNumber {
    BlockNumber(block.header.as_ref().map_or(0, |header| header.number))
}
