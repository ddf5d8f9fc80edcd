//! Steps the BFT core and executes its actions.

use bytes::Bytes;
use consensus::bft::core::{Action, Event, Notice};
use consensus::bft::opening::claim_log;
use consensus::bft::proposal::{self, BadProposal, ProposalSummary};
use consensus::bft::records::Record;
use consensus::bft::request::{Request, RequestId};
use consensus::wal::LogWrite;
use consensus::{ClusterMessage, MessageKind};
use orderer::cluster::ingress::receive_limit;
use protos::wire::smartbftprotos::Proposal;
use protos::{ConsenterId, Envelope};

use super::Bft;
use super::config::owner;
use crate::Bug;
use crate::kernel::{Input, Process, Run, SimResult, World, violation};

/// The first byte of a serialized `NewView` message.
const NEW_VIEW_KEY: u8 = 0x32;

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

impl World<Bft> {
    pub(super) fn step_core(&mut self, run: Run, event: Event) -> Vec<Action> {
        let is_tick = matches!(event, Event::Tick);
        if let Event::Submitted { ticket, request } = &event {
            self.note_submitted(run, *ticket, request);
        }
        if let Event::Submitted { request, .. } | Event::Forwarded { request, .. } = &event {
            self.protocol
                .invariants
                .received_at
                .entry(request.id)
                .or_insert(self.now);
        }
        let mut actions = Vec::new();
        if let Some(Process {
            member: Some(member),
            state,
            ..
        }) = self.process(run)
        {
            if let Event::Submitted { ticket, request } = &event {
                member.state.requests.insert(*ticket, request.id);
            }
            member.core.step(event, state, &mut actions);
            let view = member.core.view();
            self.trace.record((view.view, view.sequence));
        }
        if is_tick {
            self.allow_removals(run, &actions);
        }
        actions
    }

    pub(super) fn execute(&mut self, run: Run, action: Action) -> SimResult {
        match action {
            Action::Persist { number, write } => self.claim_and_persist(run, number, write)?,
            Action::Send { to, kind, message } => self.send(run, to, kind, &message)?,
            Action::SetPeers(peers) => self.with_member(run, |member| member.peers = peers),
            Action::Build(job) => self.build(run, job),
            Action::Validate {
                token,
                proposal,
                expected,
            } => {
                self.with_member(run, |member| {
                    member.state.validating.insert(token, (proposal, expected));
                });
                let delay = self.rng.duration(self.protocol.options.validation);
                self.schedule_for(run, delay, move |world, run| world.validate(run, token));
            }
            Action::WriteBlock { number, block, .. } => self.write_block(run, number, block)?,
            Action::CatchUp => {
                let delay = self.rng.millis(1, 300);
                self.schedule_for(run, delay, Self::catch_up);
            }
            Action::ArmBatchTimer { token, after } => self.arm_batch_timer(run, token, after),
            Action::Place(ticket, placement) => self.place(run, ticket, placement),
            Action::Resolve { tickets, outcome } => {
                for ticket in &tickets {
                    let request = self
                        .member(run)
                        .and_then(|member| member.state.requests.remove(ticket));
                    self.nodes[run.node]
                        .state
                        .acknowledged
                        .extend(request.filter(|_| outcome.is_ok()));
                }
                self.resolve(run, tickets, &outcome)?;
            }
            Action::Notice(Notice::ViewChanged { view }) if !self.nodes[run.node].is_byzantine => {
                self.check_view_start(run.node, view)?;
            }
            Action::Notice(Notice::Silent { .. }) => self.note_target(run),
            // A simulated catch-up never waits for an unresponsive node, so there is nothing to cancel.
            Action::EndCatchUp | Action::Notice(_) => {}
            Action::Errored(error) => return Err(format!("node {} is broken: {error}", run.node)),
            Action::Broken { reason } => return Err(format!("node {} is broken: {reason}", run.node)),
            Action::End(ended) => self.end_chain(run, &ended)?,
        }
        Ok(())
    }

    fn claim_and_persist(&mut self, run: Run, number: u64, mut write: LogWrite) -> SimResult {
        if let Some(bug) = self.bug {
            write.entries.retain(|entry| {
                !matches!(
                    (bug, Record::decode(&entry.data)),
                    (Bug::ProposalsNotPersisted, Ok(Record::Proposed { .. }))
                        | (Bug::CommitsNotPersisted, Ok(Record::Commit(_)))
                        | (Bug::ViewChangesNotPersisted, Ok(Record::ViewChange { .. }))
                )
            });
        }
        self.check_log_write(run.node, &write)?;
        self.with_member(run, |member| claim_log(&mut member.state.new_log, &mut write));
        self.persist(run, number, write)
    }

