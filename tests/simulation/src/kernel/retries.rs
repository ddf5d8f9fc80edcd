//! Clients that submit idempotently. The SDK's `Attempt` decides every retry, and the node's code builds every response.
//! An envelope must be ordered at most once, at the reported position, and never after it was reported as not ordered.

use std::collections::BTreeMap;

use bytes::Bytes;
use consensus::ticket::{Outcome, Placement, TicketId};
use consensus::{Submission, SubmissionKind};
use protos::idempotent::{Disposition, IdempotentRequest, IdempotentResponse, Position, QUERY};
use protos::{BlockNumber, Height};
use sdk::broadcast::{Attempt, Conclusion};

use super::{LinkEvent, Material, Micros, Protocol, Run, SimResult, World, block_number, violation};

/// Submissions during the random faults, and again around the long outage.
const SUBMISSIONS: usize = 25;
const TICK: Micros = Micros::millis(500);
const PATIENCE: Micros = Micros::secs(240);

#[derive(Default)]
pub(super) struct Retries {
    /// The number of envelopes at the start of the [`Material`] that other clients do not use.
    pub(super) reserved: usize,
    /// Indexed like the envelopes.
    clients: Vec<Client>,
    copies: Vec<SentCopy>,
    tickets: BTreeMap<(Run, TicketId), usize>,
}

struct Client {
    attempt: Attempt,
    deadline: Micros,
    conclusion: Option<Conclusion>,
}

#[derive(Clone, Copy)]
struct SentCopy {
    client: usize,
    node: usize,
    stated: Height,
    placement: Option<Placement>,
    is_awaited: bool,
}

impl<P: Protocol> World<P> {
    pub(super) fn add_retrying_clients(&mut self) {
        (self.retries.reserved, self.envelopes) = (2 * SUBMISSIONS, 2 * SUBMISSIONS);
        self.schedule_submissions(self.options.fault_duration);
    }

    fn schedule_submissions(&mut self, period: Micros) {
        for _ in 0..SUBMISSIONS {
            let delay = Micros(self.rng.between(0, period.0));
            self.schedule(delay, |world| {
                let client = world.retries.clients.len();
                let consenters = if P::BYZANTINE { P::NODES } else { 1 };
                world.retries.clients.push(Client {
                    attempt: Attempt::new(P::NODES, consenters, world.rng.index(P::NODES), QUERY),
                    deadline: world.now + PATIENCE,
                    conclusion: None,
                });
                world
                    .invariants
                    .acknowledged
                    .sent(Material::get().envelopes[client].clone());
                world.tick_client(client);
                Ok(())
            });
        }
    }

    /// Pauses or isolates a member for minutes, while it has copies in flight.
    pub(super) fn run_long_outage(&mut self) -> SimResult {
        self.schedule_submissions(Micros::millis(600));
        self.run_until(self.now + Micros::millis(300))?;
        let members: Vec<_> = (0..P::NODES)
            .filter(|node| self.member_of(*node).is_some())
            .collect();
        let (node, end) = (
            self.rng.pick(&members),
            self.now + self.rng.millis(70_000, 180_000),
        );
        if self.rng.chance(500) {
            self.nodes[node].paused_until = Some(end);
        } else {
            let (_, links) = self.network.cut(|from, to| from == node || to == node);
            self.report_links(links, LinkEvent::Cut);
        }
        self.run_until(end)?;
        self.heal();
        self.run_until(self.now + Micros::secs(20))?;
        self.settle("after the long outage")
    }

    fn tick_client(&mut self, client: usize) {
        if self.advance_client(client, Attempt::tick) {
            self.schedule(TICK, move |world| {
                world.tick_client(client);
                Ok(())
            });
        }
    }

    /// Returns false if the submission has ended.
    fn advance_client(
        &mut self,
        index: usize,
        event: impl FnOnce(&mut Attempt) -> Option<Conclusion>,
    ) -> bool {
        let client = &mut self.retries.clients[index];
        if client.conclusion.is_some() || self.now > client.deadline {
            return false;
        }
        client.conclusion = event(&mut client.attempt);
        let is_open = client.conclusion.is_none();
        while is_open && let Some(node) = self.retries.clients[index].attempt.next_recipient() {
            self.send_copy(index, node, self.retries.clients[index].attempt.height_for(node));
        }
        is_open
    }

    /// Some copies arrive long after their client has given up on them, and some streams break immediately.
    fn send_copy(&mut self, client: usize, node: usize, stated: Height) {
        let copy = self.retries.copies.len();
        self.retries.copies.push(SentCopy {
            client,
            node,
            stated,
            placement: None,
            is_awaited: true,
        });
        let delay_max = self.rng.pick(&[20, 20, 20, 20, 20, 3_000, 100_000]);
        let delay = self.rng.millis(1, delay_max);
        self.schedule_on(node, delay, move |world| world.receive_copy(copy));
        let silence = Micros::millis(self.rng.pick(&[15, 1_000, 10_000]));
        self.respond_to_copy(
            copy,
            silence,
            IdempotentResponse::unavailable(Disposition::Unknown, String::new()),
        );
    }

