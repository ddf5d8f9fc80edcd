//! Sends a message until one of its copies is in a block.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use protos::envelope::Opened;
use protos::{TxId, peer_data};
use sdk::envelope::SignedEnvelope;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Progress, Submitter};
use crate::fold::{Code, Message};
use crate::modules::{RulesVersion, setup};
use crate::receipt::Receipt;
use crate::store::{StoreError, retry_read};
use crate::wire::replica::Submission;

/// Delay after an orderer has rejected a message. The message is then signed again, since the certificate or the config
/// may have changed.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Resend delay while the replica is behind and would not see the message in a block.
const RESEND_DELAY_WHILE_BEHIND: Duration = Duration::from_mins(1);
/// Polling interval while the HSM is failing.
const HSM_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of differently signed copies that are tracked. Once the limit is reached, the last copy is resent for
/// as long as it is valid.
pub(super) const EARLIER_MAX: usize = 64;

impl Submitter {
    pub(super) async fn send_until_seen(
        &self,
        key: &[u8],
        submission: &mut Submission,
        progress: &Progress,
    ) -> (Code, Receipt) {
        let mut is_resumed = progress.is_resumed;
        loop {
            // The message is sent even if the state is unreadable, because it may refute an old state.
            let outcome = self.outcome(submission).unwrap_or(None);
            let is_outdated = matches!(outcome, Some((Code::BadSignature, _)))
                && retry_read(|| self.is_outdated(&submission.envelope)).await;
            if let Some(outcome) = outcome.filter(|_| !is_outdated) {
                return outcome;
            }
            let tx_id = submission.tx_id.as_ref().try_into().map(TxId::from_bytes);
            let Some(tx_id) = tx_id
                .ok()
                .filter(|_| !is_outdated && self.may_resend(&submission.envelope))
            else {
                if self.signing_fault().is_some() {
                    sleep(HSM_POLL_INTERVAL).await;
                } else {
                    *submission = self.sign_again(key, submission.clone(), progress).await;
                }
                continue;
            };
            let envelope = SignedEnvelope {
                bytes: submission.envelope.clone(),
                tx_id,
            };
            let sent_at = Instant::now();
            let until = sent_at + self.resend_timeout();
            let sent = self
                .0
                .client
                .send_envelope_noting(&envelope, &progress.is_sent)
                .await;
            match sent {
                Ok(()) | Err(sdk::Error::Unknown { .. }) => {
                    progress.was_sent.store(true, Ordering::Relaxed);
                    progress.is_sent.store(false, Ordering::Relaxed);
                }
                Err(sdk::Error::Unavailable { .. }) => sleep(RETRY_DELAY).await,
                Err(error) => {
                    tracing::warn!(
                        "a message for module {} was not accepted: {error}",
                        submission.module
                    );
                    *progress.refusal.lock() = Some(error.to_string());
                    self.change_orderer(sent_at);
                    sleep(RETRY_DELAY).await;
                    *submission = self.sign_again(key, submission.clone(), progress).await;
                    continue;
                }
            }
            self.wait_for_block_with(submission, until).await;
            if !matches!(self.outcome(submission), Ok(Some(_))) {
                self.change_orderer(sent_at);
                // The envelope may be in a block that an import has skipped, and BFT orders no envelope twice.
                if std::mem::take(&mut is_resumed) {
                    submission.earlier_tx_ids.truncate(EARLIER_MAX - 1);
                    *submission = self.sign_again(key, submission.clone(), progress).await;
                }
            }
        }
    }

    /// Switches away from the orderer that failed to order a message sent at `sent_at`. Only one switch is made for all
    /// messages that were sent to that orderer.
    fn change_orderer(&self, sent_at: Instant) {
        let mut changed_at = self.0.orderer_changed_at.lock();
        if *changed_at <= sent_at {
            *changed_at = Instant::now();
            self.0.client.change_orderer();
        }
    }

