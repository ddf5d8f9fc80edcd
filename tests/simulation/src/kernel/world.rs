//! The state of a simulated cluster, and its event loop.

use std::collections::BTreeMap;
use std::fmt::Display;

use consensus::ticket::TicketId;
use protos::Height;

use super::clock::Timeline;
use super::hand_over::{HandOver, HandedOver};
use super::maintenance::Maintenance;
use super::network::Network;
use super::operations::Operations;
use super::retries::Retries;
use super::trace::Trace;
use super::{Member, Micros, Node, Options, Process, Protocol, Rng, Run, SimResult, Triggers};
use crate::Bug;
use crate::invariants::acknowledged::Acknowledged;
use crate::invariants::durable_first::DurableFirst;
use crate::invariants::no_fork::NoFork;

/// The invariants that every protocol must maintain.
pub struct Invariants {
    pub no_fork: NoFork,
    pub durable: DurableFirst,
    pub acknowledged: Acknowledged,
}

pub struct World<P: Protocol> {
    pub options: Options<P::Fault>,
    pub triggers: Triggers<P::Fault>,
    /// The partition created by the latest [`Fault::Isolate`](super::Fault::Isolate).
    pub(super) isolation: Option<u64>,
    pub bug: Option<Bug>,
    pub rng: Rng,
    pub now: Micros,
    timeline: Timeline<Task<P>>,
    /// The tasks that wait for each paused node, in order.
    deferred: Vec<Vec<Task<P>>>,
    pub network: Network,
    pub nodes: Vec<Node<P>>,
    /// True until the quorum phase begins.
    pub in_fault_phase: bool,
    /// The healthy nodes during the quorum phase. Empty in all other phases.
    pub quorum: Vec<usize>,
    /// The nodes that must not refuse envelopes, because their links are known to work.
    pub(super) connected: Vec<usize>,
    /// The node that most recently lost durable data.
    pub wiped: Option<usize>,
    /// How many distinct envelopes clients have used.
    pub envelopes: usize,
    /// How many config updates were requested.
    pub updates: u64,
    pub(super) retries: Retries,
    pub(super) maintenance: Maintenance,
    pub operations: Operations,
    /// The copies that former members have submitted, with their stated heights.
    pub handed_over: BTreeMap<(Run, TicketId), (HandedOver, Height)>,
    pub trace: Trace,
    pub invariants: Invariants,
    pub protocol: P,
}

type Callback<P> = Box<dyn FnOnce(&mut World<P>) -> SimResult>;

struct Task<P: Protocol> {
    /// The task is deferred while this node is paused.
    node: Option<usize>,
    callback: Callback<P>,
}

impl<P: Protocol> World<P> {
    /// Schedules node starts, workload and faults. `order` lists all nodes, the initial members first.
    pub fn new(
        rng: Rng,
        options: Options<P::Fault>,
        order: &[usize],
        nodes: Vec<Node<P>>,
        invariants: Invariants,
        protocol: P,
    ) -> Self {
        let started = if options.membership {
            P::NODES
        } else {
            options.members
        };
        let mut world = Self {
            network: Network::new(P::NODES, options.links),
            options,
            triggers: Triggers::default(),
            isolation: None,
            bug: None,
            rng,
            now: Micros(0),
            timeline: Timeline::new(),
            deferred: (0..P::NODES).map(|_| Vec::new()).collect(),
            nodes,
            in_fault_phase: true,
            quorum: Vec::new(),
            connected: Vec::new(),
            wiped: None,
            envelopes: 0,
            updates: 0,
            retries: Retries::default(),
            maintenance: Maintenance::default(),
            operations: Operations::default(),
            handed_over: BTreeMap::new(),
            trace: Trace::default(),
            invariants,
            protocol,
        };
        for &node in &order[..started] {
            let delay = world.rng.millis(0, 500);
            world.schedule_start(node, delay);
        }
        world.schedule_workload();
        world.schedule_faults();
        world.schedule_maintenance();
        world
    }

    pub fn run_until(&mut self, end: Micros) -> SimResult {
        while let Some((time, task)) = self.timeline.pop_until(end) {
            self.now = time;
            match task.node.filter(|node| self.is_paused(*node)) {
                Some(node) => self.deferred[node].push(task),
                None => (task.callback)(self)?,
            }
        }
        self.now = self.now.max(end);
        Ok(())
    }

