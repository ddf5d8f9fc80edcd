//! Runs the production [`Saver`](consensus::saving::Saver) on the simulated log.

use consensus::saving::{SaveAction, Unordered as _};
use consensus::ticket::TicketId;
use consensus::wal::{LogWrite, Save};

use super::{Protocol, Run, SimResult, World};
use crate::Bug;

impl<P: Protocol> World<P> {
    /// Starts a save if one is due. The ledger's writes do not delay it here.
    pub(super) fn poll_saver(&mut self, run: Run) -> SimResult {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        let is_idle = member.queued.is_empty() && member.unsynced.is_empty();
        let action = member.saver.poll(is_idle, &member.core);
        self.execute_save(run, action)?;
        self.append_to_log(run)
    }

    /// Queues the last save of a core that has stopped.
    pub(super) fn save_at_end(&mut self, run: Run) -> SimResult {
        let action = self
            .member(run)
            .and_then(|member| member.saver.save(&member.core));
        self.execute_save(run, action)
    }

    /// Acknowledges the submissions of the save that has just been synced.
    pub(super) fn save_synced(&mut self, run: Run) -> SimResult {
        let through = self.member(run).and_then(|member| member.saver.written());
        through.map_or(Ok(()), |through| self.acknowledge(run, through))
    }

    pub(super) fn acknowledge(&mut self, run: Run, through: TicketId) -> SimResult {
        self.log(run.node, || {
            format!("has saved the submissions up to ticket {}", through.0)
        });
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

    fn execute_save(&mut self, run: Run, action: Option<SaveAction>) -> SimResult {
        match action {
            Some(SaveAction::Write(save)) => {
                self.log(run.node, || {
                    format!("saves {:?} after block {}", save.pending, save.searched)
                });
                let save = self.with_planted_bug(save);
                let write = LogWrite {
                    save,
                    ..LogWrite::default()
                };
                self.with_member(run, |member| member.queued.push((None, write)));
                Ok(())
            }
            Some(SaveAction::Acknowledge(through)) => self.acknowledge(run, through),
            None => Ok(()),
        }
    }

    fn with_planted_bug(&self, mut save: Box<Save>) -> Option<Box<Save>> {
        if self.has_bug(Bug::SavedForwardedAgain) {
            save.added.iter_mut().for_each(|one| one.incarnation ^= 1);
        }
        (!self.has_bug(Bug::PendingNotSaved)).then_some(save)
    }
}