    /// Signs the message again, and keeps tracking any earlier copy that an orderer may have.
    pub(super) async fn sign_again(
        &self,
        key: &[u8],
        mut last: Submission,
        progress: &Progress,
    ) -> Submission {
        let mut earlier = std::mem::take(&mut last.earlier_tx_ids);
        let is_signed = !last.tx_id.is_empty();
        if is_signed && progress.may_be_ordered() {
            earlier.push(last.tx_id.clone());
        }
        let can_count = is_signed
            && self.may_resend(&last.envelope)
            && !self.is_outdated(&last.envelope).unwrap_or(false);
        if earlier.len() > EARLIER_MAX && can_count {
            earlier.pop();
            last.earlier_tx_ids = earlier;
            return last;
        }
        let submission = Submission {
            earlier_tx_ids: earlier,
            ..self.sign(last.module, last.data)
        };
        if progress.is_recorded
            && let Err(error) = self.0.store.write(self.writes(key, &submission, progress)).await
        {
            tracing::warn!("{error}; the message will be signed again after a restart");
        }
        submission
    }

    /// An envelope that an earlier release has stored may have data that stops Fabric's peers.
    fn may_resend(&self, envelope: &Bytes) -> bool {
        let is_wrapped = Message::read(envelope.clone()).is_some_and(|message| message.channel.is_some());
        let is_fatal = Opened::open(envelope.clone()).is_ok_and(|opened| peer_data::is_fatal(&opened.data));
        self.is_own(envelope) && !(is_wrapped && is_fatal)
    }

    /// Whether the envelope was signed with the current certificate. The replica stores no outcomes for other messages.
    pub(super) fn is_own(&self, envelope: &Bytes) -> bool {
        let own = self.0.client.signer().creator();
        Message::read(envelope.clone()).is_none_or(|message| message.signature_header().creator == *own)
    }

    /// Returns whether the envelope was signed under rules that were replaced while it was in flight, and therefore has
    /// no channel tag.
    fn is_outdated(&self, envelope: &Bytes) -> Result<bool, StoreError> {
        // Read from the state, which is written together with the result code. The position is updated later.
        let rules = self
            .0
            .replica
            .read(|state| RulesVersion::of(&setup::current(state)))?;
        let has_ended = rules > RulesVersion::V1;
        Ok(has_ended && Message::read(envelope.clone()).is_some_and(|message| message.channel.is_none()))
    }

    /// Returns when a copy is in a block or the deadline has passed.
    async fn wait_for_block_with(&self, submission: &Submission, until: Instant) {
        let mut position = self.0.replica.position();
        loop {
            position.mark_unchanged();
            if matches!(self.outcome(submission), Ok(Some(_))) {
                return;
            }
            match timeout_at(until, position.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return std::future::pending().await, // the agent is stopping
                Err(_) => return,
            }
        }
    }

    /// Returns the outcome of the first copy that took effect, or else of the first copy in a block.
    pub(super) fn outcome(&self, submission: &Submission) -> Result<Option<(Code, Receipt)>, StoreError> {
        let mut all = Vec::from_iter(self.outcome_of_copy(&submission.tx_id)?);
        for tx_id in &submission.earlier_tx_ids {
            // A rejected signature does not determine the outcome of a later copy.
            all.extend(
                self.outcome_of_copy(tx_id)?
                    .filter(|(code, _)| *code != Code::BadSignature),
            );
        }
        Ok(all
            .into_iter()
            .min_by_key(|(code, receipt)| (*code != Code::Ok, receipt.block)))
    }

    fn outcome_of_copy(&self, tx_id: &[u8]) -> Result<Option<(Code, Receipt)>, StoreError> {
        let Ok(tx_id) = tx_id.try_into().map(TxId::from_bytes) else {
            return Ok(None); // the message is not signed yet
        };
        Ok(self.0.replica.outcome(&tx_id)?.and_then(|outcome| {
            let code = Code::from_number(u8::try_from(outcome.code).ok()?)?;
            let block = outcome.block;
            Some((code, Receipt { tx_id, block }))
        }))
    }

    /// Returns how long to wait for a block before resending a message.
    fn resend_timeout(&self) -> Duration {
        let setup = self.0.replica.read(setup::current).unwrap_or_default();
        let interval = match setup.interval_ms {
            0 => setup::INTERVAL,
            millis => Duration::from_millis(millis),
        };
        let is_behind = self.0.replica.position().borrow().is_behind;
        let least = if is_behind {
            RESEND_DELAY_WHILE_BEHIND
        } else {
            Duration::ZERO
        };
        least.max(2 * interval)
    }
}
