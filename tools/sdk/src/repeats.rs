//! Detects transactions that a channel contains more than once.

use std::collections::{HashSet, VecDeque};

use protos::TxId;
use protos::envelope::Opened;
use protos::hash::{Hash, Sha256};

/// As many as the orderers remember. They take about 20 MB.
const REMEMBERED_MAX: usize = 200_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Key {
    /// A transaction id and the length of its nonce. The id alone does not identify the creator, because it hashes the
    /// nonce and the creator without a separator.
    Signed(TxId, usize),
    /// The hash of a payload without a valid signer. Anyone can copy an id, which must not hide the real transaction.
    Unsigned(Hash),
}

#[derive(Debug, Default)]
pub(crate) struct Repeats {
    known: HashSet<Key>,
    /// Oldest first.
    order: VecDeque<Key>,
}

impl Repeats {
    /// Remembers an envelope. Returns true if a remembered one has the same valid signer and nonce, or if both have no
    /// valid signer and the same payload.
    pub(crate) fn is_repeat(&mut self, envelope: &Opened, is_signed: bool) -> bool {
        let key = match envelope.signature_header() {
            Ok(header) if is_signed => {
                Key::Signed(TxId::compute(&header.nonce, &header.creator), header.nonce.len())
            }
            _ => Key::Unsigned(Sha256::digest(&envelope.payload)),
        };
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
