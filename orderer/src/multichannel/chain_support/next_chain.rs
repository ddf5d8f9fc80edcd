//! Stand-in for the next chain after the consensus type has changed.
//!
//! The old chain keeps running for two election timeouts, so that the other members receive the block that changed the
//! type. Submissions that arrive in the meantime wait for the new chain.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use consensus::{
    Chain, ChainFailure, ChainStatus, ClusterMessage, Ended, EnqueueError, Members, ReceiveError, Submission,
    Tickets,
};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use protos::ConsenterId;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::ChannelRole;
use crate::multichannel::health::{Health, HealthCell};

/// Maximum time that a submission waits. Two election timeouts are ten seconds by default.
const WAIT_MAX: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct NextChain {
    pub(super) consensus_type: String,
    pub(super) role: Arc<ArcSwap<ChannelRole>>,
    pub(super) health: Arc<HealthCell>,
    pub(super) old_chain: Arc<dyn Chain>,
}

impl NextChain {
    async fn wait_for_start(&self) -> Result<Arc<dyn Chain>, EnqueueError> {
        loop {
            match &*self.role.load_full() {
                ChannelRole::Chain {
                    chain,
                    consensus_type,
                    ..
                } if *consensus_type == self.consensus_type => return Ok(Arc::clone(chain)),
                ChannelRole::Chain { .. } if self.health.get() == Health::Running => {}
                _ => return Err(EnqueueError::Halted),
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Chain for NextChain {
    fn enqueue_all(&self, submissions: Vec<Submission>) -> BoxFuture<'_, Result<Tickets, EnqueueError>> {
        async move {
            let started = timeout(WAIT_MAX, self.wait_for_start()).await;
            let chain = started.unwrap_or(Err(EnqueueError::NotStarted))?;
            let is_idempotent = |one: &Submission| one.envelope.idempotent_height().is_some();
            if !chain.deduplicates() && submissions.iter().any(is_idempotent) {
                return Err(EnqueueError::Halted);
            }
            chain.enqueue_all(submissions).await
        }
        .boxed()
    }

    fn deduplicates(&self) -> bool {
        true
    }

    fn errored(&self) -> watch::Receiver<bool> {
        self.old_chain.errored()
    }

    fn receive(&self, from: ConsenterId, message: ClusterMessage) -> Result<(), ReceiveError> {
        self.old_chain.receive(from, message)
    }

    fn members(&self) -> Members {
        self.old_chain.members()
    }

    fn status(&self) -> ChainStatus {
        self.old_chain.status()
    }

    /// The supervisor of the channel starts the next chain.
    fn start(&self) {}

    fn halt(&self) -> BoxFuture<'_, ()> {
        self.old_chain.halt()
    }

    fn ended(&self) -> BoxFuture<'static, Result<Ended, ChainFailure>> {
        self.old_chain.ended()
    }
}

#[cfg(test)]
mod tests {
    use consensus::Phase;

    use super::*;

    /// A stub chain that rejects submissions and gives its name as the reason.
    struct RefusingChain(&'static str);

    impl Chain for RefusingChain {
        fn enqueue_all(&self, _: Vec<Submission>) -> BoxFuture<'_, Result<Tickets, EnqueueError>> {
            let reason = self.0.to_owned();
            async { Err(EnqueueError::NoLeader { reason }) }.boxed()
        }

        fn errored(&self) -> watch::Receiver<bool> {
            watch::channel(false).1
        }

        fn receive(&self, _: ConsenterId, _: ClusterMessage) -> Result<(), ReceiveError> {
            Err(ReceiveError::Full)
        }

        fn status(&self) -> ChainStatus {
            ChainStatus {
                phase: Phase::Running,
                dropped: 0,
                cluster: None,
            }
        }

        fn start(&self) {}

        fn halt(&self) -> BoxFuture<'_, ()> {
            async {}.boxed()
        }

        fn ended(&self) -> BoxFuture<'static, Result<Ended, ChainFailure>> {
            async { Ok(Ended::OtherType) }.boxed()
        }
    }

    fn role(consensus_type: &'static str) -> Arc<ChannelRole> {
        Arc::new(ChannelRole::Chain {
            chain: Arc::new(RefusingChain(consensus_type)),
            consensus_type: consensus_type.to_owned(),
            lost_before: 0,
        })
    }

    /// A channel that has just migrated from Raft to BFT.
    fn moved() -> NextChain {
        let health = HealthCell::starting("ch");
        health.set(&Health::Running);
        NextChain {
            consensus_type: "BFT".to_owned(),
            role: Arc::new(ArcSwap::new(role("etcdraft"))),
            health: Arc::new(health),
            old_chain: Arc::new(RefusingChain("etcdraft")),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn submissions_wait_for_the_chain_of_the_new_type() {
        let next = moved();
        let mut submitted = next.enqueue_all(Vec::new());
        assert!(timeout(Duration::from_secs(20), &mut submitted).await.is_err());
        next.role.store(role("BFT"));
        let response = submitted.await.err().unwrap();
        assert_eq!(response.to_string(), "no Raft leader: BFT");
    }

    #[tokio::test(start_paused = true)]
    async fn submissions_are_refused_where_no_chain_follows() {
        let next = moved();
        let late = next.enqueue_all(Vec::new()).await.err();
        assert_eq!(late, Some(EnqueueError::NotStarted));
        next.health.set(&Health::Quarantined("its log".to_owned()));
        let broken = next.enqueue_all(Vec::new()).await.err();
        assert_eq!(broken, Some(EnqueueError::Halted));
    }
}
