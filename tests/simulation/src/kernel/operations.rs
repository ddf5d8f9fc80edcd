//! Operations on a healed cluster under load. None of them may lose or repeat an acknowledged envelope.

use protos::wire::common::Config;

use super::workload::OPERATION_ENVELOPES;
use super::{LinkEvent, Micros, Protocol, Rng, SimResult, World};

/// The range of a long outage or maintenance, in milliseconds. It exceeds all timeouts of the cores and the channel.
const LONG_MILLIS: (u64, u64) = (65_000, 80_000);
/// A node has saved an envelope after this time on a healed disk.
const SAVE_TIME: Micros = Micros::millis(12);
/// More envelopes than the small limits of a pending queue allow.
const FLOOD: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// The channel has no quorum for longer than every timeout.
    Outage,
    /// Maintenance mode is switched on and off.
    Maintenance,
    /// A member is removed.
    Removal,
}

impl Operation {
    pub fn draw(rng: &mut Rng) -> Option<Self> {
        use Operation::{Maintenance, Outage, Removal};
        let operation = rng.pick(&[Outage, Maintenance, Maintenance, Removal, Removal]);
        rng.chance(700).then_some(operation)
    }
}

#[derive(Default)]
pub struct Operations {
    pub running: Option<Operation>,
    /// How many of the envelopes for operations have been used.
    used: usize,
}

/// The members that an operation uses.
pub struct Participants {
    /// The honest members.
    pub nodes: Vec<usize>,
    /// How many of them may be down while the channel orders.
    pub spare: usize,
    /// How many of them must be down so that the others have no quorum, even with all Byzantine members.
    pub blocking: usize,
}

/// How a member becomes unavailable.
#[derive(Clone, Copy, Debug)]
enum Absence {
    Down,
    Paused,
    Isolated,
}

impl<P: Protocol> World<P> {
    /// Runs the seed's operation. `remove` returns the config without a node, unless that node must stay.
    pub fn run_operation(
        &mut self,
        members: &Participants,
        remove: impl Fn(Config, usize) -> Option<Config>,
    ) -> SimResult {
        let Some(operation) = self.options.operation else {
            return Ok(());
        };
        self.log(0, || format!("operation: {operation:?}"));
        self.operations.running = Some(operation);
        match operation {
            Operation::Outage => self.lose_quorum(members)?,
            Operation::Maintenance => self.maintain(members)?,
            Operation::Removal => self.remove_under_load(members, remove)?,
        }
        self.heal();
        self.settle(&format!("after the operation {operation:?}"))?;
        self.operations.running = None;
        Ok(())
    }

    fn lose_quorum(&mut self, members: &Participants) -> SimResult {
        let end = self.now + self.rng.millis(LONG_MILLIS.0, LONG_MILLIS.1);
        self.add_load(&members.nodes, 20, Micros::millis(400));
        self.add_load(&members.nodes, 10, Micros::secs(20));
        self.run_until(self.now + Micros::millis(200))?;
        let absence = self
            .rng
            .pick(&[Absence::Down, Absence::Paused, Absence::Isolated]);
        for index in &self.rng.permutation(members.nodes.len())[..members.blocking] {
            self.make_absent(members.nodes[*index], absence);
        }
        self.run_until(self.now + Micros::secs(5))?;
        self.restart_some(&members.nodes)?;
        self.run_until(end)
    }

    fn maintain(&mut self, members: &Participants) -> SimResult {
        let mut nodes = members.nodes.clone();
        let absent = (members.spare > 0 && self.rng.chance(500)).then(|| self.take_one(&mut nodes));
        if let Some(node) = absent {
            self.stop_with_saves(node)?;
        }
        for _ in 0..self.rng.between(1, 2) {
            let flooded = self.begin_maintenance(&nodes)?;
            self.restart_some(&nodes)?;
            let (low, high) = self
                .rng
                .pick(&[(0, 10), (0, 10), (100, 4_000), (100, 4_000), LONG_MILLIS]);
            let duration = self.rng.millis(low, high);
            self.run_until(self.now + duration)?;
            self.request_maintenance(flooded, false)?;
            if let Some(node) = absent.filter(|_| self.rng.chance(300)) {
                self.heal_node(node);
            }
            self.switch_maintenance(flooded, false)?;
        }
        self.maintenance.is_planned = false;
        Ok(())
    }

