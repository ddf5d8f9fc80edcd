//! True and false reports of lost peers, which start early elections.

use consensus::raft::core::Event;

use super::transport::node_of;
use super::{NODES, Raft};
use crate::kernel::{Micros, Run, SimResult, World};

impl World<Raft> {
    /// Lets each member notice, after its own delay, that a process has stopped or started.
    pub(super) fn report_process_change(&mut self) {
        if !self.protocol.options.detects_crashes {
            return;
        }
        for run in self.running() {
            let delay = self.rng.millis(1, 80);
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
