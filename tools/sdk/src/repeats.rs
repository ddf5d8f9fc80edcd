//! Detects transactions that a channel contains more than once.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use protos::TxId;
use protos::envelope::Opened;

/// As many as the orderers remember. They take about 20 MB.
const REMEMBERED_MAX: usize = 200_000;

/// A transaction id and the length of its nonce. The id alone does not identify the creator, because it hashes the nonce
/// and the creator without a separator.
type Key = (TxId, usize);

#[derive(Debug, Default)]
pub(crate) struct Repeats {
    known: HashSet<Key>,
    /// Oldest first.
    order: VecDeque<Key>,
}

impl Repeats {
    /// Remembers a block entry. Returns true if a remembered entry has the same creator and nonce.
    pub(crate) fn is_repeat(&mut self, entry: &Bytes) -> bool {
        let Ok(Ok(header)) = Opened::open(entry.clone()).map(|opened| opened.signature_header()) else {
            return false;
        };
        let key = (TxId::compute(&header.nonce, &header.creator), header.nonce.len());
        if !self.known.insert(key) {
            return true;
        }
        self.order.push_back(key);
        if self.order.len() > REMEMBERED_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
        false
    }
}
