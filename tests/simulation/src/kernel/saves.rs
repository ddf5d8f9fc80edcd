//! Runs the production [`Saver`](consensus::saving::Saver) on the simulated log.

use consensus::saving::Unordered;
use consensus::ticket::TicketId;
use consensus::wal::{LogWrite, Save, SavedEnvelope};
use protos::{BlockNumber, Envelope};

use super::{Protocol, Run, SimResult, World};
use crate::Bug;

impl<P: Protocol> World<P> {
    /// Starts a save if one is due. The ledger's writes do not delay it here.
    pub(super) fn poll_saver(&mut self, run: Run) -> SimResult {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        let is_idle = member.queued.is_empty() && member.unsynced.is_empty();
        let may_save = member.saver.is_ready(is_idle);
        P::end_batch(self, run, may_save)?;
        let save = self
            .member(run)
            .and_then(|member| member.saver.poll(is_idle, &member.core));
        self.execute_save(run, save)?;
        self.append_to_log(run)
    }

    /// Queues the last save of a core that has stopped.
    pub(super) fn save_at_end(&mut self, run: Run) -> SimResult {
        let save = self
            .member(run)
            .and_then(|member| member.saver.save(&member.core));
        self.execute_save(run, save)
    }

    /// Ends the save that has just been synced.
    pub(super) fn save_synced(&mut self, run: Run) -> SimResult {
        self.with_member(run, |member| member.saver.written());
        self.acknowledge_if_due(run)
    }

    fn acknowledge_if_due(&mut self, run: Run) -> SimResult {
        let ignores_holders = self.has_bug(Bug::NoHolder);
        let through = self.member(run).and_then(|member| {
            if ignores_holders {
                member.saver.acknowledge(&WithoutHolder)
            } else {
                member.saver.acknowledge(&member.core)
            }
        });
        through.map_or(Ok(()), |through| self.acknowledge(run, through))
    }

    pub(super) fn acknowledge(&mut self, run: Run, through: TicketId) -> SimResult {
        self.log(run.node, || {
            format!("has saved the submissions up to ticket {}", through.0)
        });
        if P::promises_holder(self, run) {
            self.invariants.acknowledged.held(run, through);
        }
        self.invariants.acknowledged.saved(run, through);
        P::on_saved(self, run)
    }

    /// Returns a member that still has envelopes to order.
    pub(super) fn member_with_saved_envelopes(&self) -> Option<usize> {
        let has_saved = |node: &usize| {
            self.member_of(*node)
                .is_some_and(|one| one.core.unordered().next().is_some())
        };
        self.honest().into_iter().find(has_saved)
    }

    fn execute_save(&mut self, run: Run, save: Option<Box<Save>>) -> SimResult {
        if let Some(save) = save {
            self.log(run.node, || {
                format!("saves {:?} after block {}", save.pending, save.searched)
            });
            let write = LogWrite {
                save: self.with_planted_bug(save),
                ..LogWrite::default()
            };
            self.with_member(run, |member| member.queued.push((None, write)));
        }
        self.acknowledge_if_due(run)
    }

    fn with_planted_bug(&self, mut save: Box<Save>) -> Option<Box<Save>> {
        if self.has_bug(Bug::SavedForwardedAgain) {
            save.added.iter_mut().for_each(|one| one.incarnation ^= 1);
        }
        (!self.has_bug(Bug::PendingNotSaved)).then_some(save)
    }
}

/// A core whose submissions need nothing but their save.
struct WithoutHolder;

impl Unordered for WithoutHolder {
    fn searched(&self) -> Option<BlockNumber> {
        None
    }

    fn unordered(&self) -> impl Iterator<Item = SavedEnvelope<&Envelope>> {
        std::iter::empty()
    }
}
