//! A simulated node. Its state has three layers with different lifetimes: machine, process and channel member.

use std::collections::BTreeSet;

use consensus::Peer;
use consensus::saving::{Saver, Unordered as _};
use consensus::ticket::TimerToken;
use consensus::wal::LogWrite;
use ledger::disk::SimDisk;
use protos::ConsenterId;

use super::hand_over::HandOver;
use super::losses::Held;
use super::{Micros, Options, Protocol, Rng, SimLog};

/// One run of a node's process, from start to exit or crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Run {
    pub node: usize,
    pub number: u64,
}

/// A machine, which outlives its processes.
pub struct Node<P: Protocol> {
    pub disk: SimDisk,
    /// The number of times that the disk was restored from a copy.
    pub disk_generation: u64,
    /// The number of times that a process was started.
    pub runs: u64,
    /// The tick interval, including this node's clock drift.
    pub tick: Micros,
    /// Minimum and maximum latency of a disk sync.
    pub(super) sync: (Micros, Micros),
    /// The latency of one of the next syncs.
    pub(super) slow_sync: Option<Micros>,
    /// The end of the last such sync.
    pub(super) slow_until: Micros,
    pub(super) paused_until: Option<Micros>,
    pub is_byzantine: bool,
    /// The other nodes refuse its requests for blocks, as they do if its clock is wrong.
    pub cannot_fetch: bool,
    /// Prevents restarts.
    pub(super) is_held_down: bool,
    /// `None` while the node is down.
    pub process: Option<Process<P>>,
    pub state: P::Node,
}

impl<P: Protocol> Node<P> {
    /// Creates all nodes of a cluster, with empty disks.
    pub fn all(rng: &mut Rng, options: &Options<P::Fault>, state: impl Fn() -> P::Node) -> Vec<Self> {
        let (tick, drift) = (P::TICK.0, options.clock_drift);
        let node = |_| Self {
            disk: SimDisk::new(rng.next_u64()),
            disk_generation: 0,
            runs: 0,
            tick: Micros(tick / 1000 * (1000 + rng.between(0, drift)) - tick * drift / 2000),
            sync: options.sync,
            slow_sync: None,
            slow_until: Micros(0),
            paused_until: None,
            is_byzantine: false,
            cannot_fetch: false,
            is_held_down: false,
            process: None,
            state: state(),
        };
        (0..P::NODES).map(node).collect()
    }
}

/// The in-memory state of a process.
pub struct Process<P: Protocol> {
    pub run: Run,
    pub(super) last_ticket: u64,
    pub(super) hand_over: HandOver,
    /// The ids of the saved envelopes that a consenter has found in a block that this node had already searched.
    pub(super) merged: BTreeSet<u64>,
    /// `None` while the node is not a consenter.
    pub member: Option<Member<P>>,
    pub state: P::Process,
}

impl<P: Protocol> Process<P> {
    pub fn new(run: Run, state: P::Process) -> Self {
        Self {
            run,
            last_ticket: 0,
            hand_over: HandOver::Due(Micros(0)),
            merged: BTreeSet::new(),
            member: None,
            state,
        }
    }
}

/// A core and the state of its driver.
pub struct Member<P: Protocol> {
    pub id: ConsenterId,
    pub core: P::Core,
    pub peers: Vec<Peer>,
    pub batch_timer: Option<TimerToken>,
    pub(super) log: SimLog,
    pub(super) saver: Saver,
    /// The envelopes that the core may count as lost.
    pub(super) held: Vec<Held>,
    /// Log writes that are not appended yet. The core's writes have a number, and saves have none.
    pub(super) queued: Vec<(Option<u64>, LogWrite)>,
    /// Log writes that are appended but not synced.
    pub(super) unsynced: Vec<(Option<u64>, LogWrite)>,
    pub state: P::Member,
}

impl<P: Protocol> Member<P> {
    pub fn new(id: ConsenterId, core: P::Core, log: SimLog, saver: Saver) -> Self {
        let held = core.unordered().map(|one| Held {
            entry: one.envelope.entry().clone(),
            kind: one.kind,
        });
        Self {
            id,
            held: held.collect(),
            core,
            peers: Vec::new(),
            batch_timer: None,
            log,
            saver,
            queued: Vec::new(),
            unsynced: Vec::new(),
            state: P::Member::default(),
        }
    }
}
