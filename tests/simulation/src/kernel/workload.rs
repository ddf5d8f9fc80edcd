//! Clients that submit envelopes.

use std::ops::Range;

use bytes::Bytes;
use consensus::ticket::TicketId;
use consensus::{Submission, SubmissionKind};
use protos::Envelope;
use sdk::broadcast::Acknowledge;

use super::losses::Held;
use super::material::ENVELOPES;
use super::{Material, Micros, Process, Protocol, Run, SimResult, World, violation};
use crate::Bug;
use crate::invariants::acknowledged::identity;

/// Envelopes that the fault phase does not use, so that they are fresh afterwards.
pub const RESERVED_ENVELOPES: Range<usize> = 380..400;
/// Envelopes that the nodes have saved before a migration to BFT.
pub const MIGRATED_ENVELOPES: Range<usize> = RESERVED_ENVELOPES.end..RESERVED_ENVELOPES.end + 30;
/// Envelopes that are reserved for operations.
pub(super) const OPERATION_ENVELOPES: Range<usize> = MIGRATED_ENVELOPES.end..ENVELOPES;
/// Envelopes that are reserved for the quorum phase.
pub(super) const QUORUM_ENVELOPES: Range<usize> = RESERVED_ENVELOPES.start - 3..RESERVED_ENVELOPES.start;

impl<P: Protocol> World<P> {
    pub(super) fn schedule_workload(&mut self) {
        self.repeat(Micros::millis(300), self.options.burst_interval, Self::burst);
        if let Some(mean) = self.options.updates {
            self.repeat(Micros::secs(2), mean, P::update_config);
        }
    }

    /// Submits a few envelopes to one node or to all.
    fn burst(&mut self) -> SimResult {
        let node = self.rng.index(P::NODES);
        let is_broadcast = self.options.broadcasts.is_some_and(|rate| self.rng.chance(rate));
        for _ in 0..self.rng.between(1, self.options.burst_max) {
            // Only a Byzantine leader can order an envelope whose recipient is down.
            if !P::BYZANTINE && self.run_of(node).is_none() {
                break;
            }
            let index = self.next_envelope();
            if is_broadcast {
                self.broadcast_envelope(index)?;
            } else {
                self.submit_envelope(node, index)?;
            }
        }
        Ok(())
    }

    /// Returns the index of an unused envelope, or occasionally of a used one.
    pub fn next_envelope(&mut self) -> usize {
        let (first, used) = (self.retries.reserved, self.envelopes);
        if used == QUORUM_ENVELOPES.start || (used > first && self.rng.chance(self.options.repeats)) {
            return first + self.rng.index(used - first);
        }
        if P::BYZANTINE {
            self.invariants
                .acknowledged
                .sent(Material::get().envelopes[used].clone());
        }
        self.envelopes += 1;
        used
    }

    pub fn broadcast_envelope(&mut self, index: usize) -> SimResult {
        (0..P::NODES).try_for_each(|node| self.submit_envelope(node, index).map(drop))
    }

    /// Submits an envelope from the [`Material`] through a node's front end. Returns whether it was accepted.
    pub fn submit_envelope(&mut self, node: usize, index: usize) -> SimResult<bool> {
        self.submit_bytes(node, &Material::get().envelopes[index])
    }

    /// Like [`submit_envelope`](Self::submit_envelope), for any signed envelope.
    pub fn submit_bytes(&mut self, node: usize, bytes: &Bytes) -> SimResult<bool> {
        let config_seq = self.state_of(node).and_then(|state| P::admit(state, bytes));
        let (Some(run), Some(config_seq)) = (self.run_of(node), config_seq) else {
            return Ok(false);
        };
        let submission = Submission {
            envelope: Envelope::from_received(bytes.clone()).map_err(violation)?,
            kind: SubmissionKind::Normal,
            config_seq,
            needs_save: false,
        };
        self.submit(run, submission)
    }

    /// Passes a validated submission to the core. Returns whether the core accepted it and is still running.
    pub fn submit(&mut self, run: Run, mut submission: Submission) -> SimResult<bool> {
        let level = self.rng.pick(&[Acknowledge::Accepted, Acknowledge::Committed]);
        let needs_save = level == Acknowledge::Accepted || self.has_bug(Bug::LevelIgnored);
        submission.needs_save = needs_save;
        let Some(Process {
            member: Some(member),
            last_ticket,
            ..
        }) = self.process(run)
        else {
            return Ok(false);
        };
        let entry = submission.envelope.entry().clone();
        let (kind, identity) = (submission.kind, identity(&entry));
        let config_seq = submission.config_seq;
        let ticket = TicketId(*last_ticket + 1);
        let Some(event) = P::submit(member, ticket, submission)? else {
            return Ok(false);
        };
        *last_ticket = ticket.0;
        if needs_save {
            member.saver.submitted(ticket);
            let entry = entry.clone();
            member.held.push(Held { entry, kind });
        }
        self.invariants.acknowledged.sent(identity.clone());
        if !self.nodes[run.node].is_byzantine {
            self.invariants
                .acknowledged
                .accepted(run, ticket, kind, identity, needs_save);
            self.maintenance.validated.insert((run, ticket), config_seq);
            P::on_accepted(self, run, ticket, entry, level)?;
        }
        if self.has_bug(Bug::AcknowledgedFromMemory) {
            self.acknowledge(run, ticket)?;
        }
        self.step(run, event)?;
        Ok(self.member(run).is_some())
    }
}
