//! A cluster of simulated BFT nodes, and the order in which things happen to it.

use std::sync::Arc;

use consensus::bft::core::Event;
use consensus::ticket::TimerToken;
use ledger::disk::SimDisk;
use protos::wire::common::Block;

use super::config::{Content, Seat, genesis};
use super::invariants::Invariants;
use super::node::{Ledger, Member, Node, Process};
use super::options::{NODES, Options};
use super::traitors::Traitors;
use crate::invariants::Violation;
use crate::sim::network::Network;
use crate::sim::seed::{Chance, Micros};
use crate::sim::timeline::{Fault, Parcel, Run, Timeline};
use crate::sim::trace::Trace;

pub type Holds = Result<(), Violation>;

/// Interval of a core's ticks, by the clock of its node.
const TICK: Micros = Micros::millis(250);

/// A bug put back on purpose, to see that it is caught.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Plant {
    #[default]
    Nothing,
    /// Writes to the log are reported before they are synced.
    PersistedBeforeSync,
    /// Accepted proposals are not written to the log. The same with commits, and with views that were left.
    ProposalsNotWritten,
    CommitsNotWritten,
    LeftViewsNotWritten,
    /// A node that has lost its log votes at once.
    LostLogVotes,
    /// The entries of proposals are not checked, or nothing but these.
    UncheckedEntries,
    UncheckedProposals,
    /// Signatures of members are not checked.
    UncheckedSignatures,
    /// Traitors can speak in the name of others.
    UncheckedSenders,
    /// What a node has left in no block when it was told to end does not go on record.
    NothingLeft,
}

/// Something that will happen. What belongs to one run of a node says which: it comes to nothing in the next one.
#[derive(Clone, Debug)]
pub enum Happening {
    /// A tick interval has passed on a node's clock.
    Tick(Run),
    Arrives(Box<Parcel>),
    /// The log's sync is done.
    LogSynced(Run),
    /// Writes to the log are reported as durable, which they are not: a planted bug.
    PersistedIsReported(Run, u64),
    /// The ledger's sync is done.
    BlockSynced(Run),
    /// The entries of a proposal are checked.
    Judged(Run, u64),
    /// A node that was told to end takes nothing more in.
    AllSubmitted(Run),
    BatchTimer(Run, TimerToken),
    /// A member has found out what others have.
    FetchesBlocks(Run),
    /// A node that is no member looks for new blocks.
    Follows(Run),
    /// A traitor does something by itself.
    Schemes(Run),
    Starts(usize),
    /// Clients hand envelopes in.
    Burst,
    /// An operator hands a config update in.
    Update,
    /// A fault that comes again and again.
    Fault(Fault),
    Heals(u64),
    /// A slow disk is quick again.
    DiskRecovers(usize),
}

/// Everything there is in a run.
pub struct World {
    pub(super) options: Options,
    pub(super) plant: Plant,
    pub(super) chance: Chance,
    pub(super) now: Micros,
    pub(super) timeline: Timeline<Happening>,
    pub(super) network: Network,
    pub(super) nodes: Vec<Node>,
    pub(super) genesis: Arc<Block>,
    pub(super) traitors: Traitors,
    /// Faults come while this is true.
    pub(super) is_faulty: bool,
    /// Envelopes taken from the material so far.
    pub(super) envelopes: usize,
    pub(super) updates: u64,
    /// The node that lost its log, or more.
    pub(super) wiped: Option<usize>,
    pub(super) trace: Trace,
    pub(super) invariants: Invariants,
}

impl World {
    /// The world of a seed, before anything has happened.
    pub fn new(seed: u64, plant: Plant, prints: bool) -> Self {
        let mut chance = Chance::new(seed);
        let options = Options::draw(&mut chance);
        let order = shuffled(&mut chance);
        let seats = order[..options.members].iter().enumerate();
        let seats = seats.map(|(place, node)| Seat {
            id: place as u64 + 1,
            node: *node as u64,
        });
        let genesis = Arc::new(genesis(&Content::new(seats.collect(), options.settings)));
        // Often one of them leads first.
        let first = chance.index(2 * options.members) % (options.members + 1);
        let members = order[..options.members].iter().cycle();
        let traitors: Vec<_> = members.skip(first).take(options.traitors).copied().collect();
        let nodes = (0..NODES).map(|node| Node {
            disk: SimDisk::new(chance.draw()),
            copy: 0,
            ledger: Ledger::new(Arc::clone(&genesis)),
            backup: None,
            runs: 0,
            tick: Micros(
                TICK.0 / 1000 * (1000 + chance.between(0, options.clock_drift))
                    - TICK.0 * options.clock_drift / 2000,
            ),
            sync: options.sync,
            paused_until: Micros(0),
            is_traitor: traitors.contains(&node),
            process: None,
        });
        let mut world = Self {
            nodes: nodes.collect(),
            network: Network::new(NODES, options.links),
            plant,
            now: Micros(0),
            timeline: Timeline::default(),
            traitors: Traitors::new(chance.draw()),
            is_faulty: true,
            envelopes: 0,
            updates: 0,
            wiped: None,
            trace: Trace::new(prints),
            invariants: Invariants::new(&genesis),
            genesis,
            options,
            chance,
        };
        world.plan(&order);
        world
    }

