//! A node that the config no longer lists submits its saved envelopes to the consenters.
//!
//! The production code searches the blocks and selects the copies. Unlike a real node, a simulated one has no delay,
//! which only Fabric's leaders need, and waits only for the consenters' config instead of all their blocks.

use std::mem::take;

use bytes::Bytes;
use consensus::SubmissionKind;
use consensus::saving::{Copies, next_copies};
use consensus::ticket::{Outcome, TicketId};
use consensus::wal::{LogWrite, SavedEnvelopes};
use protos::Height;

use super::{Micros, Protocol, Run, SimResult, World};
use crate::Bug;

/// The range of the time between two searches, in milliseconds.
const ROUND_MILLIS: (u64, u64) = (200, 2_000);

/// The state of a process's hand-over.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HandOver {
    /// The log may have saved envelopes, and is read again at this time.
    Due(Micros),
    /// The log has had no envelopes to hand over since the last core ended.
    Done,
}

/// A saved envelope that a former member has submitted.
pub struct HandedOver {
    owner: Run,
    id: u64,
    entry: Bytes,
}

impl<P: Protocol> World<P> {
    /// Runs at each tick.
    pub(super) fn hand_over(&mut self, run: Run) -> SimResult {
        if self.hand_over_time(run.node).is_none_or(|time| self.now < time) {
            return Ok(());
        }
        let Ok(saved) = self.search_saved(run) else {
            return self.disk_failed(run);
        };
        let copies = next_copies(&saved, self.is_in_maintenance(run.node));
        let next = if saved.envelopes.is_empty() {
            HandOver::Done
        } else {
            HandOver::Due(self.now + self.rng.millis(ROUND_MILLIS.0, ROUND_MILLIS.1))
        };
        self.process(run).ok_or("the node is down")?.hand_over = next;
        if let Some(copies) = copies {
            self.send_copies(run, &copies);
        }
        Ok(())
    }

    /// Whether a consenter has accepted a former member's copy of `entry`, and has not reported its outcome.
    pub fn is_being_handed_over(&self, entry: &Bytes) -> bool {
        self.handed_over.values().any(|(copy, _)| copy.entry == entry)
    }

    pub(super) fn node_that_hands_over(&self) -> Option<usize> {
        (0..P::NODES).find(|node| self.hand_over_time(*node).is_some())
    }

    fn hand_over_time(&self, node: usize) -> Option<Micros> {
        let process = self.nodes[node].process.as_ref()?;
        let HandOver::Due(time) = process.hand_over else {
            return None;
        };
        let is_exempt = self.nodes[node].is_byzantine || self.has_bug(Bug::NoHandOver);
        (process.member.is_none() && !is_exempt && P::is_unlisted(self, node)).then_some(time)
    }

    /// Stores and returns the saved envelopes that are in none of the node's blocks. Config updates are left out,
    /// because the simulated operators repeat them.
    fn search_saved(&mut self, run: Run) -> std::io::Result<SavedEnvelopes> {
        let (mut log, stored) = P::open_log(self, run.node)?;
        // The original of a copied Raft log may forward the envelopes too.
        if !P::BYZANTINE && stored.identity.is_some_and(|own| own.is_copied()) {
            return Ok(SavedEnvelopes::default());
        }
        let mut saved = P::restore(self, run.node, &stored.saved)?;
        if saved.searched < stored.saved.searched {
            return Ok(stored.saved);
        }
        let merged = self
            .process(run)
            .map_or_default(|process| take(&mut process.merged));
        saved
            .envelopes
            .retain(|one| one.kind == SubmissionKind::Normal && !merged.contains(&one.id));
        if saved != stored.saved && !stored.saved.envelopes.is_empty() {
            log.append(&LogWrite::replacing_saved(saved.clone()))?;
            log.sync()?;
        }
        Ok(saved)
    }

    /// Sends nothing while a reachable consenter has a newer config, which may list this node again.
    fn send_copies(&mut self, run: Run, copies: &Copies) {
        let mut members = self.honest_members();
        members.retain(|node| self.reaches(run.node, *node));
        let sequence = |node: usize| Some(P::rules(self.state_of(node)?).bundle().sequence());
        if members.iter().any(|node| sequence(*node) > sequence(run.node)) {
            return;
        }
        let Some(node) = self.rng.try_pick(&members) else {
            return;
        };
        let (envelopes, stated) = (copies.envelopes.clone(), copies.absent_below);
        self.log(run.node, || {
            format!(
                "hands over {} envelopes to n{node}, height {stated}",
                envelopes.len()
            )
        });
        let delay = self.rng.millis(1, 20);
        self.schedule_on(node, delay, move |world| {
            envelopes.into_iter().try_for_each(|(id, entry)| {
                let owner = run;
                world.receive_handed_over(node, HandedOver { owner, id, entry }, stated)
            })
        });
    }

    fn receive_handed_over(&mut self, node: usize, copy: HandedOver, stated: Height) -> SimResult {
        let Some((run, ticket, event)) = self.admit_idempotent(node, &copy.entry, stated)? else {
            return Ok(());
        };
        self.handed_over.insert((run, ticket), (copy, stated));
        self.step(run, event)
    }

    /// Returns false unless the ticket belongs to a copy from a former member. No search finds the block of a copy that a
    /// client had already got ordered once, so only the response ends its hand-over.
    pub(super) fn resolve_handed_over(&mut self, run: Run, ticket: TicketId, outcome: &Outcome) -> bool {
        let Some((copy, stated)) = self.handed_over.remove(&(run, ticket)) else {
            return false;
        };
        let older = outcome.as_ref().ok().filter(|number| number.0 < stated.0);
        let block = older.and_then(|number| self.invariants.no_fork.get(*number));
        let data = block.and_then(|block| block.data.as_ref());
        if data.is_some_and(|data| data.data.contains(&copy.entry)) {
            self.invariants
                .acknowledged
                .may_be_lost(copy.owner.node, &copy.entry);
            if let Some(process) = self.process(copy.owner) {
                process.merged.insert(copy.id);
            }
        }
        true
    }
}
