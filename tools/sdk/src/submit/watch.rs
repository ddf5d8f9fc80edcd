//! Finds submissions in new blocks.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use protos::{SealedBlock, TxId};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Receipt;
use crate::Error;
use crate::blocks::{Blocks, FirstBlock, FollowedSince};
use crate::channel::{Channel, StaleReads};
use crate::envelope::SignedEnvelope;

/// Who waits for which envelope. A block holds an envelope as the bytes that were sent.
type Waiters = Arc<Mutex<HashMap<Bytes, oneshot::Sender<TxLocation>>>>;

#[derive(Clone, Copy, Debug)]
struct TxLocation {
    block: u64,
    index: usize,
}

/// Follows the channel from the height that it had when this was opened.
#[derive(Debug)]
pub(super) struct Watch {
    waiting: Waiters,
    followed_since: FollowedSince,
    _task: JoinSet<()>,
}

impl Watch {
    pub(super) async fn open(channel: Arc<Channel>) -> Result<Self, Error> {
        // What an orderer that lags does not show may be in a block all the same, and would be sent twice.
        let blocks = Blocks::open(channel, FirstBlock::Next, StaleReads::Never).await?;
        let (waiting, followed_since) = (Waiters::default(), blocks.followed_since());
        let mut task = JoinSet::new();
        task.spawn(look(blocks, waiting.clone()));
        Ok(Self {
            waiting,
            followed_since,
            _task: task,
        })
    }

    /// Looks for an envelope in all blocks from now on.
    pub(super) fn expect(&self, signed: &SignedEnvelope) -> WatchGuard<'_> {
        let (sender, found) = oneshot::channel();
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.insert(signed.bytes.clone(), sender);
        WatchGuard {
            watch: self,
            envelope: signed.bytes.clone(),
            tx_id: signed.tx_id,
            found,
        }
    }

    /// Since when no block can have been missed, or be late for the sake of the orderer that it is read from.
    pub(super) fn followed_since(&self) -> Instant {
        self.followed_since.since()
    }
}

/// An envelope that is looked for until this is dropped.
pub(super) struct WatchGuard<'a> {
    watch: &'a Watch,
    envelope: Bytes,
    tx_id: TxId,
    found: oneshot::Receiver<TxLocation>,
}

impl WatchGuard<'_> {
    /// Where it stands, once it is in a block.
    pub(super) async fn found(&mut self) -> Result<Receipt, Error> {
        let tx_id = self.tx_id;
        match (&mut self.found).await {
            Ok(TxLocation { block, index }) => Ok(Receipt { tx_id, block, index }),
            Err(_) => Err(Error::Unknown {
                tx_id,
                reason: "the runtime is shutting down".to_owned(),
            }),
        }
    }
}

impl Drop for WatchGuard<'_> {
    fn drop(&mut self) {
        let mut waiting = self.watch.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.remove(&self.envelope);
    }
}

async fn look(mut blocks: Blocks, waiting: Waiters) {
    loop {
        match blocks.next().await {
            Ok(Some(block)) => tell(&block, &waiting),
            Ok(None) => return,
            Err(_) => {} // it passes, or whoever waits runs out of patience
        }
    }
}

fn tell(block: &SealedBlock, waiting: &Waiters) {
    let mut waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
    if waiting.is_empty() {
        return;
    }
    let entries = block.decode().ok().and_then(|block| block.data);
    for (index, entry) in entries.unwrap_or_default().data.iter().enumerate() {
        if let Some(sender) = waiting.remove(entry) {
            let block = block.number().0;
            let _ = sender.send(TxLocation { block, index }); // whoever asked may have stopped waiting
        }
    }
}
