//! Tracks a chain's lifecycle, which callers can wait on, and handles panics in the chain's tasks.

use tokio::sync::watch;
use tokio::task::JoinError;

use crate::chain::{ChainFailure, Ended, EnqueueError, Phase, ReceiveError};

/// Client-facing reasons why a chain stopped.
pub(crate) const NO_CONSENTER: &str = "this node is no longer a consenter of the channel";
pub(crate) const OTHER_TYPE: &str = "the channel's consensus type has changed";

#[derive(Debug, PartialEq)]
pub(crate) enum DriverExit {
    Ended(Ended),
    Failed(ChainFailure),
}

impl DriverExit {
    /// Reason for tickets whose outcome is unknown.
    pub(crate) fn reason(&self) -> String {
        match self {
            Self::Failed(failure) => failure.to_string(),
            Self::Ended(Ended::Halted) => {
                "the chain stopped before the envelope was seen in a block".to_owned()
            }
            Self::Ended(Ended::NotMember) => NO_CONSENTER.to_owned(),
            Self::Ended(Ended::OtherType) => OTHER_TYPE.to_owned(),
            Self::Ended(Ended::LostLog { reason }) => reason.clone(),
        }
    }
}

/// A chain's phase, and whether it can guarantee new blocks.
#[derive(Debug)]
pub struct Lifecycle {
    phase: watch::Sender<Phase>,
    errored: watch::Sender<bool>,
}

impl Default for Lifecycle {
    fn default() -> Self {
        Self::new()
    }
}

impl Lifecycle {
    /// Creates a lifecycle in the `NotStarted` phase.
    pub fn new() -> Self {
        Self {
            phase: watch::Sender::new(Phase::NotStarted),
            errored: watch::Sender::new(true),
        }
    }

    pub fn phase(&self) -> Phase {
        self.phase.borrow().clone()
    }

    /// Advances to `next` if it is a later phase, and returns whether the phase changed. A terminal phase sets the
    /// errored flag.
    pub fn enter(&self, next: Phase) -> bool {
        self.phase.send_if_modified(|phase| {
            let ahead = phase.rank() < next.rank();
            if ahead {
                if next.is_over() {
                    self.errored.send_replace(true);
                }
                *phase = next;
            }
            ahead
        })
    }

    /// Sets the errored flag, meaning that new blocks cannot be guaranteed. Has no effect unless the chain is running
    /// or halting.
    pub fn set_errored(&self, errored: bool) {
        let phase = self.phase.borrow();
        if matches!(*phase, Phase::Running | Phase::Halting) {
            self.errored
                .send_if_modified(|now| std::mem::replace(now, errored) != errored);
        }
    }

    /// Returns an error unless the chain is processing messages from other members.
    pub(crate) fn check_running(&self) -> Result<(), ReceiveError> {
        match *self.phase.borrow() {
            Phase::Running | Phase::Halting => Ok(()),
            _ => Err(ReceiveError::Stopped),
        }
    }

    /// Backs [`Chain::errored`](crate::Chain::errored).
    pub fn errored(&self) -> watch::Receiver<bool> {
        self.errored.subscribe()
    }

    /// Waits for a phase that satisfies `reached`, and returns it.
    pub async fn wait_until(&self, reached: impl FnMut(&Phase) -> bool) -> Phase {
        let mut phase = self.phase.subscribe();
        let found = phase.wait_for(reached).await.map(|phase| phase.clone());
        // This fails only if the sender is dropped, and `self` owns the sender.
        found.unwrap_or(Phase::Halted)
    }

    /// Returns why the chain no longer accepts submissions. Waits for the phase change, since the task may stop
    /// accepting slightly earlier.
    pub async fn refusal(&self) -> EnqueueError {
        match self.wait_until(|phase| *phase != Phase::Running).await {
            Phase::Failed(failure) => EnqueueError::Failed(failure),
            _ => EnqueueError::Halted,
        }
    }
}

/// Returns the error to report for a task that ended without a result.
pub(crate) fn panicked(task: &'static str, error: JoinError) -> ChainFailure {
    let Ok(thrown) = error.try_into_panic() else {
        return panic(task, "cancelled: the runtime is shutting down");
    };
    panic(task, panic_text(&*thrown))
}

/// Extracts the message from a panic payload.
pub(crate) fn panic_text(thrown: &(dyn std::any::Any + Send)) -> &str {
    let text = thrown.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| thrown.downcast_ref::<&str>().copied());
    text.unwrap_or("no panic message")
}

pub(crate) fn panic(task: &'static str, message: &str) -> ChainFailure {
    let message = message.to_owned();
    ChainFailure::Panic { task, message }
}