    /// Ends a node's pause, and schedules the tasks that have waited for it.
    pub(super) fn resume(&mut self, node: usize) {
        self.nodes[node].paused_until = None;
        for task in std::mem::take(&mut self.deferred[node]) {
            self.timeline.push(self.now, task);
        }
    }

    /// Schedules a task that belongs to no node.
    pub fn schedule(&mut self, delay: Micros, task: impl FnOnce(&mut Self) -> SimResult + 'static) {
        self.push_task(None, delay, Box::new(task));
    }

    /// Schedules a task that waits while `node` is paused.
    pub fn schedule_on(
        &mut self,
        node: usize,
        delay: Micros,
        task: impl FnOnce(&mut Self) -> SimResult + 'static,
    ) {
        self.push_task(Some(node), delay, Box::new(task));
    }

    /// Schedules a task that waits while the process is paused, and is dropped if the process ends.
    pub fn schedule_for(
        &mut self,
        run: Run,
        delay: Micros,
        task: impl FnOnce(&mut Self, Run) -> SimResult + 'static,
    ) {
        self.schedule_on(run.node, delay, move |world| match world.process(run) {
            Some(_) => task(world, run),
            None => Ok(()),
        });
    }

    /// Runs a task after `delay`, and then at random intervals around `mean` until the fault phase ends.
    pub fn repeat(
        &mut self,
        delay: Micros,
        mean: Micros,
        task: impl Fn(&mut Self) -> SimResult + Copy + 'static,
    ) {
        self.schedule(delay, move |world| {
            if !world.in_fault_phase {
                return Ok(());
            }
            let delay = world.rng.around(mean);
            world.repeat(delay, mean, task);
            task(world)
        });
    }

    fn push_task(&mut self, node: Option<usize>, delay: Micros, callback: Callback<P>) {
        self.timeline.push(self.now + delay, Task { node, callback });
    }

    /// Returns the process of a run that has not ended.
    pub fn process(&mut self, run: Run) -> Option<&mut Process<P>> {
        self.nodes[run.node]
            .process
            .as_mut()
            .filter(|process| process.run == run)
    }

    /// Returns the protocol-specific state for a run that is known to be alive.
    pub fn state(&mut self, run: Run) -> &mut P::Process {
        &mut self.process(run).expect("a running process").state
    }

    pub fn member(&mut self, run: Run) -> Option<&mut Member<P>> {
        self.process(run)?.member.as_mut()
    }

    pub fn set_member(&mut self, run: Run, member: Option<Member<P>>) {
        let process = self.process(run).expect("a running process");
        (process.member, process.hand_over) = (member, HandOver::Due(Micros(0)));
        process.merged.clear();
    }

    pub fn with_member(&mut self, run: Run, change: impl FnOnce(&mut Member<P>)) {
        if let Some(member) = self.member(run) {
            change(member);
        }
    }

    pub fn run_of(&self, node: usize) -> Option<Run> {
        Some(self.nodes[node].process.as_ref()?.run)
    }

    pub fn state_of(&self, node: usize) -> Option<&P::Process> {
        Some(&self.nodes[node].process.as_ref()?.state)
    }

    pub fn member_of(&self, node: usize) -> Option<&Member<P>> {
        self.nodes[node].process.as_ref()?.member.as_ref()
    }

    pub fn running(&self) -> Vec<Run> {
        (0..P::NODES).filter_map(|node| self.run_of(node)).collect()
    }

    pub fn honest(&self) -> Vec<usize> {
        (0..P::NODES)
            .filter(|node| !self.nodes[*node].is_byzantine)
            .collect()
    }

    pub fn is_paused(&self, node: usize) -> bool {
        self.nodes[node].paused_until.is_some()
    }

    /// Whether a request from `from` reaches `to` and is not stalled by a pause.
    pub fn reaches(&self, from: usize, to: usize) -> bool {
        self.network.connects(from, to) && !self.is_paused(to)
    }

    pub fn has_bug(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Adds a line to the trace.
    pub fn log<T: Display>(&self, node: usize, text: impl FnOnce() -> T) {
        self.trace.line(self.now, node, text);
    }
}
