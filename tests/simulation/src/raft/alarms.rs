//! True and false reports of lost peers, which start early elections.

use consensus::raft::core::Event;

use super::transport::node_of;
use super::{NODES, Raft};
use crate::kernel::{Micros, RESERVED_ENVELOPES, Run, SimResult, World};

/// The leader returns between a pre-vote and its vote after only a few of these alarms.
const MEASURED_ALARMS: usize = 12;
/// Three round trips on healthy links, with a sync on each side: the leader's heartbeat, the pre-vote and the vote.
const ELECTION_ROUND_TRIPS: Micros = Micros::millis(60);
const SAMPLE_INTERVAL: Micros = Micros::millis(10);

impl World<Raft> {
    /// Requires that no false alarm in a healed cluster leaves it without a leader for longer than ADR 035 allows.
    pub(super) fn bound_pauses_after_false_alarms(&mut self) -> SimResult {
        let tick = self
            .nodes
            .iter()
            .map(|node| node.tick.0)
            .max()
            .unwrap_or_default();
        let heartbeat_ticks = u64::from(self.protocol.options.channel.raft.heartbeat_tick);
        let bound = Micros((heartbeat_ticks + 2) * tick) + ELECTION_ROUND_TRIPS;
        for _ in 0..MEASURED_ALARMS {
            self.poll("there is no leader", |world| {
                Ok(world.majority_leader().is_some())
            })?;
            self.interrupt_leader()?;
            let pause = self.time_without_leader(bound + bound)?;
            if pause > bound {
                return Err(format!(
                    "liveness: a false alarm costs {pause:?}, more than {bound:?}"
                ));
            }
        }
        Ok(())
    }

    /// Cuts the leader's links for about as long as an early election takes.
    fn interrupt_leader(&mut self) -> SimResult {
        let leader = self.majority_leader().ok_or("there is no leader")?;
        let partition = self.begin_partition(|from, to| from == leader || to == leader);
        self.report_links_within(5);
        let duration = self.rng.millis(1, 25);
        self.run_until(self.now + duration)?;
        self.end_partition(partition);
        self.report_links_within(20);
        // An append makes the logs of the returning followers newer than the candidate's.
        if self.rng.chance(300) {
            self.submit_envelope(leader, RESERVED_ENVELOPES.end - 1)?;
        }
        Ok(())
    }

    fn time_without_leader(&mut self, duration: Micros) -> SimResult<Micros> {
        let end = self.now + duration;
        let mut total = Micros(0);
        while self.now < end {
            self.run_until(self.now + SAMPLE_INTERVAL)?;
            if self.majority_leader().is_none() {
                total = total + SAMPLE_INTERVAL;
            }
        }
        Ok(total)
    }

    /// Returns the node that leads a majority of the members.
    fn majority_leader(&self) -> Option<usize> {
        let status_of = |node| Some(self.member_of(node)?.core.status());
        let (node, leader) = (0..NODES)
            .filter(|node| self.member_of(*node).is_some_and(|member| member.core.leads()))
            .filter_map(|node| Some((node, status_of(node)?)))
            .max_by_key(|(_, status)| status.term)?;
        let following = (0..NODES)
            .filter_map(status_of)
            .filter(|status| status.term == leader.term && status.leader == Some(leader.id));
        (following.count() >= leader.quorum).then_some(node)
    }

    /// Lets each member notice, after its own delay, that a process has stopped or started.
    pub(super) fn report_process_change(&mut self) {
        if self.protocol.options.detects_crashes {
            self.report_links_within(80);
        }
    }

    fn report_links_within(&mut self, millis: u64) {
        for run in self.running() {
            let delay = self.rng.millis(1, millis);
            self.schedule_for(run, delay, |world, run| world.report_lost(run, &[]));
        }
    }

    /// Reports the leader, and sometimes another node, as lost to random members.
    pub(super) fn raise_false_alarm(&mut self) {
        let longest = self.rng.pick(&[1, 30, 300]);
        for run in self.running() {
            if self.rng.chance(700) {
                let delay = self.rng.millis(0, longest);
                self.schedule_for(run, delay, Self::report_leader_lost);
            }
        }
    }

    fn report_leader_lost(&mut self, run: Run) -> SimResult {
        let Some(member) = self.member_of(run.node) else {
            return Ok(());
        };
        let leader = member.core.status().leader;
        let leader = member.peers.iter().find(|peer| Some(peer.id) == leader);
        let mut accused: Vec<_> = leader.and_then(node_of).into_iter().collect();
        if self.rng.chance(200) {
            accused.push(self.rng.index(NODES));
        }
        let duration = Micros::millis(self.rng.pick(&[1, 100, 2_000]));
        self.schedule_for(run, duration, |world, run| world.report_lost(run, &[]));
        self.report_lost(run, &accused)
    }

    /// Reports the peers that are down or cut off, and the `accused` nodes.
    fn report_lost(&mut self, run: Run, accused: &[usize]) -> SimResult {
        let Some(member) = self.member_of(run.node) else {
            return Ok(());
        };
        let is_lost = |node: usize| {
            accused.contains(&node) || self.run_of(node).is_none() || !self.network.connects(run.node, node)
        };
        let lost = member
            .peers
            .iter()
            .filter(|peer| node_of(peer).is_some_and(is_lost));
        let lost = lost.map(|peer| peer.id).collect();
        self.step(run, Event::PeersLost(lost))
    }
}
