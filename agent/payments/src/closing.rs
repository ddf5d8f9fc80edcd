//! Closes payment channels, either cooperatively with a final state or unilaterally through the member's arbitrator.
//!
//! ```text
//! close(), refusals ──> arbitrator ──> ordering channel ──events──> tasks of the payment channels
//! finish() ──> a final state ──^
//! ```

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::task::Command;
use super::{ChannelHandle, PaymentError, Payments};
use crate::arbitrator::{ArbError, ChainArbitrator, LogError};
use state::modules::settlement;
use state::modules::settlement::states::Id;
use state::store::StoreError;
use state::wire::settlement::adjudicator_event::Kind;
use state::wire::settlement::{AdjudicatorEvent, PaymentChannel};

/// Maximum number of events read per batch.
const EVENTS_MAX: usize = 1000;
/// Capacity of the arbitrator's queue, and the maximum number of concurrent closes.
const CLOSING_MAX: usize = 64;
/// Delay before retrying a failed state read.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A payment channel to close, and the caller that waits for it.
pub(super) type CloseRequest = (Id, oneshot::Sender<Result<(), PaymentError>>);

/// The queue of close requests for the arbitrator.
pub(super) struct Closer {
    wanted: mpsc::Sender<CloseRequest>,
    /// Taken by the arbitrator when it starts.
    pub(super) inbox: Mutex<Option<mpsc::Receiver<CloseRequest>>>,
}

impl Default for Closer {
    fn default() -> Self {
        let (wanted, inbox) = mpsc::channel(CLOSING_MAX);
        Self {
            wanted,
            inbox: Mutex::new(Some(inbox)),
        }
    }
}

impl Payments {
    /// Closes a payment channel unilaterally with the latest state. Returns when the dispute is in a block; the funds
    /// are paid out after the dispute window. If the opening is not in a block yet, the close request is submitted
    /// after the opening.
    pub async fn close(&self, id: &Id) -> Result<(), PaymentError> {
        let handle = self.handle(id)?;
        if handle.family.borrow().is_unchecked {
            return Err(PaymentError::Unchecked);
        }
        // Pending payments no longer wait for a guard.
        handle.closing.cancel();
        self.request_close(id).await?;
        // The replica may be stale until it is ready.
        self.ready().await;
        self.wait_until(id, |channel| {
            channel.is_none_or(|channel| channel.dispute.is_some())
        })
        .await
    }

    /// Returns once the arbitrator has stored its decision to close the payment channel.
    pub(super) async fn request_close(&self, id: &Id) -> Result<(), PaymentError> {
        let (response, responded) = oneshot::channel();
        let sent = self.0.closer.wanted.send((id.clone(), response)).await;
        sent.map_err(|_| PaymentError::Stopping)?;
        responded.await.map_err(|_| PaymentError::Stopping)?
    }

    /// Passes swap channels and close requests to the arbitrator. Must be called once. A failing close does not delay
    /// others.
    pub async fn serve_closes(self, arbitrator: ChainArbitrator) {
        let Some(mut wanted) = self.0.closer.inbox.lock().take() else {
            return;
        };
        self.0.swaps.arbitrator.send_replace(arbitrator.downgrade());
        let wanted = stream::poll_fn(move |context| wanted.poll_recv(context));
        let closing = wanted.for_each_concurrent(CLOSING_MAX, move |(id, response)| {
            let arbitrator = arbitrator.clone();
            async move {
                let closed = match arbitrator.force_close_contract(id.clone()).await {
                    Ok(()) | Err(ArbError::AlreadyClosed) => Ok(()),
                    Err(error) => Err(to_payment_error(error, &id)),
                };
                let _ = response.send(closed); // the caller may have stopped waiting
            }
        });
        closing.await;
    }

    /// Closes a payment channel after the partner refused to close it cooperatively. The arbitrator continues after a
    /// restart.
    pub(super) fn close_soon(&self, id: Id) {
        let payments = self.clone();
        self.0.task_group.spawn(async move {
            if let Err(error) = payments.request_close(&id).await {
                tracing::warn!("cannot close payment channel {}: {error}", hex::encode(&id));
            }
        });
    }

    /// Waits until the ordering channel has paid everything out.
    pub(super) async fn wait_until_gone(&self, id: &Id) -> Result<(), PaymentError> {
        self.wait_until(id, |channel| channel.is_none()).await
    }

