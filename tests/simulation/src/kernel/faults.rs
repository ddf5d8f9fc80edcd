//! The fault schedule.

use super::{LinkEvent, Micros, Protocol, Run, SimResult, World};

/// The range of sync latencies of a healed disk.
const HEALTHY_SYNC: (Micros, Micros) = (Micros(100), Micros::millis(5));
const PARTITION_MILLIS_MAX: u64 = 6_000;

#[derive(Clone, Copy, Debug)]
pub enum Fault<F> {
    /// A node loses its memory and its unsynced writes.
    Crash,
    /// All nodes crash simultaneously.
    PowerLoss,
    Partition,
    /// A random node is cut off, and the previously isolated node is reconnected.
    Isolate,
    /// A node receives no messages for long enough to miss several config changes. It can still send messages.
    BlockInbound,
    /// A process stalls.
    Pause,
    /// A process shuts down gracefully and restarts.
    Halt,
    SlowDisk,
    /// A single sync of the log or the ledger takes up to several seconds.
    SlowSync,
    Protocol(F),
}

impl<P: Protocol> World<P> {
    pub(super) fn schedule_faults(&mut self) {
        for (fault, mean) in self.options.faults.clone() {
            if let Some(mean) = mean {
                let delay = Micros::millis(500) + self.rng.around(mean);
                self.repeat(delay, mean, move |world| world.inject(fault));
            }
        }
    }

    /// Injects a fault into random nodes.
    pub(super) fn inject(&mut self, fault: Fault<P::Fault>) -> SimResult {
        let targets = match fault {
            Fault::Partition | Fault::Isolate => self.running().into_iter().take(1).collect(),
            Fault::PowerLoss => self.running(),
            _ => P::fault_targets(self, fault),
        };
        targets
            .into_iter()
            .try_for_each(|run| self.inject_into(run, fault))
    }

    /// Network faults pick their own nodes.
    pub(super) fn inject_into(&mut self, run: Run, fault: Fault<P::Fault>) -> SimResult {
        match fault {
            Fault::Crash => self.crash_soon(run.node),
            Fault::PowerLoss => self.crash(run.node),
            Fault::Partition => self.partition(),
            Fault::Isolate => self.isolate(),
            Fault::BlockInbound => self.block_inbound(run.node),
            Fault::Pause => self.pause(run.node),
            Fault::Halt => self.halt(run)?,
            Fault::SlowDisk => self.slow_down_disk(run.node),
            Fault::SlowSync => self.delay_one_sync(run.node),
            Fault::Protocol(fault) => P::inject(self, run, fault)?,
        }
        Ok(())
    }

    /// Half of the crashes interrupt one of the next disk writes.
    fn crash_soon(&mut self, node: usize) {
        if self.rng.chance(500) {
            self.crash(node);
        } else {
            self.nodes[node].disk.stop_after(self.rng.between(0, 6));
        }
    }

    pub(super) fn pause(&mut self, node: usize) {
        let duration = self.rng.millis(50, 3_000);
        self.nodes[node].paused_until = Some(self.now + duration);
        self.log(node, || "is paused");
        self.schedule(duration, move |world| {
            if world.nodes[node].paused_until == Some(world.now) {
                world.resume(node);
            }
            Ok(())
        });
    }

    fn slow_down_disk(&mut self, node: usize) {
        self.nodes[node].sync = (Micros::millis(20), self.rng.millis(100, 1_000));
        let duration = self.rng.millis(500, 4_000);
        self.schedule(duration, move |world| {
            // Healing has made the disk faster than it originally was.
            if world.in_fault_phase {
                world.nodes[node].sync = world.options.sync;
            }
            Ok(())
        });
    }

    pub(super) fn delay_one_sync(&mut self, node: usize) {
        let longest = self.rng.pick(&[2_000, 8_000]);
        let latency = self.rng.millis(200, longest);
        self.nodes[node].slow_sync = Some(latency);
        self.log(node, || format!("will have a sync of {latency:?}"));
    }

    /// Kills the node's process, if it has one.
    pub fn crash(&mut self, node: usize) {
        if let Some(run) = self.run_of(node) {
            self.nodes[node].process = None;
            self.log(node, || "crashes");
            self.power_cycle(run);
        }
    }

