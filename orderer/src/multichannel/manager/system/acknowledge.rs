//! Delays the outcome of a creation request until the channel exists on this node.

use std::sync::Arc;

use configtx::system::wrapped_config;
use consensus::{
    Chain, ChainFailure, ChainStatus, ClusterMessage, Ended, EnqueueError, Outcome, ReceiveError, Submission,
    TicketError, Tickets,
};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use protos::ConsenterId;
use protos::envelope::Opened;
use tokio::sync::watch;

use super::SystemChannel;
use super::creator::request_hash;

/// The system channel's chain, for submitting wrappers.
pub(super) struct CreatingChain {
    pub(super) chain: Arc<dyn Chain>,
    pub(super) system: Arc<SystemChannel>,
}

impl SystemChannel {
    async fn confirm(&self, config: &Opened, ordered: Outcome) -> Outcome {
        let number = ordered?;
        let mut progress = self.progress.subscribe();
        let reached = progress
            .wait_for(|now| now.next > number || now.failure.is_some())
            .await;
        if let Some(reason) = reached
            .ok()
            .filter(|now| now.next <= number)
            .and_then(|now| now.failure.clone())
        {
            return Err(TicketError::Unknown { reason });
        }
        let name = config.channel_header.channel_id.as_str();
        if self
            .created
            .lock()
            .get(name)
            .is_some_and(|first| first.request == request_hash(config))
        {
            return Ok(number);
        }
        let reason = format!("channel {name} was created by another request; choose another name");
        Err(TicketError::Dropped { reason })
    }
}

impl Chain for CreatingChain {
    fn enqueue_all(&self, submissions: Vec<Submission>) -> BoxFuture<'_, Result<Tickets, EnqueueError>> {
        Box::pin(async move {
            let configs: Vec<_> = submissions
                .iter()
                .map(|one| wrapped_config(one.envelope.entry()))
                .collect();
            let mut ordered = self.chain.enqueue_all(submissions).await?;
            let (completion, tickets) = consensus::ticket::tickets(configs.len());
            let system = Arc::clone(&self.system);
            tokio::spawn(async move {
                for (index, config) in configs.into_iter().enumerate() {
                    if let Some((config, outcome)) = config.zip(ordered.next().await) {
                        completion.resolve(index..index + 1, &system.confirm(&config, outcome).await);
                    }
                }
            });
            Ok(tickets)
        })
    }

    fn errored(&self) -> watch::Receiver<bool> {
        self.chain.errored()
    }

    fn receive(&self, from: ConsenterId, message: ClusterMessage) -> Result<(), ReceiveError> {
        self.chain.receive(from, message)
    }

    fn status(&self) -> ChainStatus {
        self.chain.status()
    }

    fn start(&self) {
        self.chain.start();
    }

    fn halt(&self) -> BoxFuture<'_, ()> {
        self.chain.halt()
    }

    fn ended(&self) -> BoxFuture<'static, Result<Ended, ChainFailure>> {
        self.chain.ended()
    }
}
