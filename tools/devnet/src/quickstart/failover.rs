//! Kills the leader in the middle of the load (SIGKILL), waits for another one, and restarts the killed node.

use std::sync::atomic::Ordering;
use std::time::Duration;

use load::Progress;
use tokio::time::{Instant, sleep};

use super::report;
use super::status::{ClusterStatus, Leader, StatusPoller, Term};
use super::terminal::Terminal;
use crate::node::NodeError;
use crate::supervisor::{Control, Stopped};

/// Interval for checking the progress of the load test, which may finish within a second.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Timeout for an election, which normally takes one to two seconds but can take much longer on a busy machine.
const ELECTION_TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Debug, thiserror::Error)]
pub(super) enum FailoverError {
    #[error("the load test finished before the leader could be killed")]
    TooShort,
    #[error("the channel had no leader during the load test")]
    NoLeader,
    #[error("no new leader was elected within {} s after {name} was killed", ELECTION_TIMEOUT.as_secs())]
    NoSuccessor { name: String },
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// Kills the leader during a load.
pub(super) struct Failover<'a> {
    pub poller: &'a StatusPoller,
    pub control: Control,
    pub terminal: &'a Terminal,
}

/// The timeline of a leader failover.
#[derive(Clone, Debug)]
pub(super) struct FailoverReport {
    pub leader: Leader,
    pub name: String,
    pub killed_at: Instant,
    pub successor: String,
    pub term: Term,
    /// Time from the kill until the next leader was known.
    pub elected_after: Duration,
    /// Time from the kill until the killed node was ready again.
    pub restarted_after: Duration,
}

impl Failover<'_> {
    /// Waits for the middle of a load of `count` envelopes and kills the leader. `None` if the load ends first.
    pub(super) async fn run(
        &self,
        progress: &Progress,
        count: u32,
        is_over: impl Fn() -> bool,
    ) -> Result<Option<FailoverReport>, FailoverError> {
        // Wait for a third rather than half, because many more envelopes are already in flight by then.
        while progress.delivered.load(Ordering::Relaxed) < u64::from(count / 3) {
            if is_over() {
                return Ok(None);
            }
            sleep(POLL_INTERVAL).await;
        }
        let leader = self
            .poller
            .wait_for(ELECTION_TIMEOUT, ClusterStatus::leader)
            .await;
        let leader = leader.ok_or(FailoverError::NoLeader)?;
        let delivered = progress.delivered.load(Ordering::Relaxed);
        self.control.kill(leader.node).await?;
        self.recover(leader, delivered).await.map(Some)
    }

    async fn recover(&self, leader: Leader, delivered: u64) -> Result<FailoverReport, FailoverError> {
        let killed_at = Instant::now();
        let name = self.name(leader.node);
        self.terminal
            .print(&report::killed(&name, leader.term, delivered));
        let is_next = |next: &Leader| next.node != leader.node && next.term > leader.term;
        let next = self
            .poller
            .wait_for(ELECTION_TIMEOUT, |status| status.leader().filter(is_next))
            .await
            .ok_or_else(|| FailoverError::NoSuccessor { name: name.clone() })?;
        let (successor, elected_after) = (self.name(next.node), killed_at.elapsed());
        self.terminal
            .print(&report::elected(&successor, next.term, elected_after));
        let restarted = self.control.restart(leader.node).await??;
        restarted.ready.await?;
        self.terminal
            .print(&report::recovered(&name, restarted.process_id));
        Ok(FailoverReport {
            leader,
            name,
            killed_at,
            successor,
            term: next.term,
            elected_after,
            restarted_after: killed_at.elapsed(),
        })
    }

    fn name(&self, node: usize) -> String {
        let status = self.poller.status();
        let status = status.borrow();
        status.0.get(node).map_or_default(|node| node.name.clone())
    }
}
