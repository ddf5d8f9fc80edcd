//! Tracks the pending messages of a guard or an arbitrator.

use std::collections::BTreeSet;
use std::time::Duration;

use prost::Message;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::watch::channel::{submission_key, swap_submission_key};
use state::fold::Code;
use state::modules::{settlement, swap_channel};
use state::submit::Submitter;
use state::wire::settlement::SettlementMessage;
use state::wire::settlement::settlement_message::Kind;
use state::wire::swap_channel::{SwapChannelMessage, swap_channel_message};

pub(crate) struct Submissions {
    submitter: Submitter,
    /// How long a failed message stays pending.
    retry_delay: Duration,
    tasks: JoinSet<(String, Option<Code>)>,
    keys: BTreeSet<String>,
}

impl Submissions {
    pub(crate) fn new(submitter: Submitter, retry_delay: Duration) -> Self {
        Self {
            submitter,
            retry_delay,
            tasks: JoinSet::new(),
            keys: BTreeSet::new(),
        }
    }

    /// Submits a message unless it is already pending. Returns its key.
    pub(crate) fn send(&mut self, kind: Kind) -> String {
        let message = SettlementMessage { kind: Some(kind) };
        self.submit(submission_key(&message), settlement::NAME, message)
    }

    /// Like `send`, for the swap channel `id`.
    pub(crate) fn send_swap(&mut self, id: &[u8], kind: swap_channel_message::Kind) -> String {
        let message = SwapChannelMessage { kind: Some(kind) };
        self.submit(swap_submission_key(id, &message), swap_channel::NAME, message)
    }

    pub(crate) fn submit(
        &mut self,
        key: String,
        module: &'static str,
        message: impl Message + 'static,
    ) -> String {
        if self.keys.insert(key.clone()) {
            let (submitter, key, retry_delay) = (self.submitter.clone(), key.clone(), self.retry_delay);
            self.tasks.spawn(async move {
                let code = submitter
                    .submit_unrecorded(key.as_bytes(), module, &message)
                    .await;
                match &code {
                    Ok(code) if is_done(module, *code) => {
                        tracing::info!("{key} was included in a block: {code}");
                        return (key, Some(*code));
                    }
                    Ok(code) => tracing::warn!("the ordering channel rejected {key} with code {code}"),
                    Err(error) => tracing::warn!("cannot submit {key}: {error}"),
                }
                sleep(retry_delay).await;
                (key, code.ok())
            });
        }
        key
    }

    /// Whether the message with this key is pending, or was just rejected.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.keys.contains(key)
    }

    /// Waits until a submission completes. Returns its key and result if it is in a block.
    pub(crate) async fn done(&mut self) -> Option<(String, Code)> {
        match self.tasks.join_next().await {
            Some(Ok((key, code))) => self.keys.take(&key).zip(code),
            // The key of a task that panicked is unknown. Clearing all keys is safe, because a resubmission joins the
            // pending submission.
            Some(Err(_)) => {
                self.keys.clear();
                None
            }
            None => std::future::pending().await,
        }
    }
}

/// Returns whether the message needs no retry. `UNKNOWN` means "paid out" for a payment channel, but "module disabled"
/// for a swap channel.
fn is_done(module: &str, code: Code) -> bool {
    matches!(code, Code::Ok | Code::Same | Code::Late)
        || (code == Code::Unknown && module == settlement::NAME)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swap_message_to_a_disabled_module_counts_as_rejected() {
        assert!(!is_done(swap_channel::NAME, Code::Unknown));
        assert!(is_done(swap_channel::NAME, Code::Late));
        assert!(is_done(settlement::NAME, Code::Unknown));
    }
}
