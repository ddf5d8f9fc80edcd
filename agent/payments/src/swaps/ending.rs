//! Hands each of the member's swap channels to the arbitrators of its two ledgers.

use async_trait::async_trait;
use hoist_futures::hoist_futures;
use tokio::sync::watch;

use super::channel::Channel;
use super::{Entry, SwapError, Swaps, Wakeups, duties};
use crate::arbitrator::swap::{SwapHalf, SwapStatus};
use state::store::StoreError;
use state::wire::swap_channel::swap_channel_message::Kind;

struct Half {
    swaps: Swaps,
    entry: watch::Receiver<Entry>,
    ledger_index: usize,
    wakeups: Wakeups,
}

impl Swaps {
    /// Runs until the ledger at `ledger_index` has paid out and its arbitrator has recorded the payout.
    pub(super) async fn arbitrate(self, entry: watch::Receiver<Entry>, ledger_index: usize) {
        let agreement = entry.borrow().channel.agreement.clone();
        let Some(ledger) = self.ledgers_of(&agreement)[ledger_index] else {
            return;
        };
        let mut started = ledger.payments.0.swaps.arbitrator.subscribe();
        let arbitrator = loop {
            let arbitrator = started.borrow_and_update().upgrade();
            match arbitrator {
                Some(arbitrator) => break arbitrator,
                None => drop(started.changed().await), // `self` keeps the sender alive
            }
        };
        let half = Half {
            wakeups: self.wakeups(),
            swaps: self.clone(),
            entry,
            ledger_index,
        };
        arbitrator.supervise_swap(Box::new(half)).await;
        self.change_or_log(agreement.id(), |entry| entry.is_resolved[ledger_index] = true)
            .await;
    }
}

impl Half {
    fn channel(&self) -> Channel {
        self.entry.borrow().channel.clone()
    }
}

#[async_trait]
#[hoist_futures]
impl SwapHalf for Half {
    fn status(&self) -> SwapStatus {
        let channel = self.channel();
        let is_closing = channel.record.is_closing;
        SwapStatus {
            ledger_index: self.ledger_index,
            part: channel.part,
            partner_name: self.swaps.partner_name(&channel),
            version: channel.state().version,
            must_close: is_closing
                && duties::must_close(&channel, &self.swaps.views(&channel.agreement), self.ledger_index),
            is_unchecked: channel.record.is_restored && !is_closing,
            agreement: channel.agreement,
        }
    }

    async fn close(&self) -> Result<Option<Kind>, StoreError> {
        let agreement = self.channel().agreement;
        // A pending write for another swap channel must not delay a close that is already durable.
        if !self.channel().record.is_closing {
            let stopping = self.swaps.change(agreement.id(), |entry| {
                entry.channel.record.is_closing = true;
                Ok(())
            });
            if let Err(SwapError::Store(error)) = stopping.await {
                return Err(error);
            }
        }
        // Read the state after signing has stopped, so that no newer state can follow.
        let (channel, views) = (self.channel(), self.swaps.views(&agreement));
        Ok(duties::close_request(
            &channel,
            &self.swaps.0.key,
            &views,
            self.ledger_index,
        ))
    }

    fn waiver(&self) -> Option<Kind> {
        let channel = Some(self.channel()).filter(|channel| channel.record.is_closing)?;
        let views = self.swaps.views(&channel.agreement);
        duties::waiver(&channel, &self.swaps.0.key, &views, self.ledger_index)
    }

    async fn changed(&mut self) {
        self.wakeups.next().await;
    }
}
