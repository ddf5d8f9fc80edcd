//! Handles config updates sent over REST. They pass the same checks and go to the same chain as Broadcast updates.
//!
//! The channel name is taken from the update; the name in the header only has to be present (`docs/spec/behaviour.md`
//! §8).

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use configtx::limits::check_update_envelope;
use configtx::update::Update;
use consensus::{Chain, Submission};
use protos::ChannelId;
use protos::envelope::{OpenError, Opened};
use protos::wire::common::{HeaderType, Status};

use crate::cause::{BoxedError, cause};
use crate::multichannel::chain_support::ChainSupport;
use crate::multichannel::config_turns::{Sender, TurnError};
use crate::multichannel::error::UpdateError;
use crate::multichannel::health::Health;
use crate::multichannel::manager::Manager;
use crate::processor::{self, ProcessError};

/// How long an update waits for the chain to learn which members are alive. The leader reports this at least every
/// three seconds.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(6);
const MEMBERS_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A decoded update, and the channel it names.
struct ConfigUpdate {
    channel: String,
    opened: Opened,
}

impl ConfigUpdate {
    fn open(envelope: Bytes) -> Result<Self, UpdateError> {
        let opened = processor::open(envelope).map_err(|error| match error {
            ProcessError::Unreadable(OpenError::Envelope(source)) => UpdateError::Unreadable(cause(source)),
            ProcessError::Unreadable(source) => invalid(format!("bad header: {source}")),
            other => invalid(other),
        })?;
        let header = &opened.channel_header;
        if header.r#type != HeaderType::ConfigUpdate as i32 {
            return Err(invalid(format!("bad type: {}", header.r#type)));
        }
        if header.channel_id.is_empty() {
            return Err(invalid("bad header: empty channel id"));
        }
        check_update_envelope(&opened.data).map_err(|error| invalid(format!("config update {error}")))?;
        let update = Update::read(opened.data.clone()).map_err(invalid)?;
        Ok(Self {
            channel: update.channel().to_owned(),
            opened,
        })
    }
}

fn invalid(error: impl Into<BoxedError>) -> UpdateError {
    UpdateError::InvalidEnvelope(cause(error))
}

impl Manager {
    /// Validates the config update in `envelope` and enqueues the resulting config. Completes when the chain has
    /// accepted it.
    pub async fn update(self: &Arc<Self>, envelope: Bytes) -> Result<Arc<ChainSupport>, UpdateError> {
        let ConfigUpdate { channel, opened } = supervisor::block_in_place(|| ConfigUpdate::open(envelope))?;
        let channel = self.get(&channel).ok_or(UpdateError::NoChannel)?;
        match channel.health() {
            Health::Following { reason: None } => return Err(UpdateError::Follower),
            Health::Removing => return Err(UpdateError::PendingRemoval),
            Health::HalfRemoved(_) => return Err(UpdateError::RemovalFailed),
            _ => {}
        }
        let (chain, submission) = self.checked_update(&channel, opened).await?;
        let enqueued = chain.enqueue(submission).await;
        // The outcome is visible only in the blocks, as it is for a Broadcast client that uses the `accepted`
        // acknowledgement level.
        drop(enqueued.map_err(|error| {
            let status = Status::ServiceUnavailable.as_str_name();
            refused(channel.id(), format!("{status}: rejected by Configure: {error}"))
        })?);
        Ok(channel)
    }

    /// Validates an update. Retries while the chain does not know which members are alive, for example right after
    /// startup.
    async fn checked_update(
        self: &Arc<Self>,
        channel: &Arc<ChainSupport>,
        opened: Opened,
    ) -> Result<(Arc<dyn Chain>, Submission), UpdateError> {
        let until = Instant::now() + MEMBERS_TIMEOUT;
        loop {
            let (manager, checked, opened) = (Arc::clone(self), Arc::clone(channel), opened.clone());
            let bytes = opened.envelope.size();
            let check = move || manager.check_update(&checked, opened);
            let checked = match self
                .node()
                .config_turns
                .run(channel.id(), Sender::AdminListener, bytes, check)
                .await
            {
                Ok(checked) => checked,
                Err(TurnError::Panicked(error)) => return Err(UpdateError::Internal(cause(error))),
                Err(full) => return Err(refused(channel.id(), full)),
            };
            match checked {
                Err(ProcessError::MembersUnknown) if Instant::now() < until => {
                    tokio::time::sleep(MEMBERS_POLL_INTERVAL).await;
                }
                checked => return checked.map_err(|error| refused(channel.id(), error)),
            }
        }
    }

    fn check_update(
        &self,
        channel: &ChainSupport,
        opened: Opened,
    ) -> Result<(Arc<dyn Chain>, Submission), ProcessError> {
        self.check_open()?;
        let now = SystemTime::now();
        let (chain, rules) = channel.accepting()?;
        let prepared = rules.prepare(opened, now)?;
        let verified = prepared.signature().verify();
        let submission = self.submission(&*chain, prepared.verdict(verified)?, now)?;
        Ok((chain, submission))
    }
}

fn refused(channel: &ChannelId, error: impl Into<BoxedError>) -> UpdateError {
    UpdateError::Refused {
        channel: channel.clone(),
        source: cause(error),
    }
}
