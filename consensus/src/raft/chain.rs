//! The Raft side of a chain: submissions wait for a leader, and messages go into the inbox.

use std::sync::Arc;
use std::time::Duration;

use protos::ConsenterId;
use tokio::sync::watch;
use tokio::time::timeout;

use super::core::{Intake, OpenError, RaftCore, Start};
use super::driver::Driver;
use super::inbox::Inbox;
use super::timing::Timing;
use crate::chain::{EnqueueError, ReceiveError, Submission};
use crate::consenter::HandleChainError;
use crate::driver::cluster::{self, DriverIo};
use crate::driver::shell::{ChainShell, Protocol, open_core};
use crate::lifecycle::Lifecycle;
use crate::saving::Saver;
use crate::support::ConsenterSupport;
use crate::ticket::Tickets;
use crate::transport::ClusterMessage;
use crate::wal::SharedWal;

pub(super) struct RaftProtocol {
    pub(super) intake: watch::Sender<Intake>,
    pub(super) inbox: Inbox,
    pub(super) leader_wait: watch::Sender<Duration>,
}

/// Creates a chain that is not started.
pub(super) fn open(
    support: Arc<dyn ConsenterSupport>,
    start: Start,
    wal: &SharedWal,
    timing: Timing,
) -> Result<ChainShell<RaftProtocol>, HandleChainError> {
    if let Some(checkpoint) = &start.log.checkpoint {
        support.meter().checkpoint(checkpoint.block_number);
    }
    let saver = Saver::new(&start.log.saved);
    let (core, first) = open_core("raft", || RaftCore::open(start))?.map_err(|error| match error {
        OpenError::LostLog { reason } => HandleChainError::LostLog { reason },
        OpenError::Unusable { reason } => HandleChainError::Unusable {
            reason: reason.to_string(),
        },
    })?;
    let protocol = RaftProtocol {
        intake: watch::Sender::new(core.intake()),
        inbox: Inbox::default(),
        leader_wait: watch::Sender::new(timing.leader_wait()),
    };
    Ok(ChainShell::new(protocol, |link| {
        link.shared.publish(core.status(), core.members(), core.load());
        let shared = Arc::clone(&link.shared);
        let io = DriverIo::new(support, wal, saver, link);
        let driver = Driver::new(core, first, timing, io, shared);
        move || tokio::spawn(cluster::run(driver))
    }))
}

impl RaftProtocol {
    /// Waits for a leader, up to the time limit.
    async fn wait_for_leader(&self, intake: &mut watch::Receiver<Intake>) -> Result<(), EnqueueError> {
        let mut reason = String::new();
        let known = intake.wait_for(|intake| match intake {
            Intake::NoLeader {
                reason: why,
                known_lost,
            } => {
                reason.clone_from(why);
                *known_lost
            }
            _ => true,
        });
        let leader_wait = *self.leader_wait.borrow();
        match timeout(leader_wait, known).await {
            Ok(Ok(intake)) if !matches!(*intake, Intake::NoLeader { .. }) => return Ok(()),
            _ => {}
        }
        Err(EnqueueError::NoLeader { reason })
    }

    /// Returns once the channel has been leaderless for the submission timeout.
    async fn leader_lost(&self, intake: &mut watch::Receiver<Intake>) -> EnqueueError {
        loop {
            let lost = intake.wait_for(|intake| matches!(intake, Intake::NoLeader { .. }));
            if lost.await.is_err() {
                return EnqueueError::Halted;
            }
            if let Err(error) = self.wait_for_leader(intake).await {
                return error;
            }
        }
    }
}

impl Protocol for RaftProtocol {
    type Item = Submission;

    async fn admit(
        &self,
        offer: impl Future<Output = Result<Tickets, EnqueueError>> + Send,
    ) -> Result<Tickets, EnqueueError> {
        let mut intake = self.intake.subscribe();
        self.wait_for_leader(&mut intake).await?;
        tokio::select! {
            biased;
            offered = offer => offered,
            error = self.leader_lost(&mut intake) => Err(error),
        }
    }

    fn receive(
        &self,
        lifecycle: &Lifecycle,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> Result<(), ReceiveError> {
        lifecycle.check_running()?;
        self.inbox.put(from, message)
    }

    async fn receive_when_room(
        &self,
        lifecycle: &Lifecycle,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> Result<(), ReceiveError> {
        lifecycle.check_running()?;
        let mut intake = self.intake.subscribe();
        tokio::select! {
            biased;
            taken = self.inbox.put_or_wait(from, message) => taken?,
            _ = intake.wait_for(|intake| matches!(intake, Intake::NoLeader { .. })) => return Err(ReceiveError::Full),
        }
        match &*self.intake.borrow() {
            Intake::NoLeader { reason, .. } => Err(ReceiveError::NoLeader {
                reason: reason.clone(),
            }),
            Intake::Open | Intake::Paused => Ok(()),
        }
    }

    fn close(&self) {
        self.inbox.close();
        // Wake callers that wait for a leader.
        self.intake.send_replace(Intake::Paused);
    }
}
