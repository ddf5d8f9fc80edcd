//! The loop that keeps both ledgers of every swap channel in sync. It covers this member's own channels, guarded
//! channels and application channels.
//!
//! The loop uses the ledgers' states instead of their events, so a restart needs no special handling. It never blocks
//! on a ledger, so a stalled ledger does not delay the other.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::duties::{self, Duties};
use super::{POLL_INTERVAL, Swaps};
use crate::watch::channel::swap_submission_key;
use state::account::ChannelTag;
use state::fold::Code;
use state::modules::settlement::states::Id;
use state::modules::swap_channel::{self, Agreement};
use state::wire::swap_channel::SwapChannelMessage;
use state::wire::swap_channel::swap_channel_message::Kind;

/// Delay before resending a message that a ledger rejected. A message with different content is sent immediately.
const REFUSAL_DELAY: Duration = Duration::from_secs(30);

impl Swaps {
    pub(super) async fn watch(self) {
        let mut wakeups = self.wakeups();
        let mut in_flight = BTreeSet::new();
        let mut submissions = JoinSet::new();
        loop {
            while let Some(done) = submissions.try_join_next() {
                in_flight.remove(&done.expect("a submission should not panic"));
            }
            for (agreement, duties) in self.duties() {
                for (ledger_index, kind) in duties {
                    let message = SwapChannelMessage { kind: Some(kind) };
                    let key = (
                        agreement.tags()[ledger_index],
                        swap_submission_key(agreement.id(), &message),
                    );
                    if in_flight.insert(key.clone()) {
                        let (swaps, id) = (self.clone(), agreement.id().clone());
                        submissions.spawn(async move {
                            swaps.submit(&key.0, &id, &message).await;
                            key
                        });
                    }
                }
            }
            wakeups.next().await;
        }
    }

    fn duties(&self) -> Vec<(Agreement, Duties)> {
        let own = self.entries().into_iter().map(|entry| {
            let views = self.views(&entry.channel.agreement);
            let duties = duties::for_member(&entry.channel, &views);
            (entry.channel.agreement, duties)
        });
        let guarded = self.all_watched().into_iter().map(|(_, (agreement, watched))| {
            let duties = duties::for_watcher(&agreement, &watched, &self.views(&agreement));
            (agreement, duties)
        });
        own.chain(guarded).collect()
    }

    /// Starts the dispute while a close is blocked on a disk write. Starting the dispute is as safe as a close by the
    /// partner, so the decision does not need to survive a restart.
    pub(super) async fn close_unrecorded(&self, id: &Id) -> Infallible {
        loop {
            sleep(POLL_INTERVAL).await;
            // A state that becomes durable between the ends of the two disputes would take effect on only one ledger.
            if self.0.signing.lock().as_ref() == Some(id) {
                continue;
            }
            let Ok(channel) = self.follow(id).map(|entry| entry.borrow().channel.clone()) else {
                continue;
            };
            let views = self.views(&channel.agreement);
            let requests = (0..2).filter_map(|ledger_index| {
                let kind = Some(duties::close_request(
                    &channel,
                    &self.0.key,
                    &views,
                    ledger_index,
                )?);
                let tag = channel.agreement.tags()[ledger_index];
                Some(async move { self.submit(&tag, id, &SwapChannelMessage { kind }).await })
            });
            join_all(requests).await;
        }
    }

    async fn submit(&self, tag: &ChannelTag, id: &Id, message: &SwapChannelMessage) {
        let Some(ledger) = self.ledger(tag) else {
            return;
        };
        let key = swap_submission_key(id, message);
        let submitter = &ledger.payments.0.submitter;
        let reason = match submitter
            .submit_unrecorded(key.as_bytes(), swap_channel::NAME, message)
            .await
        {
            Ok(Code::Ok | Code::Same) => return,
            Ok(code) => format!("channel {} rejected the message with code {code}", ledger.name),
            Err(error) => error.to_string(),
        };
        tracing::warn!("swap channel {}: {reason}", hex::encode(id));
        if matches!(message.kind, Some(Kind::Open(_))) {
            self.change_or_log(id, |entry| {
                entry.channel.record.is_closing = true;
                entry.failure = Some(reason);
            })
            .await;
        }
        sleep(REFUSAL_DELAY).await;
    }
}
