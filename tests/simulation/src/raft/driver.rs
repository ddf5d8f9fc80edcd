//! Steps the Raft core and executes its actions.

use bytes::Bytes;
use consensus::raft::core::{Action, Event, Notice};
use consensus::wal::LogWrite;
use consensus::{Ended, MessageKind};

use super::queries::QUERY_LATENCY;
use super::transport::node_of;
use super::{NODES, Raft};
use crate::Bug;
use crate::invariants::counted_entries;
use crate::kernel::{Input, Micros, Process, Run, SimResult, Trigger, World};

impl From<Input> for Event {
    fn from(input: Input) -> Self {
        match input {
            Input::Tick => Self::Tick,
            Input::Persisted(number) => Self::Persisted { number },
            Input::BatchTimerFired(token) => Self::BatchTimerFired { token },
            Input::Halt => Self::Halt,
            Input::AllSubmitted => Self::AllSubmitted,
        }
    }
}

impl World<Raft> {
    pub(super) fn step_core(&mut self, run: Run, event: Event) -> SimResult<Vec<Action>> {
        let now = self.now;
        let mut actions = Vec::new();
        let connected: [bool; NODES] = std::array::from_fn(|node| self.network.connects(run.node, node));
        let Some(Process {
            member: Some(member),
            state,
            ..
        }) = self.process(run)
        else {
            return Ok(actions);
        };
        let is_message = matches!(event, Event::Received { .. });
        member.core.step(event, &state.checks, &mut actions);
        member.core.check_connection(|leader| {
            let peer = member.peers.iter().find(|peer| peer.id == leader);
            peer.and_then(node_of).is_some_and(|node| connected[node])
        });
        member.measure_backlog(now);
        let status = member.core.status();
        if is_message && status.leader.is_some() {
            member.state.led_at = now;
        }
        let committed = member.core.committed_entry();
        let voters = member.core.election_voters().map(<[_]>::to_vec);
        self.trace.record((status.term, status.leader.map(|id| id.0)));
        // A single member leads before its term is durable. A crash may lose that term, which no other node has seen.
        let is_binding = status.members.len() != 1 || status.term <= self.nodes[run.node].state.term;
        if let Some(leader) = status.leader.filter(|_| is_binding) {
            self.protocol.one_leader.seen(run.node, status.term, leader)?;
        }
        self.protocol.same_commits.record(run.node, committed)?;
        self.protocol.election_voters.record_config(status.members);
        if let Some(voters) = voters {
            self.protocol.election_voters.check(run.node, &voters)?;
        }
        for (own, other) in (0..NODES).filter_map(|other| self.member_of(run.node).zip(self.member_of(other)))
        {
            counted_entries::check(&own.core, &other.core)?;
        }
        self.anticipate_end(run, &actions);
        Ok(actions)
    }

    /// A core that ends abnormally fails its tickets first, so the invariant must learn of the end in advance.
    pub(super) fn anticipate_end(&mut self, run: Run, actions: &[Action]) {
        let is_abnormal_end = |action: &Action| match action {
            Action::End(ended) => *ended != Ended::Halted,
            Action::Notice(notice) => matches!(notice, Notice::TypeChanged { .. }),
            Action::Persist { write, .. } => write.identity.as_ref().is_some_and(|own| own.lost.is_some()),
            _ => false,
        };
        if actions.iter().any(is_abnormal_end) {
            self.invariants.acknowledged.run_ended(run);
        }
    }

    pub(super) fn execute(&mut self, run: Run, action: Action) -> SimResult {
        match action {
            Action::Persist { number, write } => self.check_and_persist(run, number, write)?,
            Action::Send { to, kind, message } => self.send(run, to, kind, &message.into())?,
            Action::Forward { to, message } => self.send(run, to, MessageKind::Submit, &message)?,
            Action::Build(job) => self.build(run, job),
            Action::SetPeers(peers) => self.set_peers(run, &peers),
            Action::WriteBlock { block, metadata, .. } => self.write_block(run, block, metadata, false)?,
            Action::WriteConfigBlock { block, metadata, .. } => {
                self.write_block(run, block, metadata, true)?;
            }
            Action::CatchUp { through } => {
                self.with_member(run, |member| member.state.catch_up = Some(through));
                self.schedule_for(run, Micros::millis(1), Self::pull);
            }
            Action::CheckIfNew => self.query_channel(run, None, &Bytes::new()),
            Action::CheckIfRemoved { first, members } => self.query_channel(run, Some(first), &members),
            Action::FetchNewestConfig => self.schedule_for(run, QUERY_LATENCY, Self::fetch_newest_config),
            Action::FetchHeight(members) => self.schedule_for(run, QUERY_LATENCY, move |world, run| {
                world.fetch_height(run, &members)
            }),
            Action::ArmBatchTimer { token, after } => self.arm_batch_timer(run, token, after),
            Action::DisarmBatchTimer => self.with_member(run, |member| member.batch_timer = None),
            Action::Place(ticket, placement) => self.place(run, ticket, placement),
            Action::ReadHistory(read) => self.schedule_for(run, QUERY_LATENCY, move |world, run| {
                let older = read.run(|number| world.state(run).block(number).ok());
                world.step(run, Event::HistoryRead(older))
            }),
            Action::Resolve { tickets, outcome } => {
                for ticket in &tickets {
                    if self.may_expire(run, *ticket) && !self.invariants.acknowledged.needs_save(run, *ticket)
                    {
                        self.invariants.acknowledged.allow_expiry(run, *ticket);
                    }
                }
                self.resolve(run, tickets.iter().copied(), &outcome)?;
                self.respond_to_clients(run, &tickets, &outcome)?;
            }
            Action::Notice(Notice::LeaderChanged { to, .. })
                if to == self.member(run).map(|member| member.id) =>
            {
                self.trigger(run, Trigger::Election);
            }
            Action::Notice(Notice::VotesFrom { from: 0 }) => {
                self.invariants.durable.becomes_voter(run.node)?;
                self.trigger(run, Trigger::Recovery);
            }
            // The invariant `no_fork` detects forks, and simulated streams are always opened in advance.
            Action::FindFork { .. } | Action::OpenStreams | Action::Notice(_) => {}
            Action::Errored(error) => return Err(format!("node {} is broken: {error}", run.node)),
            Action::Broken { reason } => return Err(format!("node {} is broken: {reason}", run.node)),
            Action::End(ended) => self.end_chain(run, &ended)?,
        }
        Ok(())
    }

    fn check_and_persist(&mut self, run: Run, number: u64, mut write: LogWrite) -> SimResult {
        if let (Some(Bug::VoteNotPersisted), Some(hard_state)) = (self.bug, &mut write.hard_state) {
            hard_state.vote = 0;
        }
        if !write.entries.is_empty() || write.checkpoint.is_some() {
            self.protocol.votes.has_log(run.node);
        }
        if let Some(snapshot) = write.checkpoint.as_ref().filter(|_| write.resets)
            && snapshot.block_number.0 >= self.height(run.node).0
        {
            let (node, number) = (run.node, snapshot.block_number);
            return Err(format!(
                "durable_first: node {node} replaces its log with a snapshot, but lacks block {number}"
            ));
        }
        if let Some(members) = &write.members {
            if members.index > 0 {
                self.protocol
                    .same_voters
                    .has(run.node, members.index, &members.voters)?;
            }
            self.with_member(run, |member| member.state.voters = members.voters.len());
        }
        self.persist(run, number, write)
    }
}
