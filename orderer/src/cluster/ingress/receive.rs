//! Passes the messages of a stream to their chains. A forwarded envelope must first pass the limits for clients.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use consensus::{Chain, ClusterMessage, ReceiveError};
use futures::FutureExt as _;
use logging::Excerpt;
use protos::{ChannelId, ConfigSeq, ConsenterId, Envelope};

use super::{Protocol, REFUSAL_LOG_INTERVAL, Stream};
use crate::cluster::counters::RefusalReason;
use crate::cluster::directory::CallerKey;
use crate::cluster::refusal::Refusal;
use crate::cluster::{LOGGER, message};
use crate::processor::ProcessError;

/// How long an oversized envelope waits for this node to apply the config under which its sender has accepted it.
const CONFIG_TIMEOUT: Duration = Duration::from_secs(10);
const CONFIG_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Stream {
    /// Forwards a batch. A missing leader is reported only after the last message.
    pub(super) async fn receive_batch(self: Arc<Self>, batch: Vec<Bytes>) -> Result<(), Refusal> {
        let mut leaderless = Ok(());
        let mut batch = batch.into_iter();
        while let Some(message) = batch.next() {
            match self.receive(message).await {
                Ok(()) => {}
                Err(refusal) if refusal.reason == RefusalReason::NoLeader => leaderless = Err(refusal),
                Err(mut refusal) => {
                    if refusal.lost > 0 {
                        refusal.lost += batch.len();
                    }
                    return Err(refusal);
                }
            }
        }
        leaderless
    }

    async fn receive(&self, message: Bytes) -> Result<(), Refusal> {
        let (name, message) = match &self.protocol {
            Protocol::Raft => message::decode(message),
            Protocol::Bft { channel } => {
                message::decode_node(message).map(|message| (channel.clone(), message))
            }
        }
        .map_err(|error| Refusal::undecodable(&error))?;
        let directory = &self.step.cluster.directory;
        let (channel, from) = directory
            .caller(&name, &self.key)
            .map_err(|reason| self.not_authorized(reason, &name))?;
        let Some(chain) = self.step.receivers.chain(&channel) else {
            return Err(self.not_authorized(RefusalReason::UnknownChannel, &name));
        };
        // On BFT channels, the sender retains the envelope until it is in a block.
        let is_only_copy = self.protocol == Protocol::Raft && message.is_unmarked_envelope();
        let mut delivery = pin!(self.deliver(&*chain, &channel, from, message));
        let delivered = match delivery.as_mut().now_or_never() {
            Some(delivered) => delivered,
            // Reading pauses meanwhile, so HTTP/2 applies backpressure to the sender.
            None => match self.budget.begin_to_wait(&channel) {
                Some(_waiting) => delivery.await,
                None => Err(ReceiveError::Full),
            },
        };
        delivered.map_err(|error| Refusal {
            lost: usize::from(is_only_copy && !matches!(error, ReceiveError::NoLeader { .. })),
            ..Refusal::rejected_by_chain(&error, from.0, name)
        })
    }

    async fn deliver(
        &self,
        chain: &dyn Chain,
        channel: &ChannelId,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> Result<(), ReceiveError> {
        if let ClusterMessage::Submit {
            envelope, config_seq, ..
        } = &message
            && let Some(error) = self.exceeded_limit(channel, envelope, *config_seq).await?
        {
            // The stream stays open, because a correct sender may not know yet that a config has lowered the limit.
            self.log_dropped(channel, from, &error);
            return Ok(());
        }
        if message.is_unmarked_envelope() {
            return chain.receive_when_room(from, message).await;
        }
        match chain.receive(from, message) {
            Err(ReceiveError::Full) => {
                self.step.cluster.counters().count_inbox_full();
                Ok(())
            }
            received => received,
        }
    }

    /// Checks the limits. If the envelope is too large and its sender has a later config, waits for that config.
    async fn exceeded_limit(
        &self,
        channel: &ChannelId,
        envelope: &Envelope,
        config_seq: ConfigSeq,
    ) -> Result<Option<ProcessError>, ReceiveError> {
        let mut waited = Duration::ZERO;
        while let Some(rules) = self.step.receivers.rules(channel) {
            let error = match rules.check_limits(envelope) {
                Err(error @ ProcessError::TooLarge { .. }) if config_seq > rules.bundle().sequence() => error,
                checked => return Ok(checked.err()),
            };
            // A BFT member states no config, and forwards its envelopes again.
            if self.protocol != Protocol::Raft || waited >= CONFIG_TIMEOUT {
                let reason = format!("{error}, and this node does not have config {config_seq} yet");
                return Err(ReceiveError::Bad { reason });
            }
            tokio::time::sleep(CONFIG_POLL_INTERVAL).await;
            waited += CONFIG_POLL_INTERVAL;
        }
        Ok(None)
    }

    fn log_dropped(&self, channel: &ChannelId, from: ConsenterId, error: &ProcessError) {
        let cluster = &self.step.cluster;
        cluster.counters().count_refused(RefusalReason::TooLarge);
        let kind = format!("dropped {from} {channel}");
        if cluster
            .messages()
            .admit_within(REFUSAL_LOG_INTERVAL, kind, Instant::now())
            .is_some()
        {
            let error = Excerpt::message(error);
            tracing::warn!(target: LOGGER, "Dropped an envelope that consenter {from} has forwarded: {error} channel={channel}");
        }
    }

    fn not_authorized(&self, reason: RefusalReason, channel: &str) -> Refusal {
        let certificate = &self.origin.certificate;
        match &self.key {
            _ if reason == RefusalReason::UnknownChannel => Refusal::unknown_channel(certificate, channel),
            CallerKey::Enrolment(id, _) => Refusal::stale(id.0, channel),
            CallerKey::Tls(_) => {
                let known = self.step.cluster.directory.describe(channel);
                Refusal::not_a_consenter(certificate, channel, &known)
            }
        }
    }
}