    /// Switches maintenance on under load. Returns a node that has filled its queue with envelopes behind the update.
    pub fn begin_maintenance(&mut self, nodes: &[usize]) -> SimResult<usize> {
        self.maintenance.is_planned = true;
        self.add_load(nodes, 10, Micros::millis(40));
        self.add_load(nodes, 10, Micros::millis(600));
        self.run_until(self.now + Micros::millis(20))?;
        let flooded = self.rng.pick(nodes);
        self.request_maintenance(flooded, true)?;
        for _ in 0..FLOOD {
            self.submit_fresh(flooded)?;
        }
        self.switch_maintenance(flooded, true)?;
        Ok(flooded)
    }

    fn remove_under_load(
        &mut self,
        members: &Participants,
        remove: impl Fn(Config, usize) -> Option<Config>,
    ) -> SimResult {
        let mut nodes = members.nodes.clone();
        let removed = self.take_one(&mut nodes);
        let Some(through) = self.rng.try_pick(&nodes) else {
            return Ok(());
        };
        if members.spare > 0 && self.rng.chance(300) {
            self.stop_with_saves(removed)?;
        }
        self.add_load(&[removed], 15, Micros::millis(60));
        self.add_load(&[removed], 15, Micros::millis(600));
        self.add_load(&nodes, 10, Micros::millis(600));
        self.run_until(self.now + Micros::millis(20))?;
        let edit = |config| remove(config, removed);
        self.request_edit(through, edit)?;
        self.order_edit(through, &format!("node {removed} is not removed"), edit)?;
        self.restart_some(&[removed, through])
    }

    /// Crashes a node shortly after it has acknowledged envelopes, which it may have been unable to forward.
    fn stop_with_saves(&mut self, node: usize) -> SimResult {
        let is_isolated = self.rng.chance(500);
        let partition = self.begin_partition(|from, _| is_isolated && from == node);
        self.add_load(&[node], 8, Micros::millis(1));
        self.run_until(self.now + SAVE_TIME)?;
        self.hold_down(node);
        self.end_partition(partition);
        Ok(())
    }

    fn make_absent(&mut self, node: usize, absence: Absence) {
        self.log(node, || format!("is absent: {absence:?}"));
        match absence {
            Absence::Down => self.hold_down(node),
            Absence::Paused => self.nodes[node].paused_until = Some(Micros::NEVER),
            Absence::Isolated => {
                let (_, links) = self.network.cut(|from, to| from == node || to == node);
                self.report_links(links, LinkEvent::Cut);
            }
        }
    }

    /// Crashes or gracefully restarts none, some or all of the `nodes`.
    fn restart_some(&mut self, nodes: &[usize]) -> SimResult {
        let rate = self.rng.pick(&[0, 400, 1000]);
        for &node in nodes {
            let run = self.run_of(node).filter(|_| !self.is_paused(node));
            match run.filter(|_| self.rng.chance(rate)) {
                Some(run) if self.rng.chance(500) => self.halt(run)?,
                Some(_) => self.crash(node),
                None => {}
            }
        }
        Ok(())
    }

    fn take_one(&mut self, nodes: &mut Vec<usize>) -> usize {
        nodes.swap_remove(self.rng.index(nodes.len()))
    }

    /// Submits `count` fresh envelopes to random `nodes` within `period`.
    fn add_load(&mut self, nodes: &[usize], count: usize, period: Micros) {
        for _ in 0..count {
            let (node, delay) = (self.rng.pick(nodes), self.rng.duration((Micros(0), period)));
            self.schedule_on(node, delay, move |world| world.submit_fresh(node));
        }
    }

    fn submit_fresh(&mut self, node: usize) -> SimResult {
        let index = OPERATION_ENVELOPES.clone().nth(self.operations.used);
        let is_accepted = self.submit_envelope(node, index.ok_or("the operations need more envelopes")?)?;
        self.operations.used += usize::from(is_accepted);
        Ok(())
    }
}