    /// Waits until the payment channel's entry on the ordering channel satisfies `condition`, which receives `None` if
    /// there is no entry.
    async fn wait_until(
        &self,
        id: &Id,
        condition: impl Fn(Option<PaymentChannel>) -> bool,
    ) -> Result<(), PaymentError> {
        let mut position = self.0.replica.position();
        loop {
            position.mark_unchanged();
            if condition(self.in_state(id)?) {
                return Ok(());
            }
            position.changed().await.map_err(|_| PaymentError::Stopping)?;
        }
    }

    /// Forwards ordering channel events to the payment channels, starting at number `next`. Retries the same events
    /// after a read error.
    pub(super) async fn follow(self, mut next: u64) {
        let mut position = self.0.replica.position();
        let mut beat = 0;
        loop {
            match self.dispatch_events(&mut next).await {
                Ok(true) => {} // there may be more
                Ok(false) => {
                    let now = position.borrow().beat;
                    if std::mem::replace(&mut beat, now) != now {
                        self.forget_unopened(now).await;
                    }
                    if position.changed().await.is_err() {
                        return;
                    }
                }
                Err(error) => wait_for_state(&error).await,
            }
        }
    }

    /// Forwards events starting at number `next`. Returns false if there are none.
    async fn dispatch_events(&self, next: &mut u64) -> Result<bool, StoreError> {
        let events = self.0.replica.events(*next, EVENTS_MAX)?;
        for (number, event) in &events {
            if event.module == settlement::NAME
                && event.kind == "AdjudicatorEvent"
                && let Ok(event) = AdjudicatorEvent::decode(event.data.clone())
            {
                self.handle_event(event).await?;
            }
            *next = number + 1;
        }
        Ok(!events.is_empty())
    }

    /// Removes offered payment channels whose opening deadline has passed.
    pub(super) async fn forget_unopened(&self, beat: u64) {
        // Skip open payment channels to avoid reading the state. An event reports when an open channel is closed.
        let is_late = |handle: &ChannelHandle| {
            !handle.is_open.load(Ordering::Relaxed) && handle.family.borrow().params.open_until < beat
        };
        let late: Vec<_> = {
            let handles = self.0.handles.lock();
            let late = handles.iter().filter(|(_, handle)| is_late(handle));
            late.map(|(id, _)| id.clone()).collect()
        };
        for id in late {
            if matches!(self.in_state(&id), Ok(None)) {
                self.send_command(&id, Command::Gone).await;
            }
        }
    }

    async fn handle_event(&self, event: AdjudicatorEvent) -> Result<(), StoreError> {
        let id = event.family;
        match event.kind {
            Some(Kind::Opened(opened)) => {
                self.adopt_opened(opened.params.unwrap_or_default()).await?;
                self.send_command(&id, Command::Opened).await;
            }
            Some(Kind::Registered(_) | Kind::Progressed(_)) => self.stop(&id).await,
            Some(Kind::Concluded(_) | Kind::LockDecided(_)) => {
                self.send_command(&id, Command::Gone).await;
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) async fn stop(&self, id: &Id) {
        if let Ok(handle) = self.handle(id) {
            handle.closing.cancel();
        }
        let (done, _) = oneshot::channel();
        self.send_command(id, Command::Stop(done)).await;
    }

    pub(super) async fn send_command(&self, id: &Id, command: Command) {
        let handle = self.0.handles.lock().get(id).cloned();
        if let Some(handle) = handle {
            let _ = handle.commands.send(command).await;
        }
    }
}

pub(super) async fn wait_for_state(error: &StoreError) {
    tracing::warn!("payment channels are paused until the ordering channel replica is readable: {error}");
    sleep(RETRY_DELAY).await;
}

fn to_payment_error(error: ArbError, id: &Id) -> PaymentError {
    match error {
        ArbError::Payment(error) => error,
        ArbError::Store(error) | ArbError::Log(LogError::Store(error)) => PaymentError::Store(error),
        ArbError::Unknown | ArbError::AlreadyClosed => PaymentError::Unknown { id: hex::encode(id) },
        ArbError::Log(LogError::Unreadable) | ArbError::Cancelled => PaymentError::Stopping,
    }
}
