//! Delays the outcome of a creation request until the channel exists on this node.

use std::sync::Arc;

use configtx::system::wrapped_config;
use consensus::{
    Chain, ChainFailure, ChainStatus, ClusterMessage, Ended, EnqueueError, Outcome, ReceiveError, Submission,
    TicketError, Tickets,
};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use protos::envelope::Opened;
use protos::{ChannelId, ConsenterId};
use tokio::sync::watch;

use super::SystemChannel;
use super::creator::request_hash;

/// The system channel's chain, for submitting wrappers.
pub(super) struct CreatingChain {
    pub(super) chain: Arc<dyn Chain>,
    pub(super) reservation: Arc<ChannelId>,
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
        let first = self.created.lock().get(name).cloned();
        match first.filter(|first| first.request == request_hash(config)) {
            Some(first) => first
                .fault
                .map_or(Ok(number), |reason| Err(TicketError::Unknown { reason })),
            None => Err(TicketError::Dropped {
                reason: format!("channel {name} was created by another request; choose another name"),
            }),
        }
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
            let (system, reservation) = (Arc::clone(&self.system), Arc::clone(&self.reservation));
            tokio::spawn(async move {
                for (index, config) in configs.into_iter().enumerate() {
                    if let Some((config, outcome)) = config.zip(ordered.next().await) {
                        completion.resolve(index..index + 1, &system.confirm(&config, outcome).await);
                    }
                }
                drop(reservation);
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
