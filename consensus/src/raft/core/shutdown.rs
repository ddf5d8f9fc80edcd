//! State of the core, and its last write.

use super::eviction::Eviction;
use super::halt::HaltProgress;
use super::{Action, RaftCore, StepContext};
use crate::chain::{Ended, Submission};
use crate::wal::LogWrite;

#[derive(Debug)]
pub(super) struct Shutdown {
    pub(super) state: RunState,
    pub(super) halt: HaltProgress,
    pub(super) eviction: Eviction,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RunState {
    Running,
    /// Orders pending envelopes and transfers leadership.
    Halting,
    /// The loss of the log is being recorded.
    Losing {
        number: u64,
        reason: String,
    },
    Ended(Ended),
    /// A block could not be written.
    Failed,
}

impl RunState {
    pub(super) fn is_active(&self) -> bool {
        matches!(self, Self::Running | Self::Halting)
    }
}

impl RaftCore {
    pub(super) fn end(&mut self, ended: Ended, ctx: &mut StepContext<'_>) {
        self.shutdown.state = RunState::Ended(ended.clone());
        ctx.push(Action::End(ended));
    }

    /// The last write, after [`Action::End`], for the next run or a follower. `rest` was accepted and never submitted
    /// to the core.
    pub fn last_write(&self, rest: Vec<Submission>) -> Option<LogWrite> {
        let RunState::Ended(ended) = &self.shutdown.state else {
            return None; // the state of the ledger is unknown
        };
        match ended {
            Ended::Halted | Ended::LostLog { .. } | Ended::OtherType => self.save_pending(rest),
            Ended::NotMember => {
                let (left, identity) = (self.save_pending(rest), self.voting.retired_identity());
                (left.is_some() || identity.is_some()).then(|| LogWrite {
                    identity,
                    ..left.unwrap_or_default()
                })
            }
        }
    }
}
