//! Queries that a core sends to other nodes outside Raft. The simulation collects the responses, and production code
//! evaluates them.

use bytes::Bytes;
use consensus::Member;
use consensus::block_source::Heights;
use consensus::raft::core::Event;
use consensus::raft::opening::origin;
use consensus::raft::responses::{ChannelQuery, newest_config};
use orderer::multichannel::ChannelRole;
use protos::Height;
use protos::block::Hash;

use super::Raft;
use super::config::{ENDPOINT_NODE, is_raft};
use crate::Bug;
use crate::kernel::{Material, Micros, Run, SimResult, World, block_number};

pub(super) const QUERY_LATENCY: Micros = Micros::millis(5);
const RETRY_INTERVAL: Micros = Micros::millis(400);

impl World<Raft> {
    /// Starts a query to determine whether the channel exists on other nodes.
    pub(super) fn query_channel(&mut self, run: Run, first: Option<Hash>, former: &Bytes) {
        let Some(query) = ChannelQuery::new(self.state(run), first, former) else {
            return self.schedule_for(run, Micros(0), |world, run| world.step(run, Event::ChannelIsNew));
        };
        self.with_member(run, |member| member.state.channel_query = Some(query));
        self.schedule_for(run, QUERY_LATENCY, Self::poll_channel_query);
    }

    fn poll_channel_query(&mut self, run: Run) -> SimResult {
        let Some(query) = self
            .member(run)
            .and_then(|member| member.state.channel_query.take())
        else {
            return Ok(());
        };
        let heights = self.heights(run.node, &query.others);
        let first_blocks: Vec<_> = self
            .sources(run.node)
            .into_iter()
            .filter(|other| query.needs_first_blocks(&heights) && self.responds(run.node, *other))
            .filter_map(|other| origin(self.state_of(other)?).ok()?.first)
            .collect();
        if let Some(status) = query.evaluate(&heights, &first_blocks) {
            return self.step(run, status.into());
        }
        self.with_member(run, |member| member.state.channel_query = Some(query));
        self.schedule_for(run, RETRY_INTERVAL, Self::poll_channel_query);
        Ok(())
    }

    pub(super) fn fetch_newest_config(&mut self, run: Run) -> SimResult {
        let others = self
            .sources(run.node)
            .into_iter()
            .filter(|other| self.responds(run.node, *other));
        let states = others.filter_map(|other| self.state_of(other));
        let durable = states.filter(|state| state.last_config.0 < state.store.height().0);
        let newest = durable.max_by_key(|state| state.last_config);
        // Reading fails if the disk has stopped.
        let Some(block) = newest.and_then(|state| state.block(state.last_config).ok()) else {
            return Ok(());
        };
        let (number, state) = (block_number(&block), self.state(run));
        let lists_this_node = match state.listed_in.get(&number) {
            Some(is_listed) => *is_listed,
            None => match newest_config(state, &block) {
                Event::NewestConfig {
                    lists_this_node: Ok(is_listed),
                    ..
                } => *state.listed_in.entry(number).or_insert(is_listed),
                event => {
                    return Err(format!(
                        "node {} cannot use the newest config: {event:?}",
                        run.node
                    ));
                }
            },
        };
        if !lists_this_node && self.has_bug(Bug::RemovalNotReported) {
            return Ok(());
        }
        let lists_this_node = Ok(lists_this_node);
        self.step(
            run,
            Event::NewestConfig {
                number,
                lists_this_node,
            },
        )
    }

    pub(super) fn fetch_height(&mut self, run: Run, members: &[Member]) -> SimResult {
        let height = self.heights(run.node, members).told().max();
        // The result belongs to the core of a removed member, which may have ended.
        let is_removed = self
            .member(run)
            .is_some_and(|member| !member.core.members().ids.contains(&member.id));
        height
            .filter(|_| is_removed)
            .map_or(Ok(()), |height| self.step(run, Event::HeightFetched(height)))
    }

    /// A consenter that responds with `NOT_FOUND` has height 0.
    fn heights(&self, from: usize, members: &[Member]) -> Heights {
        let served = |to: usize| self.responds(from, to).then(|| self.height(to));
        let of_member = |member: &Member| {
            let to = Material::get().owner(&member.server_tls_cert)?;
            self.connects(from, to)
                .then(|| served(to).unwrap_or(Height::EMPTY))
        };
        Heights {
            endpoints: served(ENDPOINT_NODE).into_iter().collect(),
            consenters: members.iter().map(of_member).collect(),
        }
    }

    /// Whether `to` serves a Deliver request of `from`.
    pub(super) fn responds(&self, from: usize, to: usize) -> bool {
        self.connects(from, to) && !self.refuses_deliver(to) && !self.nodes[from].cannot_fetch
    }

    /// After a change of the consensus type, every node runs a chain that is not simulated.
    pub(super) fn refuses_deliver(&self, node: usize) -> bool {
        let follower = self
            .state_of(node)
            .filter(|state| self.member_of(node).is_none() && is_raft(state.checks.rules()));
        follower.is_some_and(|state| !ChannelRole::follower_serves_blocks(state.follow_reason.as_deref()))
    }

    fn connects(&self, from: usize, to: usize) -> bool {
        let ignores_partitions = self.in_fault_phase && self.protocol.options.fetches_cross_partitions;
        let is_reachable = self.reaches(from, to) || (ignores_partitions && !self.is_paused(to));
        from != to && is_reachable && self.run_of(to).is_some()
    }

    /// Returns the durable height of a node, or 0 while it is down.
    pub(super) fn height(&self, node: usize) -> Height {
        self.state_of(node)
            .map_or(Height(0), |state| state.store.height())
    }
}
