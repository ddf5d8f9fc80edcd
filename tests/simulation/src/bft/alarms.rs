//! True and false reports of lost peers, which cause early complaints.

use std::time::Duration;

use consensus::bft::core::Event;

use super::config::owner;
use super::{Bft, NODES};
use crate::kernel::{Micros, Protocol as _, Rng, Run, SimResult, World};

/// The measured alarms span more than one minimum tenure of 30 s, and less than two.
const MEASURED_ALARMS: usize = 14;
const ALARM_INTERVAL: Micros = Micros::secs(3);
const VIEW_CHANGES_MAX: u64 = 2;
const SAMPLE_INTERVAL: Micros = Micros::millis(10);
/// A view change on healthy links takes less than a tick.
const PAUSE_MAX: Micros = Bft::TICK;

pub(super) struct Alarms {
    /// Separate, so that alarms do not change the other faults of a seed.
    rng: Rng,
    is_enabled: bool,
    /// The nodes that report their leader as lost.
    observers: Vec<usize>,
    until: Micros,
}

impl Alarms {
    pub(super) fn new(mut rng: Rng) -> Self {
        Self {
            is_enabled: rng.chance(500),
            rng,
            observers: Vec::new(),
            until: Micros(0),
        }
    }

    fn raise(&mut self, now: Micros) {
        let rate = self.rng.pick(&[250, 500, 1000]);
        self.observers = (0..NODES).filter(|_| self.rng.chance(rate)).collect();
        self.until = now + self.rng.millis(200, 800);
    }
}

impl World<Bft> {
    /// Reports the peers that are down or cut off and, during an alarm, the leader.
    pub(super) fn report_lost(&mut self, run: Run) -> SimResult {
        let alarms = &mut self.protocol.alarms;
        if self.in_fault_phase && self.now >= alarms.until && alarms.rng.chance(50) {
            alarms.raise(self.now);
        }
        let alarms = &self.protocol.alarms;
        let Some(member) = self.member_of(run.node).filter(|_| alarms.is_enabled) else {
            return Ok(());
        };
        let is_alarmed = self.now < alarms.until && alarms.observers.contains(&run.node);
        let accused = is_alarmed.then(|| member.core.view().leader);
        let is_lost = |node| self.run_of(node).is_none() || !self.network.connects(run.node, node);
        let peers = member.peers.iter();
        let lost = peers.filter(|peer| Some(peer.id) == accused || owner(peer).is_some_and(is_lost));
        self.step(run, Event::PeersLost(lost.map(|peer| peer.id).collect()))
    }

    /// Requires that false alarms in a healed cluster cause only the pauses and view changes that ADR 035 allows.
    pub(super) fn bound_pauses_after_false_alarms(&mut self) -> SimResult {
        if !self.protocol.alarms.is_enabled {
            return Ok(());
        }
        self.drain_pools()?;
        if !self.has_stable_leaders() {
            return Ok(());
        }
        let (first_view, _) = self.await_working_view()?;
        for _ in 0..MEASURED_ALARMS {
            let pause = self.pause_after_alarm()?;
            if pause > PAUSE_MAX {
                return Err(format!(
                    "liveness: a false alarm costs {pause:?}, more than {PAUSE_MAX:?}"
                ));
            }
        }
        let changes = self.await_working_view()?.0 - first_view;
        if changes > VIEW_CHANGES_MAX {
            return Err(format!("liveness: false alarms cause {changes} view changes"));
        }
        self.settle("after false alarms")
    }

    /// Waits until all pools are empty. A settled cluster can still have forwarded requests for which no client waits, and
    /// their timeouts replace leaders without any alarm.
    pub(super) fn drain_pools(&mut self) -> SimResult {
        let deadline = self.now + Bft::SETTLE_TIMEOUT;
        let has_requests = |world: &Self| {
            let mut members = (0..NODES).filter_map(|node| world.member_of(node));
            members.any(|member| member.core.state().waiting > 0)
        };
        while self.has_stable_leaders() && has_requests(self) {
            if self.now >= deadline {
                return Err("liveness: forwarded requests stay in the pools".to_owned());
            }
            self.run_until(self.now + SAMPLE_INTERVAL)?;
        }
        Ok(())
    }

    /// Faulty members and very short timeouts replace leaders without any alarm.
    pub(super) fn has_stable_leaders(&self) -> bool {
        let rules = self.newest_rules();
        let config = rules.core();
        let is_correct = |node| !self.is_faulty(node) && self.member_of(node).is_some();
        rules.members.iter().all(|member| is_correct(member.key.node))
            && config.heartbeat_count >= 3
            && config.heartbeat_timeout >= Duration::from_millis(2_500)
            && config.view_change_timeout >= Duration::from_secs(1)
    }

    /// Half of the alarms also cut the links between the leader and the observers.
    fn pause_after_alarm(&mut self) -> SimResult<Micros> {
        let (_, leader) = self.await_working_view()?;
        let (end, alarms) = (self.now + ALARM_INTERVAL, &mut self.protocol.alarms);
        alarms.raise(self.now);
        let (observers, until, cuts) = (alarms.observers.clone(), alarms.until, alarms.rng.chance(500));
        let is_cut = |from, to| cuts && from == leader && observers.contains(&to);
        let partition = self.begin_partition(|from, to| is_cut(from, to) || is_cut(to, from));
        self.run_until(until)?;
        self.end_partition(partition);
        let mut pause = Micros(0);
        while self.now < end {
            self.run_until(self.now + SAMPLE_INTERVAL)?;
            if self.working_view().is_none() {
                pause = pause + SAMPLE_INTERVAL;
            }
        }
        Ok(pause)
    }

    fn await_working_view(&mut self) -> SimResult<(u64, usize)> {
        let deadline = self.now + Bft::SETTLE_TIMEOUT;
        while self.working_view().is_none() && self.now < deadline {
            self.run_until(self.now + SAMPLE_INTERVAL)?;
        }
        Ok(self.working_view().ok_or("liveness: no quorum shares a view")?)
    }

    /// Returns the view in which a leader and its quorum vote, and the node of that leader.
    fn working_view(&self) -> Option<(u64, usize)> {
        let voters = || {
            let members = (0..NODES).filter_map(|node| Some((node, self.member_of(node)?)));
            let views = members.map(|(node, member)| (node, member.id, member.core.view()));
            views.filter(|(_, _, status)| !status.is_stopped)
        };
        let leaders = voters().filter(|(_, id, status)| status.leader == *id);
        let (view, leader) = leaders.map(|(node, _, status)| (status.view, node)).max()?;
        let count = voters().filter(|(_, _, status)| status.view == view).count();
        (count >= self.newest_rules().core().quorum()).then_some((view, leader))
    }
}
