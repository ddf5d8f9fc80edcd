//! How payments use the [freshness gate](state::replica::gate).

use std::fmt;
use std::time::Duration;

use tokio::time::sleep;

use super::{PaymentError, Payments};
use state::replica::gate::{Closed, Current, Gate};

/// How often the gate is checked for the shortest window. Polling also keeps the gate's probes scheduled.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The reason why the replica of the ordering channel cannot be trusted. [`Closed`] has the details.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaFault {
    /// The replica's state differs from that of most agents.
    Difference,
    /// This agent cannot apply the next block.
    Stuck,
    /// A payment channel may have been closed in blocks that the agent has not read, or cannot respond to.
    Outdated,
    /// Beats arrive faster than the interval in the setup.
    FastClock,
}

impl fmt::Display for ReplicaFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Difference => "the agent's state differs from that of most other agents",
            Self::Stuck => "the agent cannot read the next block of the ordering channel",
            Self::Outdated => "the agent has not received a recent block from the ordering channel",
            Self::FastClock => "the ordering channel's clock runs faster than the local clock",
        })
    }
}

impl Payments {
    /// Returns the reason why payments are currently rejected in any payment channel, if there is one.
    pub fn distrust(&self) -> Option<ReplicaFault> {
        Some(match self.check_all_windows().err()? {
            Closed::Difference => ReplicaFault::Difference,
            Closed::NoSetup if self.awaits_setup() => return None,
            Closed::Stuck => ReplicaFault::Stuck,
            Closed::FastClock => ReplicaFault::FastClock,
            _ => ReplicaFault::Outdated,
        })
    }

    /// Returns the reason why the gate blocks any of this member's actions. A channel without a setup has no actions to
    /// block.
    pub fn gate_closed(&self) -> Option<Closed> {
        let closed = self.gate().check().and(self.check_all_windows()).err();
        closed.filter(|_| !self.awaits_setup())
    }

    /// Returns whether the channel has no setup yet. A stored payment channel proves that a setup exists and that the
    /// orderers are withholding it.
    pub(super) fn awaits_setup(&self) -> bool {
        self.gate().check().err() == Some(Closed::NoSetup) && self.0.handles.lock().is_empty()
    }

    pub(crate) fn gate(&self) -> &Gate {
        self.0.submitter.gate()
    }

    /// Checks the gate, waiting briefly if it has only just closed.
    pub(crate) async fn current(&self) -> Result<Current, PaymentError> {
        self.gate()
            .check_soon()
            .await
            .map_err(|_| PaymentError::NotCurrent)
    }

    fn check_all_windows(&self) -> Result<Current, Closed> {
        let shortest = {
            let handles = self.0.handles.lock();
            let windows = handles.values().map(|handle| handle.window);
            windows.chain(self.0.swaps.shortest_window()).min()
        };
        match shortest {
            Some(window) => self.gate().check_within(window),
            None => self.gate().check(),
        }
    }

    /// Logs when payments stop and resume.
    pub(super) async fn log_gate(self) {
        let mut was_open = true;
        loop {
            let verdict = self.check_all_windows();
            match (std::mem::replace(&mut was_open, verdict.is_ok()), verdict) {
                (true, Err(reason)) => tracing::warn!("not accepting payments: {reason}"),
                (false, Ok(_)) => tracing::info!("accepting payments again"),
                _ => {}
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
