//! Fetches blocks from other orderers: up to a snapshot, or up to the newest known block while there is no leader.
//! First records that the ledger may get ahead of the log.

use protos::BlockNumber;

use super::Action;
use super::context::StepContext;
use super::persist::LogWrites;
use crate::wal::Checkpoint;

/// State of fetching blocks from other orderers.
#[derive(Debug, Default, PartialEq)]
enum PullState {
    #[default]
    Idle,
    /// Waiting for the log write which records that the ledger may get ahead of the log.
    Recording {
        number: u64,
        through: BlockNumber,
    },
    Running {
        through: BlockNumber,
    },
}

#[derive(Debug, Default)]
pub(super) struct CatchUp {
    state: PullState,
    /// The snapshot for which blocks are being fetched, if any.
    snapshot: Option<Checkpoint>,
}

impl CatchUp {
    pub(super) fn is_active(&self) -> bool {
        self.state != PullState::Idle
    }

    pub(super) fn snapshot(&self) -> Option<&Checkpoint> {
        self.snapshot.as_ref()
    }

    pub(super) fn set_snapshot(&mut self, snapshot: Checkpoint) {
        self.snapshot = Some(snapshot);
    }

    pub(super) fn take_snapshot(&mut self) -> Option<Checkpoint> {
        self.snapshot.take()
    }

    pub(super) fn start(&mut self, through: BlockNumber, ctx: &mut StepContext<'_>) {
        self.state = PullState::Running { through };
        ctx.push(Action::CatchUp { through });
    }

    /// Schedules fetching for when the log write `number` is durable.
    pub(super) fn start_after(&mut self, number: u64, through: BlockNumber) {
        self.state = PullState::Recording { number, through };
    }

    pub(super) fn start_if_recorded(&mut self, log: &LogWrites, ctx: &mut StepContext<'_>) {
        if let PullState::Recording { number, through } = self.state
            && log.is_durable(number)
        {
            self.start(through, ctx);
        }
    }

    /// Ends the running fetch, if any, and returns the last block that it had requested.
    pub(super) fn finish(&mut self) -> Option<BlockNumber> {
        let PullState::Running { through } = self.state else {
            return None;
        };
        self.state = PullState::Idle;
        Some(through)
    }
}