    /// Validates a proposal against the current config.
    fn validate(&mut self, run: Run, token: u64) -> SimResult {
        let Some((proposal, expected)) = self
            .member(run)
            .and_then(|member| member.state.validating.remove(&token))
        else {
            return Ok(());
        };
        let checked = if self.has_bug(Bug::UncheckedProposals) {
            unchecked(&proposal)
        } else {
            proposal::check(&proposal, &expected).map(|checked| (checked.requests, checked.entries))
        };
        let result = checked.map_err(violation).and_then(|(requests, entries)| {
            if !self.has_bug(Bug::UncheckedEntries) {
                self.state(run).check_entries(&entries)?;
            }
            Ok(ProposalSummary::new(&proposal, requests))
        });
        self.step(run, Event::Validated { token, result })
    }

    fn send(&mut self, run: Run, to: ConsenterId, kind: MessageKind, message: &ClusterMessage) -> SimResult {
        let peer = self
            .member_of(run.node)
            .and_then(|member| member.peers.iter().find(|peer| peer.id == to));
        let Some(receiver) = peer.and_then(owner) else {
            return Ok(());
        };
        let is_vote = match message {
            ClusterMessage::Consensus { payload, .. } if self.nodes[run.node].is_byzantine => {
                return self.send_tampered(run.node, receiver, kind, payload);
            }
            ClusterMessage::Consensus { payload, .. } => self.check_sent(run, payload)?,
            ClusterMessage::Submit { .. } => false,
        };
        if !self.is_filtered(run.node, receiver, message) {
            self.transmit(run.node, receiver, kind, message);
        }
        if is_vote && self.fails_after_vote() {
            if self.rng.chance(300) {
                self.lose_data(run.node)?;
            } else {
                self.crash(run.node);
            }
        }
        Ok(())
    }

    pub(super) fn receive(&mut self, run: Run, sender: usize, message: ClusterMessage) -> SimResult {
        if self.is_cut_off(sender, run.node) {
            return Ok(());
        }
        let Some(from) = self.authenticate(run.node, sender) else {
            return Ok(());
        };
        match message {
            ClusterMessage::Consensus { payload, .. } => {
                let needed = self
                    .member(run)
                    .map_or(0, |member| member.core.message_bytes_max());
                if payload.len() > receive_limit(self.protocol.options.receive_bytes_max, needed) {
                    self.log(run.node, || {
                        format!("refuses {} bytes from {from}", payload.len())
                    });
                    return Ok(());
                }
                if payload.first() == Some(&NEW_VIEW_KEY) {
                    self.with_member(run, |member| member.state.new_views.push(payload.clone()));
                }
                self.note_received(run.node, sender, &payload);
                self.step(run, Event::Received { from, payload })
            }
            // The driver validates a forwarded envelope before the core sees it.
            ClusterMessage::Submit { mut envelope, .. } => {
                if self.has_bug(Bug::HeightsNotForwarded) {
                    envelope = Envelope::from_received(envelope.into_entry()).map_err(violation)?;
                }
                let checked = self.state(run).check_forwarded(envelope);
                match checked.and_then(|submission| Request::new(submission).map_err(violation)) {
                    Ok(request) => self.step(run, Event::Forwarded { from, request })?,
                    Err(reason) => {
                        self.log(run.node, || format!("refuses an envelope from {from}: {reason}"));
                    }
                }
                Ok(())
            }
        }
    }

    /// Returns the id under which `receiver` accepts messages from `sender`.
    pub(super) fn authenticate(&mut self, receiver: usize, sender: usize) -> Option<ConsenterId> {
        let peers = &self.nodes[receiver].process.as_ref()?.member.as_ref()?.peers;
        let peer = peers.iter().find(|peer| owner(peer) == Some(sender))?;
        if self.has_bug(Bug::UncheckedSenders) && self.nodes[sender].is_byzantine {
            return Some(peers[self.rng.index(peers.len())].id);
        }
        Some(peer.id)
    }
}

/// Extracts the requests and entries of a proposal without validating it.
fn unchecked(proposal: &Proposal) -> Result<(Vec<RequestId>, Vec<Bytes>), BadProposal> {
    let entries = proposal::into_block(proposal, &[])?.data.unwrap_or_default().data;
    Ok((
        entries.iter().filter_map(RequestId::from_entry).collect(),
        entries,
    ))
}
