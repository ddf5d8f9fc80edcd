//! Checks that a connected member does not refuse envelopes.
//!
//! The links of a healed cluster keep working, while its timeouts change and single disk syncs are slow. Neither is a
//! network fault. The channel is otherwise idle, because traffic would show that a member is heard.

use protos::block::is_config_block;

use super::participation::POLLS_PER_SUBMISSION;
use super::{Micros, Protocol, RESERVED_ENVELOPES, Run, SimResult, World};

const ENVELOPE: usize = RESERVED_ENVELOPES.end - 2;

impl<P: Protocol> World<P> {
    /// Raises a timeout and lowers it again. `request` submits the update with one of the `timeouts` to a node. The channel
    /// stays idle for up to `idle_max` in between. `members` are the channel's nodes, which must all be correct.
    pub fn check_availability<T: Copy>(
        &mut self,
        members: &[usize],
        timeouts: [T; 2],
        idle_max: Micros,
        request: impl Fn(&mut Self, usize, T) -> SimResult,
    ) -> SimResult {
        self.await_all_active(members)?;
        self.connected = members.to_vec();
        for (timeout, idle_max) in timeouts.into_iter().zip([idle_max, Micros(0)]) {
            self.maybe_delay_sync(members, 500)?;
            self.order_update(members, |world, leader| request(world, leader, timeout))?;
            let idle = self.rng.duration((Micros(0), idle_max));
            self.run_until(self.now + idle)?;
        }
        self.maybe_delay_sync(members, 1000)?;
        let leader = self.await_leader(members, members)?;
        self.order_through(&[leader], ENVELOPE, "a slow sync stops the channel")?;
        self.settle("after a slow sync")?;
        self.await_all_active(members)?;
        self.connected.clear();
        self.nodes.iter_mut().for_each(|node| node.slow_sync = None);
        Ok(())
    }

    /// Runs after each event.
    pub(super) fn check_connected(&self, run: Run) -> SimResult {
        let member = self.member_of(run.node);
        if self.connected.contains(&run.node) && member.is_some_and(|member| P::refuses(&member.core)) {
            return Err(format!(
                "availability: node {} is connected, but refuses envelopes",
                run.node
            ));
        }
        Ok(())
    }

    /// A Raft leader steps down without responses from a quorum, so slow syncs do not overlap, and a member that every
    /// quorum needs is exempt.
    fn maybe_delay_sync(&mut self, members: &[usize], per_mille: u64) -> SimResult {
        self.nodes.iter_mut().for_each(|node| node.slow_sync = None);
        let ends = self.nodes.iter().map(|node| node.slow_until);
        self.run_until(ends.fold(self.now, Micros::max))?;
        if (P::BYZANTINE || members.len() > 2) && self.rng.chance(per_mille) {
            let node = self.rng.pick(members);
            self.delay_one_sync(node);
        }
        Ok(())
    }

    /// Repeats `request` until the channel has ordered a config block.
    pub fn order_update(
        &mut self,
        members: &[usize],
        request: impl Fn(&mut Self, usize) -> SimResult,
    ) -> SimResult {
        let leader = self.await_leader(members, members)?;
        let height = self.invariants.no_fork.chain().len();
        self.await_true("the timeouts do not change", |world, polls| {
            let is_ordered = world.invariants.no_fork.chain().skip(height).any(is_config_block);
            if !is_ordered && polls % POLLS_PER_SUBMISSION == 0 {
                request(world, leader)?;
            }
            Ok(is_ordered)
        })?;
        self.settle("after a change of the timeouts")
    }
}
