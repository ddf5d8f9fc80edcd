//! Queries that a core sends to other nodes outside Raft. The simulation collects the responses, and production code
//! evaluates them.

use bytes::Bytes;
use consensus::Member;
use consensus::block_source::Heights;
use consensus::raft::core::{Candidate, Event};
use consensus::raft::opening::origin;
use consensus::raft::responses::{ChannelQuery, candidate_height, newest_config};
use protos::Height;
use protos::block::Hash;

use super::Raft;
use super::config::ENDPOINT_NODE;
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
        let of_member =
            |member: &Member| self.reported_height(run.node, Material::get().owner(&member.server_tls_cert)?);
        let heights = Heights {
            endpoints: self
                .reported_height(run.node, ENDPOINT_NODE)
                .into_iter()
                .collect(),
            consenters: query.others.iter().map(of_member).collect(),
        };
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

    /// A member without a log asks `node`, a candidate, for its height.
    pub(super) fn fetch_height(&mut self, run: Run, candidate: Candidate, node: usize) -> SimResult {
        let height = self.reported_height(run.node, node);
        let event = height.and_then(|height| candidate_height(self.state(run), candidate, height));
        event.map_or(Ok(()), |event| self.step(run, event))
    }

    pub(super) fn responds(&self, from: usize, to: usize) -> bool {
        let ignores_partitions = self.in_fault_phase && self.protocol.options.fetches_cross_partitions;
        let is_reachable = self.reaches(from, to) || (ignores_partitions && !self.is_paused(to));
        from != to && is_reachable && self.run_of(to).is_some()
    }

    fn reported_height(&self, from: usize, to: usize) -> Option<Height> {
        self.responds(from, to).then(|| self.height(to))
    }

    /// Returns the durable height of a node, or 0 while it is down.
    pub(super) fn height(&self, node: usize) -> Height {
        self.state_of(node)
            .map_or(Height(0), |state| state.store.height())
    }
}
