//! Queries that a core sends to other nodes outside Raft.

use consensus::raft::core::{Candidate, Event};
use protos::Height;
use protos::block::Hash;

use super::config::{consenters, is_raft, lists, nodes_of};
use super::{NODES, Raft};
use crate::Bug;
use crate::kernel::{Micros, Run, SimResult, World};

pub(super) const QUERY_LATENCY: Micros = Micros::millis(5);
const RETRY_INTERVAL: Micros = Micros::millis(400);

impl World<Raft> {
    /// A channel is new if a majority has only the genesis block and no reachable node has more.
    pub(super) fn check_if_new(&mut self, run: Run) -> SimResult {
        if !self
            .member(run)
            .is_some_and(|member| member.state.is_checking_if_new)
        {
            return Ok(());
        }
        let consenters = consenters(self.state(run).checks.rules())?;
        let height = |node| self.network.connects(run.node, node).then(|| self.height(node));
        let at_genesis = nodes_of(&consenters)
            .into_iter()
            .filter(|node| height(*node) == Some(Height(1)));
        let event = if (0..NODES).any(|node| height(node) > Some(Height(1))) {
            Event::ChannelHasBlocks { is_known: false }
        } else if at_genesis.count() > consenters.len() / 2 {
            Event::ChannelIsNew
        } else {
            self.schedule_for(run, RETRY_INTERVAL, Self::check_if_new);
            return Ok(());
        };
        self.with_member(run, |member| member.state.is_checking_if_new = false);
        self.step(run, event)
    }

    /// A node that had the channel before, with `first` as the hash of block 1, asks whether that chain still exists.
    /// In a simulation it always does.
    pub(super) fn check_if_removed(&mut self, run: Run, first: Hash) -> SimResult {
        let Some(mut members) = self
            .member(run)
            .and_then(|member| member.state.former_members.clone())
        else {
            return Ok(());
        };
        members.extend(nodes_of(&consenters(self.state(run).checks.rules())?));
        members.retain(|member| *member != run.node);
        let responds = |node: &usize| {
            *node != run.node && self.network.connects(run.node, *node) && self.run_of(*node).is_some()
        };
        let source = (0..NODES)
            .filter(responds)
            .find(|node| self.height(*node) > Height(1));
        if source.is_none() && !members.is_empty() && members.iter().all(responds) {
            return Err(format!(
                "node {} mistakes the existing channel for a new one",
                run.node
            ));
        }
        // Retry if no source responds or the source's disk has stopped. A single consenter would start a new chain
        // instead of retrying, so its operator joins it to the channel only once a follower with the blocks responds.
        let Some(origin) = source.and_then(|source| self.state_of(source)?.origin().ok()) else {
            self.schedule_for(run, RETRY_INTERVAL, move |world, run| {
                world.check_if_removed(run, first)
            });
            return Ok(());
        };
        self.with_member(run, |member| member.state.former_members = None);
        let is_known = origin.first == Some(first);
        self.step(run, Event::ChannelHasBlocks { is_known })
    }

    pub(super) fn fetch_newest_config(&mut self, run: Run) -> SimResult {
        let others = (0..NODES).filter(|other| *other != run.node && self.reaches(run.node, *other));
        let states = others.filter_map(|other| self.state_of(other));
        let durable = states.filter(|state| state.last_config.0 < state.store.height().0);
        let Some(newest) = durable.max_by_key(|state| state.last_config) else {
            return Ok(());
        };
        let rules = newest.checks.rules();
        let is_listed = !is_raft(rules) || lists(&consenters(rules)?, self.certificate(run.node));
        if !is_listed && self.has_bug(Bug::RemovalNotReported) {
            return Ok(());
        }
        let event = Event::NewestConfig {
            number: newest.last_config,
            lists_this_node: Ok(is_listed),
        };
        self.step(run, event)
    }

    /// A member without a log asks `node`, a candidate, for its height.
    pub(super) fn fetch_height(&mut self, run: Run, candidate: Candidate, node: usize) -> SimResult {
        if !self.reaches(run.node, node) {
            return Ok(());
        }
        let event = Event::CandidateHeight {
            candidate,
            height: self.height(node),
            last_config: self.state(run).last_config,
        };
        self.step(run, event)
    }

    /// Returns the durable height of a node, or 0 while it is down.
    pub(super) fn height(&self, node: usize) -> Height {
        self.state_of(node)
            .map_or(Height(0), |state| state.store.height())
    }
}
