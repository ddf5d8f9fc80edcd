//! Tracks the pending messages for one payment channel.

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

/// Delay after a message was rejected or could not be stored.
const RETRY_DELAY: Duration = Duration::from_secs(5);

pub(super) struct Submissions {
    submitter: Submitter,
    tasks: JoinSet<String>,
    keys: BTreeSet<String>,
}

impl Submissions {
    pub(super) fn new(submitter: Submitter) -> Self {
        Self {
            submitter,
            tasks: JoinSet::new(),
            keys: BTreeSet::new(),
        }
    }

    /// Submits a message unless it is already pending. Returns its key, which matches the key that a guard uses.
    pub(super) fn send(&mut self, kind: Kind) -> String {
        let message = SettlementMessage { kind: Some(kind) };
        self.submit(submission_key(&message), settlement::NAME, message)
    }

    /// Like `send`, for the swap channel `id`.
    pub(super) fn send_swap(&mut self, id: &[u8], kind: swap_channel_message::Kind) -> String {
        let message = SwapChannelMessage { kind: Some(kind) };
        self.submit(swap_submission_key(id, &message), swap_channel::NAME, message)
    }

    fn submit(&mut self, key: String, module: &'static str, message: impl Message + 'static) -> String {
        if self.keys.insert(key.clone()) {
            self.tasks
                .spawn(submit(self.submitter.clone(), key.clone(), module, message));
        }
        key
    }

    /// Whether the message with this key is pending, or was just rejected.
    pub(super) fn has(&self, key: &str) -> bool {
        self.keys.contains(key)
    }

    /// Waits until a submission completes.
    pub(super) async fn done(&mut self) {
        match self.tasks.join_next().await {
            Some(Ok(key)) => {
                self.keys.remove(&key);
            }
            // The key of a task that panicked is unknown. Clearing all keys is safe, because a resubmission joins the
            // pending submission.
            Some(Err(_)) => self.keys.clear(),
            None => std::future::pending().await,
        }
    }
}

async fn submit(submitter: Submitter, key: String, module: &str, message: impl Message) -> String {
    let code = submitter.submit_unrecorded(key.as_bytes(), module, &message);
    match code.await {
        Ok(code) if is_done(module, code) => {
            tracing::info!("{key} was included in a block");
            return key;
        }
        Ok(code) => tracing::error!("the ordering channel rejected {key} with code {code}"),
        Err(error) => tracing::warn!("cannot submit {key}: {error}"),
    }
    sleep(RETRY_DELAY).await;
    key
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
