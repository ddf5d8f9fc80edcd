//! Finds submissions in new blocks.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use protos::idempotent::Position;
use protos::limits::contents;
use protos::{SealedBlock, TxId};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::Receipt;
use crate::Error;
use crate::blocks::{Blocks, FirstBlock, Signatures};
use crate::channel::{Channel, StaleReads};

/// The waiters, keyed by payload, because an orderer can alter the rest of an envelope without invalidating the
/// signature.
type Waiters = Arc<Mutex<HashMap<Bytes, Vec<oneshot::Sender<Position>>>>>;

/// Returns the payload of an envelope, or the input if it has none.
pub(crate) fn payload(envelope: &Bytes) -> Bytes {
    envelope.slice_ref(contents(envelope, 1).last().unwrap_or(envelope))
}

/// Follows the channel, starting at the channel's height when the watch was opened.
#[derive(Debug)]
pub struct Watch {
    waiting: Waiters,
    _task: JoinSet<()>,
}

impl Watch {
    pub(crate) async fn open(channel: Arc<Channel>) -> Result<Self, Error> {
        let blocks = Blocks::open(
            channel,
            FirstBlock::Next,
            StaleReads::Never,
            Signatures::OfLastBlock,
        )
        .await?;
        let waiting = Waiters::default();
        let mut task = JoinSet::new();
        task.spawn(scan_blocks(blocks, waiting.clone()));
        Ok(Self { waiting, _task: task })
    }

    /// Looks for an envelope in all blocks from now on.
    pub fn expect(&self, envelope: &Bytes) -> WatchGuard {
        let (sender, found) = oneshot::channel();
        let payload = payload(envelope);
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.entry(payload.clone()).or_default().push(sender);
        WatchGuard {
            waiting: Arc::clone(&self.waiting),
            payload,
            found,
        }
    }
}

/// Watches for an envelope until dropped.
#[derive(Debug)]
pub struct WatchGuard {
    waiting: Waiters,
    payload: Bytes,
    found: oneshot::Receiver<Position>,
}

impl WatchGuard {
    /// Waits until the envelope is in a block. Returns `None` if the runtime is shutting down.
    pub async fn location(&mut self) -> Option<Position> {
        (&mut self.found).await.ok()
    }

    /// Waits until the envelope is in a block, and returns its receipt.
    pub(super) async fn found(&mut self, tx_id: TxId) -> Result<Receipt, Error> {
        match self.location().await {
            Some(position) => Ok(Receipt::new(tx_id, position)),
            None => Err(Error::Unknown {
                tx_id,
                reason: "the runtime is shutting down".to_owned(),
            }),
        }
    }
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        self.found.close();
        if let Some(senders) = waiting.get_mut(&self.payload) {
            senders.retain(|sender| !sender.is_closed());
            if senders.is_empty() {
                waiting.remove(&self.payload);
            }
        }
    }
}

async fn scan_blocks(mut blocks: Blocks, waiting: Waiters) {
    loop {
        match blocks.next().await {
            Ok(Some(block)) => notify_waiters(&block, &waiting),
            Ok(None) => return,
            Err(_) => {} // the error is transient, or the waiters time out
        }
    }
}

fn notify_waiters(block: &SealedBlock, waiting: &Waiters) {
    let mut waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
    if waiting.is_empty() {
        return;
    }
    let entries = block.decode().ok().and_then(|block| block.data);
    for (index, entry) in (0..).zip(&entries.unwrap_or_default().data) {
        for sender in waiting.remove(&payload(entry)).unwrap_or_default() {
            let _ = sender.send(Position::new(block.number(), index)); // the receiver may have been dropped
        }
    }
}
