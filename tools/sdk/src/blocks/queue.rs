//! The blocks that a stream has read ahead, bounded in bytes.

use std::collections::VecDeque;
use std::sync::Arc;

use protos::SealedBlock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::Error;
use crate::deliver::memory_bytes;

/// The size of the queue. A larger block fills it alone.
const BYTES_MAX: u32 = 8 << 20;
/// An error counts as this many bytes, so that few outdated errors precede the blocks after an outage.
const ERROR_BYTES: u32 = BYTES_MAX / 4;

/// Consecutive blocks, or the reason why there are none at present.
type Item = Result<Vec<SealedBlock>, Error>;

pub(super) fn queue() -> (Sender, Receiver) {
    let (items, queued) = mpsc::unbounded_channel();
    let space = Arc::new(Semaphore::new(BYTES_MAX as usize));
    let receiver = Receiver {
        queued,
        blocks: VecDeque::new(),
        error: None,
    };
    (Sender { items, space }, receiver)
}

pub(super) struct Sender {
    items: mpsc::UnboundedSender<(Item, OwnedSemaphorePermit)>,
    space: Arc<Semaphore>,
}

impl Sender {
    /// Waits for space. Returns false if the receiver is gone.
    pub(super) async fn send(&self, item: Item) -> bool {
        let bytes = item.as_ref().map_or(ERROR_BYTES, |blocks| {
            let bytes: usize = blocks.iter().map(memory_bytes).sum();
            u32::try_from(bytes).map_or(BYTES_MAX, |bytes| bytes.min(BYTES_MAX))
        });
        let space = Arc::clone(&self.space).acquire_many_owned(bytes).await;
        space.is_ok_and(|space| self.items.send((item, space)).is_ok())
    }
}

#[derive(Debug)]
pub(super) struct Receiver {
    queued: mpsc::UnboundedReceiver<(Item, OwnedSemaphorePermit)>,
    /// The rest of the last item.
    blocks: VecDeque<SealedBlock>,
    error: Option<Error>,
}

impl Receiver {
    /// Returns `None` if the sender is gone. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Option<SealedBlock>, Error> {
        while self.is_drained()
            && let Some((item, _)) = self.queued.recv().await
        {
            self.unpack(item);
        }
        self.error.take().map_or_else(|| Ok(self.blocks.pop_front()), Err)
    }

    /// Returns the next block if it is already queued.
    pub(super) fn next_ready(&mut self) -> Option<SealedBlock> {
        if self.is_drained() {
            let (item, _) = self.queued.try_recv().ok()?;
            self.unpack(item);
        }
        self.blocks.pop_front()
    }

    fn is_drained(&self) -> bool {
        self.blocks.is_empty() && self.error.is_none()
    }

    fn unpack(&mut self, item: Item) {
        match item {
            Ok(blocks) => self.blocks = blocks.into(),
            Err(error) => self.error = Some(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use protos::BlockNumber;

    use super::*;

    fn block(bytes: usize) -> SealedBlock {
        let block = protos::block::next(BlockNumber(1), &[0; 32], vec![vec![0; bytes].into()]);
        SealedBlock::seal(&block).unwrap()
    }

    #[tokio::test]
    async fn queue_is_bounded_by_bytes_and_takes_any_single_block() {
        for bytes in [3000, 1 << 20, 20 << 20] {
            let ((sender, mut receiver), block) = (queue(), block(bytes));
            let send =
                || tokio::task::coop::unconstrained(sender.send(Ok(vec![block.clone()]))).now_or_never();
            let count = std::iter::from_fn(send).count();
            assert_eq!(count, (BYTES_MAX as usize / memory_bytes(&block)).max(1));
            receiver.next().await.unwrap().unwrap();
            assert_eq!(send(), Some(true));
        }
    }

    #[tokio::test]
    async fn error_keeps_its_place_between_blocks() {
        let (sender, mut receiver) = queue();
        let error = Error::Unavailable {
            reason: String::new(),
        };
        for item in [Ok(vec![block(1), block(2)]), Err(error), Ok(vec![block(3)])] {
            assert!(sender.send(item).await);
        }
        drop(sender);
        let ready: Vec<_> = std::iter::from_fn(|| receiver.next_ready()).collect();
        assert_eq!((ready, receiver.next_ready()), (vec![block(1), block(2)], None));
        receiver.next().await.unwrap_err();
        assert_eq!(receiver.next().await.unwrap(), Some(block(3)));
        assert_eq!(receiver.next().await.unwrap(), None);
    }
}