    fn respond_to_copy(&mut self, copy: usize, delay: Micros, response: IdempotentResponse) {
        self.schedule(delay, move |world| {
            let SentCopy {
                client, node, stated, ..
            } = world.retries.copies[copy];
            if std::mem::take(&mut world.retries.copies[copy].is_awaited) {
                world.log(node, || {
                    format!("responds to client {client}, height {stated}: {response:?}")
                });
                world.advance_client(client, |attempt| attempt.receive(node, stated, response));
            }
            Ok(())
        });
    }

    fn receive_copy(&mut self, copy: usize) -> SimResult {
        if self.nodes[self.retries.copies[copy].node].is_byzantine {
            self.respond_to_copy(
                copy,
                Micros(0),
                IdempotentResponse::ordered(Position::new(BlockNumber(1), 0)),
            );
        } else if let Some((run, event)) = self.admit_copy(copy)? {
            self.step(run, event)?;
        } else {
            self.respond_to_copy(
                copy,
                Micros(0),
                IdempotentResponse::unavailable(Disposition::Retry, String::new()),
            );
        }
        Ok(())
    }

    fn admit_copy(&mut self, copy: usize) -> SimResult<Option<(Run, P::Event)>> {
        let SentCopy {
            client, node, stated, ..
        } = self.retries.copies[copy];
        let admitted = self.admit_idempotent(node, &Material::get().envelopes[client], stated)?;
        Ok(admitted.map(|(run, ticket, event)| {
            self.retries.tickets.insert((run, ticket), copy);
            (run, event)
        }))
    }

    /// Passes an idempotent submission through a node's front end. Returns the event for the core, if it accepts the copy.
    pub(super) fn admit_idempotent(
        &mut self,
        node: usize,
        bytes: &Bytes,
        stated: Height,
    ) -> SimResult<Option<(Run, TicketId, P::Event)>> {
        let Some(process) = &mut self.nodes[node].process else {
            return Ok(None);
        };
        let Some((member, config_seq)) = process.member.as_ref().zip(P::admit(&process.state, bytes)) else {
            return Ok(None);
        };
        let opened =
            IdempotentRequest::open(IdempotentRequest::wrap(bytes.clone(), stated)).map_err(violation)?;
        let submission = Submission {
            envelope: opened.envelope,
            kind: SubmissionKind::Normal,
            config_seq,
            needs_save: false,
        };
        process.last_ticket += 1;
        let ticket = TicketId(process.last_ticket);
        Ok(P::submit(member, ticket, submission)?.map(|event| (process.run, ticket, event)))
    }

    pub fn place(&mut self, run: Run, ticket: TicketId, placement: Placement) {
        if let Some(copy) = self.retries.tickets.get(&(run, ticket)) {
            self.retries.copies[*copy].placement = Some(placement);
        }
    }

    /// Returns false if the ticket belongs to a plain submission.
    pub(super) fn resolve_copy(&mut self, run: Run, ticket: TicketId, outcome: &Outcome) -> bool {
        let Some(copy) = self.retries.tickets.remove(&(run, ticket)) else {
            return false;
        };
        let response = Placement::response(self.retries.copies[copy].placement, outcome);
        self.respond_to_copy(copy, Micros(0), response);
        true
    }

    pub(super) fn receipts(&self) -> usize {
        let has_receipt = |client: &&Client| matches!(client.conclusion, Some(Conclusion::Ordered(_)));
        self.retries.clients.iter().filter(has_receipt).count()
    }

    pub(super) fn check_retries(&self) -> SimResult {
        let may_repeat = self.honest().len() < P::NODES;
        for (index, client) in self.retries.clients.iter().enumerate() {
            let found = self.positions_of(index);
            let is_true = match &client.conclusion {
                Some(Conclusion::Ordered(position)) => found.contains(position),
                Some(Conclusion::Rejected {
                    may_be_ordered: true, ..
                }) => true,
                Some(_) => found.is_empty(),
                None => client.attempt.may_be_ordered() || found.is_empty(),
            };
            let mut copies = self.retries.copies.iter().filter(|copy| copy.client == index);
            let has_wrong_response =
                copies.any(|copy| matches!(copy.placement, Some(Placement::At(at)) if !found.contains(&at)));
            if !is_true || has_wrong_response || (found.len() > 1 && !may_repeat) {
                return Err(format!(
                    "retries: client {index} concludes {:?}; its envelope is at {found:?}; wrong response: {has_wrong_response}",
                    client.conclusion
                ));
            }
        }
        Ok(())
    }

    fn positions_of(&self, envelope: usize) -> Vec<Position> {
        let mut found = Vec::new();
        for block in self.invariants.no_fork.chain() {
            let entries = (0..).zip(block.data.iter().flat_map(|data| &data.data));
            let equal = entries.filter(|(_, entry)| **entry == Material::get().envelopes[envelope]);
            found.extend(equal.map(|(index, _)| Position::new(block_number(block), index)));
        }
        found
    }
}
