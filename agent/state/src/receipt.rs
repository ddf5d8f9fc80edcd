//! Receipts: the transaction ID and block of a message that took effect.
//!
//! Receipts are kept only in memory, for API responses, and are not part of the state.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use protos::TxId;

/// Maximum number of changes retained. A call requests its receipt right after the block, so only the changes of the
/// last few blocks are needed.
const RECENT_MAX: usize = 4096;

/// Identifies a transaction on the ordering channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    pub tx_id: TxId,
    pub block: u64,
}

tokio::task_local! {
    static LAST_SUBMITTED: Cell<Option<Receipt>>;
}

/// Runs `work`, and also returns the receipt of the last message that it submitted and waited for.
pub async fn of_submission<T>(work: impl Future<Output = T>) -> (T, Option<Receipt>) {
    let work = async { (work.await, LAST_SUBMITTED.with(Cell::get)) };
    LAST_SUBMITTED.scope(Cell::new(None), work).await
}

/// Records a receipt. Does nothing outside [`of_submission`].
pub(crate) fn note_submission(receipt: Receipt) {
    let _ = LAST_SUBMITTED.try_with(|last| last.set(Some(receipt)));
}

/// The most recent messages from any member that changed payment channels or swap channels. Clones share their content.
#[derive(Clone, Default)]
pub(crate) struct RecentChanges(Arc<Mutex<VecDeque<(Bytes, Receipt)>>>);

impl RecentChanges {
    pub(crate) fn push(&self, id: &[u8], receipt: Receipt) {
        let mut changes = self.0.lock();
        if changes.len() == RECENT_MAX {
            changes.pop_front();
        }
        changes.push_back((Bytes::copy_from_slice(id), receipt));
    }

    pub(crate) fn newest(&self, id: &[u8]) -> Option<Receipt> {
        let changes = self.0.lock();
        let found = changes.iter().rev().find(|(changed, _)| changed == id);
        found.map(|(_, receipt)| *receipt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receipt(block: u64) -> Receipt {
        let tx_id = TxId::from_bytes([1; 32]);
        Receipt { tx_id, block }
    }

    #[tokio::test]
    async fn concurrent_calls_get_their_own_receipts() {
        let call = |block| {
            of_submission(async move {
                note_submission(receipt(block));
                tokio::task::yield_now().await;
            })
        };
        let (first, second, none) = tokio::join!(call(1), call(2), of_submission(async {}));
        assert_eq!(
            [first.1, second.1, none.1],
            [Some(receipt(1)), Some(receipt(2)), None]
        );
    }

    #[test]
    fn newest_change_is_found_until_it_is_evicted() {
        let changes = RecentChanges::default();
        changes.push(b"a", receipt(1));
        changes.push(b"a", receipt(2));
        assert_eq!(changes.newest(b"a"), Some(receipt(2)));
        (0..RECENT_MAX).for_each(|_| changes.push(b"b", receipt(3)));
        assert_eq!(changes.newest(b"a"), None);
    }
}
