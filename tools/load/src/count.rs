//! Counts how often a run's envelopes appear in a ledger.

use std::sync::Arc;

use protos::SealedBlock;

use crate::tally::Tally;

/// The envelopes that a finished run sent to one channel, and which of them were acknowledged.
pub struct SentEnvelopes {
    tally: Arc<Tally>,
}

impl SentEnvelopes {
    pub(crate) fn new(tally: Arc<Tally>) -> Self {
        Self { tally }
    }

    /// Creates a counter that looks for these envelopes in a ledger.
    pub fn count(&self) -> LedgerCounter<'_> {
        LedgerCounter {
            tally: &self.tally,
            times: vec![0; self.tally.len()],
        }
    }
}

/// Counts the envelopes in the blocks of a ledger.
pub struct LedgerCounter<'a> {
    tally: &'a Tally,
    times: Vec<u8>,
}

/// The result of counting a run's envelopes in a ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LedgerCount {
    /// Envelopes found exactly once.
    pub once: u64,
    /// Acknowledged envelopes that were not found.
    pub missing: u64,
    /// Envelopes found more than once.
    pub repeated: u64,
}

impl LedgerCounter<'_> {
    /// Counts the envelopes in `block`.
    pub fn take(&mut self, block: &SealedBlock) {
        let data = block.decode().ok().and_then(|block| block.data);
        for entry in data.iter().flat_map(|data| &data.data) {
            if let Some(index) = self.tally.find(0, entry) {
                self.times[index] = self.times[index].saturating_add(1);
            }
        }
    }

    /// Returns the result for the blocks so far.
    pub fn outcome(&self) -> LedgerCount {
        let mut counted = LedgerCount::default();
        for (index, times) in self.times.iter().enumerate() {
            match times {
                0 => counted.missing += u64::from(self.tally.is_acknowledged(index)),
                1 => counted.once += 1,
                _ => counted.repeated += 1,
            }
        }
        counted
    }
}
