//! Limits the requests that expired timers send (`docs/spec/bft.md` §3.2).
//!
//! On a full link every timer expires, and copies of the whole backlog would delay the blocks further. Only new blocks
//! therefore allow more than a trickle.

use super::queue::Share;
use crate::bft::options::BftConfig;
use crate::bft::request::RequestId;

/// The bytes per interval that need no block. The last request may exceed them.
const TRICKLE_BYTES: usize = 64 << 10;

/// A request whose timer has expired.
pub(super) struct Due {
    /// The tick at which the timer started.
    pub(super) since: u64,
    pub(super) id: RequestId,
    pub(super) bytes: usize,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Quota {
    /// The number of batches that the next tick may send.
    batches: usize,
    trickled_bytes: usize,
}

impl Quota {
    /// A full block allows one batch. A block with free capacity shows that the leader lacks the requests that it omits.
    pub(super) fn note_block(&mut self, block: Share, config: &BftConfig) {
        let batches = if block.is_full_batch(config) {
            1
        } else {
            usize::MAX
        };
        self.batches = self.batches.saturating_add(batches);
    }

    pub(super) fn start_interval(&mut self) {
        self.trickled_bytes = 0;
    }

    /// Returns the requests to send in this tick. The oldest timers come first, so every request gets its turn.
    /// Blocks allow only the requests whose timers started before the tick `built_at`.
    pub(super) fn select(&mut self, mut due: Vec<Due>, built_at: u64, config: &BftConfig) -> Vec<RequestId> {
        let batches = std::mem::take(&mut self.batches);
        let count_max = batches.saturating_mul(config.batch_count_max);
        let bytes_max = batches.saturating_mul(config.batch_bytes_max);
        let (mut selected, mut bytes) = (Vec::new(), 0);
        due.sort_by_key(|request| request.since);
        for request in due {
            bytes += request.bytes;
            if selected.len() >= count_max || bytes > bytes_max || request.since >= built_at {
                if self.trickled_bytes >= TRICKLE_BYTES {
                    break;
                }
                self.trickled_bytes += request.bytes;
            }
            selected.push(request.id);
        }
        selected
    }
}
