//! A whole cluster in one thread, its time, network and disks simulated, and all of it decided by one seed.
//!
//! ```text
//! seed ──> Options ──> World ── next of Timeline ──> step(event) ──> actions ──> disks, network, timers ──┐
//!                        ▲                                                                                │
//!                        └──────────────── more for the Timeline, notes for the invariants ◀──────────────┘
//! ```
//!
//! Real here: the raft core, the block cutter, the ledger, configs and their checks, block signatures and their
//! verification. Simulated: what lies around them. What `consensus`' driver and `orderer`'s catch-up do between the two
//! is done by the world itself.
//!
//! | module | holds |
//! |---|---|
//! | [`mod@run`] | one run: faults, healing, and what must be so in the end |
//! | [`world`] | everything there is, and the loop |
//! | [`seed`] | random numbers, simulated time, the mix of faults that a seed draws |
//! | [`timeline`] | what will happen, by time |
//! | [`carry_out`], [`disks`] | steps of the cores, and carrying out their actions; what is written |
//! | [`taking_part`] | nodes that start, take part, end, follow |
//! | [`streams`], [`asking`] | messages between them; what else they ask of each other |
//! | [`faults`], `spare` | crashes, partitions, pauses, lost and damaged logs and ledgers, slow disks |
//! | [`workload`] | clients, and operators who change the config |
//! | [`operations`] | what operators do in several steps: members off the list and back, all nodes restarted |
//! | [`newcomer`], [`departure`] | a majority of which one member takes part for the first time, or for the last |
//! | [`other_type`] | the end of the channel as one of raft |
//! | [`node`], [`log`], `whole`, [`config`], [`network`] | a node's process, its raft log and files, its config, its links |
//! | [`material`] | keys, certificates and envelopes, the same for every run |
//! | [`trace`], `show` | the hash of a run, and its lines |
//!
//! The properties are in [`crate::invariants`].

pub mod asking;
pub mod carry_out;
pub mod config;
pub mod departure;
pub mod disks;
pub mod faults;
pub mod log;
pub mod material;
pub mod network;
pub mod newcomer;
pub mod node;
pub mod operations;
pub mod other_type;
pub mod run;
pub mod seed;
mod show;
mod spare;
pub mod streams;
pub mod taking_part;
pub mod timeline;
pub mod trace;
mod whole;
pub mod workload;
pub mod world;

pub use run::{Report, run};
pub use world::Plant;