    /// Discards the unsynced writes of a node whose process is gone, and schedules its restart.
    pub fn power_cycle(&mut self, run: Run) {
        self.invariants.acknowledged.run_ended(run);
        self.resume(run.node);
        self.nodes[run.node].disk.crash();
        P::on_crash(self, run.node);
        let longest = self.rng.pick(&[60, 60, 900, 900, 6_000]);
        let delay = self.rng.millis(5, longest);
        self.schedule_start(run.node, delay);
    }

    /// Crashes a node and prevents its restart.
    pub fn hold_down(&mut self, node: usize) {
        self.nodes[node].is_held_down = true;
        self.crash(node);
    }

    /// Restarts a node that was held down.
    pub fn release(&mut self, node: usize) {
        self.nodes[node].is_held_down = false;
        self.schedule_start(node, Micros::millis(1));
    }

    /// Records that a node has lost its log, so that its earlier writes are no longer known.
    pub fn record_wipe(&mut self, node: usize, cause: impl std::fmt::Debug) {
        self.log(node, || format!("loses data: {cause:?}"));
        self.wiped = Some(node);
        self.invariants.durable.wiped(node);
    }

    /// Handles an I/O error, which only an injected crash may cause.
    pub fn disk_failed(&mut self, run: Run) -> SimResult {
        if !self.nodes[run.node].disk.has_stopped() {
            return Err(format!(
                "the disk of node {} failed without an injected fault",
                run.node
            ));
        }
        self.log(run.node, || "crashes during a write");
        self.crash(run.node);
        Ok(())
    }

    /// Decides whether a node that has just sent a vote fails now.
    pub fn fails_after_vote(&mut self) -> bool {
        self.in_fault_phase && self.rng.chance(self.options.crash_after_vote)
    }

    fn partition(&mut self) {
        let side: Vec<_> = (0..P::NODES).map(|_| self.rng.chance(400)).collect();
        let is_one_way = self.rng.chance(300);
        self.cut_temporarily(PARTITION_MILLIS_MAX, |from, to| {
            side[from] != side[to] && (!is_one_way || side[from])
        });
    }

    fn isolate(&mut self) {
        if let Some(previous) = self.isolation.take() {
            self.end_partition(previous);
        }
        let members: Vec<_> = (0..P::NODES)
            .filter(|node| self.member_of(*node).is_some())
            .collect();
        if let Some(node) = self.rng.try_pick(&members) {
            self.isolation =
                Some(self.cut_temporarily(PARTITION_MILLIS_MAX, |from, to| from == node || to == node));
        }
    }

    fn block_inbound(&mut self, node: usize) {
        self.cut_temporarily(3 * PARTITION_MILLIS_MAX, |_, to| to == node);
    }

    /// Cuts the selected links for a random time. Returns the partition's number.
    fn cut_temporarily(&mut self, millis_max: u64, cuts: impl FnMut(usize, usize) -> bool) -> u64 {
        let partition = self.begin_partition(cuts);
        let duration = self.rng.millis(100, millis_max);
        self.schedule(duration, move |world| {
            world.end_partition(partition);
            Ok(())
        });
        partition
    }

    /// Cuts the selected links. Returns the partition's number.
    pub fn begin_partition(&mut self, cuts: impl FnMut(usize, usize) -> bool) -> u64 {
        let (partition, links) = self.network.cut(cuts);
        self.report_links(links, LinkEvent::Cut);
        partition
    }

    pub fn end_partition(&mut self, partition: u64) {
        let links = self.network.restore(partition);
        self.report_links(links, LinkEvent::Restored);
    }

    pub(super) fn report_links(&mut self, links: Vec<(usize, usize)>, event: LinkEvent) {
        for (from, to) in links {
            self.log(from, || format!("link to n{to}: {event:?}"));
            P::on_link(self, from, to, event);
        }
    }

    /// Ends all faults. Byzantine nodes stay Byzantine.
    pub(super) fn heal(&mut self) {
        self.log(0, || "all faults end");
        self.quorum.clear();
        self.network.heal();
        (0..P::NODES).for_each(|node| self.heal_node(node));
    }

    pub fn has_slow_disk(&self, node: usize) -> bool {
        self.nodes[node].sync.1 > HEALTHY_SYNC.1
    }

    pub(super) fn heal_node(&mut self, node: usize) {
        self.nodes[node].disk.heal();
        self.nodes[node].sync = HEALTHY_SYNC;
        self.nodes[node].slow_sync = None;
        self.nodes[node].is_held_down = false;
        self.resume(node);
        P::on_heal(self, node);
    }
}
