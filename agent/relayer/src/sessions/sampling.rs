//! The manager's work for sampled sessions: it commits to their secrets, and stores the summary of skipped relays.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use prost::Message as _;
use services::Code;
use services::fold::{Source as _, Writes};
use services::modules::relay::{COMMIT, Sampler};
use services::wire::relay::{Commit, SessionHeader, SessionTerms};
use tokio::time::{sleep, timeout};

use super::{SessionsManager, StepError};
use crate::channel::{ChannelError, signed};
use crate::meter::{SessionId, Skipped};

/// How often the summary is stored. After a crash, an application can repeat the skipped requests of the last interval
/// without paying.
const SKIPPED_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout that limits how long a full disk can delay shutdown.
const SKIPPED_TIMEOUT: Duration = Duration::from_secs(2);

/// The record stored under `relay/skipped/{supplier}`.
#[derive(Clone, PartialEq, prost::Message)]
struct SkippedRecord {
    /// Keyed by hex-encoded session ID.
    #[prost(btree_map = "string, message", tag = "1")]
    sessions: BTreeMap<String, Skipped>,
}

impl SessionsManager {
    /// Returns the session's sampler, or `None` if every relay counts.
    pub(super) fn sampler(&self, session: &[u8], terms: SessionTerms) -> Option<Sampler> {
        let derive = || Sampler::derive(&self.key, self.channel.tag(), session, terms.difficulty);
        terms.is_sampled().then(derive)
    }

    pub(super) async fn commit_at_each_block(&self) {
        loop {
            let height = self.channel.now().height;
            if let Err(error) = self.commit_all().await {
                tracing::warn!("cannot submit the commitment for a sampled session (will retry): {error}");
                sleep(self.settings.pause).await;
            }
            self.channel.beyond(height).await;
        }
    }

    async fn commit_all(&self) -> Result<(), StepError> {
        let beat = self.channel.now().beat;
        let mut sessions = self.channel.uncommitted(self.account)?;
        // Skip sessions that ended long ago, which the state lists during a replay.
        sessions
            .retain(|header| beat <= header.session_end && self.channel.is_current(header.claim_end - beat));
        let commits = sessions.iter().map(|header| self.commit(header));
        join_all(commits).await.into_iter().collect()
    }

    async fn commit(&self, header: &SessionHeader) -> Result<(), StepError> {
        let Some(sampler) = self.sampler(&header.id, self.channel.terms(&header.id)?) else {
            return Ok(());
        };
        let commit = Commit {
            session: header.id.clone(),
            commitment: sampler.commitment(),
        };
        let commit = signed(&self.key, COMMIT, self.channel.tag(), &commit);
        let key = [b"relay/commit/", &header.id[..]].concat();
        match self.channel.commit(&key, commit).await? {
            Code::Ok | Code::Same | Code::Late => Ok(()),
            code => Err(StepError::Refused(format!(
                "the channel rejected the commitment: {code}"
            ))),
        }
    }

    fn skipped_key(&self) -> Vec<u8> {
        [b"relay/skipped/", &self.account.0[..]].concat()
    }

    pub(super) fn restore_skipped(&self) -> Result<(), StepError> {
        let key = self.skipped_key();
        let stored = self.records.view()?.get(&key);
        let stored = stored.map_err(|error| ChannelError(error.to_string()))?;
        let record: SkippedRecord = self.records.decode(&key, &stored.unwrap_or_default())?;
        let with_id = |(id, skipped): (String, Skipped)| {
            Some((SessionId::try_from(hex::decode(id).ok()?).ok()?, skipped))
        };
        self.meter
            .restore_skipped(record.sessions.into_iter().filter_map(with_id).collect());
        Ok(())
    }

    /// Stores the summary whenever it changes, and once more when the manager stops.
    pub(super) async fn store_skipped_periodically(&self) {
        let mut stored = BTreeMap::new();
        loop {
            let is_last = self
                .over
                .run_until_cancelled(sleep(SKIPPED_INTERVAL))
                .await
                .is_none();
            let skipped = self.meter.skipped();
            if skipped != stored {
                let sessions = skipped
                    .iter()
                    .map(|(id, skipped)| (hex::encode(id), *skipped))
                    .collect();
                let record = (
                    self.skipped_key(),
                    Some(SkippedRecord { sessions }.encode_to_vec()),
                );
                match timeout(SKIPPED_TIMEOUT, self.records.write(Writes::from([record]))).await {
                    Ok(Ok(())) => stored = skipped,
                    Ok(Err(error)) => tracing::warn!("cannot persist the served request numbers: {error}"),
                    Err(_) => {
                        tracing::warn!("timed out persisting the served request numbers; check the disk");
                    }
                }
            }
            if is_last {
                return;
            }
        }
    }
}