    fn plan(&mut self, order: &[usize]) {
        for from in 0..NODES {
            for to in (0..NODES).filter(|to| *to != from) {
                let stream = self.network.stream(from, to);
                self.network.open(stream);
            }
        }
        let started = if self.options.membership {
            NODES
        } else {
            self.options.members
        };
        for node in &order[..started] {
            let time = self.chance.time(Micros(0), Micros::millis(500));
            self.timeline.at(time, Happening::Starts(*node));
        }
        self.timeline.at(Micros::millis(300), Happening::Burst);
        if self.options.updates.is_some() {
            self.timeline.at(Micros::secs(2), Happening::Update);
        }
        for (fault, mean) in self.fault_means() {
            let time = Micros::millis(500) + self.chance.around(mean);
            self.timeline.at(time, Happening::Fault(fault));
        }
    }

    /// The faults of this run, and how often they come.
    pub(super) fn fault_means(&self) -> Vec<(Fault, Micros)> {
        let options = &self.options;
        let wipes = options.wipe.map(|_| Micros(options.safety.0 / 4));
        let means = [
            (Fault::Crash, options.crashes),
            (Fault::PowerLoss, options.power_losses),
            (Fault::Partition, options.partitions),
            (Fault::Pause, options.pauses),
            (Fault::Halt, options.halts),
            (Fault::Wipe, wipes),
            (Fault::SlowDisk, options.slow_disks),
        ];
        means
            .into_iter()
            .filter_map(|(fault, mean)| Some((fault, mean?)))
            .collect()
    }

    pub(super) fn run_until(&mut self, end: Micros) -> Holds {
        while self.now < end {
            let Some((time, happening)) = self.timeline.take_next() else {
                break;
            };
            self.now = time;
            if let Some(node) = Self::concerned(&happening)
                && self.nodes[node].paused_until > self.now
            {
                self.timeline.at(self.nodes[node].paused_until, happening);
                continue;
            }
            self.happens(happening)?;
        }
        Ok(())
    }

    /// The node that must be running for it.
    fn concerned(happening: &Happening) -> Option<usize> {
        match happening {
            Happening::Tick(run)
            | Happening::LogSynced(run)
            | Happening::PersistedIsReported(run, _)
            | Happening::BlockSynced(run)
            | Happening::Judged(run, _)
            | Happening::AllSubmitted(run)
            | Happening::BatchTimer(run, _)
            | Happening::FetchesBlocks(run)
            | Happening::Follows(run)
            | Happening::Schemes(run) => Some(run.node),
            Happening::Arrives(parcel) => Some(parcel.stream.to),
            _ => None,
        }
    }

    fn happens(&mut self, happening: Happening) -> Holds {
        match happening {
            Happening::Tick(run) => self.tick(run),
            Happening::Arrives(parcel) => self.arrives(*parcel),
            Happening::LogSynced(run) => self.log_synced(run),
            Happening::PersistedIsReported(run, number) => self.step(run, Event::Persisted { number }),
            Happening::BlockSynced(run) => self.block_synced(run),
            Happening::Judged(run, token) => self.judged(run, token),
            Happening::AllSubmitted(run) => self.step(run, Event::AllSubmitted),
            Happening::BatchTimer(run, token) => {
                if self.member(run).is_some_and(|member| member.timer == Some(token)) {
                    return self.step(run, Event::BatchTimerFired { token });
                }
                Ok(())
            }
            Happening::FetchesBlocks(run) => self.fetches_blocks(run),
            Happening::Follows(run) => self.follows(run),
            Happening::Schemes(run) => {
                self.schemes(run);
                Ok(())
            }
            Happening::Starts(node) => self.starts(node),
            Happening::Burst => self.burst(),
            Happening::Update => self.update(),
            Happening::Fault(fault) => self.fault(fault),
            Happening::Heals(partition) => {
                self.network.mend(partition);
                Ok(())
            }
            Happening::DiskRecovers(node) => {
                // When all faults have ended it is faster than that.
                if self.is_faulty {
                    self.nodes[node].sync = self.options.sync;
                }
                Ok(())
            }
        }
    }

    pub(super) fn tick(&mut self, run: Run) -> Holds {
        if self.process(run).is_none() {
            return Ok(());
        }
        self.after(self.nodes[run.node].tick, Happening::Tick(run));
        self.step(run, Event::Tick)
    }

    pub(super) fn after(&mut self, delay: Micros, happening: Happening) {
        self.timeline.at(self.now + delay, happening);
    }

    /// The process of a run, unless it has ended.
    pub(super) fn process(&mut self, run: Run) -> Option<&mut Process> {
        let process = self.nodes[run.node].process.as_mut()?;
        (process.run == run).then_some(process)
    }

    /// The chain of a run, while it takes part.
    pub(super) fn member(&mut self, run: Run) -> Option<&mut Member> {
        self.process(run)?.member.as_mut()
    }

    /// The run of a node that is up.
    pub(super) fn run_of(&self, node: usize) -> Option<Run> {
        self.nodes[node].process.as_ref().map(|process| process.run)
    }

    /// The nodes that keep to the protocol.
    pub(super) fn honest(&self) -> impl Iterator<Item = usize> + use<> {
        let honest: Vec<_> = (0..NODES).filter(|node| !self.nodes[*node].is_traitor).collect();
        honest.into_iter()
    }

    /// A line of the trace.
    pub(super) fn say<T: std::fmt::Display>(&self, node: usize, text: impl FnOnce() -> T) {
        self.trace.line(self.now, node, text);
    }
}

/// All nodes, in a random order.
fn shuffled(chance: &mut Chance) -> Vec<usize> {
    let mut order: Vec<usize> = (0..NODES).collect();
    for place in 0..NODES {
        let other = place + chance.index(NODES - place);
        order.swap(place, other);
    }
    order
}
