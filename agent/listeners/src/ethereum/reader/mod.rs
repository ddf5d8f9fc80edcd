//! Decides which blocks to read next, and evaluates the providers' responses, without I/O.
//!
//! ```text
//!                 heads ─► next(): blocks first to last ─► results ─► evaluate()
//! ┌─ Read: the blocks extend the chain; report events, then add()     │
//! ├─ TakeBack: the chain was reorganised; take_back() the last group ◄┤
//! ├─ Again: too many blocks for the providers; fewer next time       ◄┤
//! └─ Later: no majority; fewer blocks too if some do not respond     ◄┘
//! ```

pub(crate) mod agreement;
mod cursor;
pub(crate) mod health;
#[cfg(test)]
mod tests;

use super::blocks::Blocks;
use super::rpc::ProviderError;
use agreement::majority;

pub(crate) use cursor::Cursor;

/// Initial and maximum number of blocks in a query.
const SPAN_FIRST: u64 = 1000;
const SPAN_MAX: u64 = 10_000;
/// Maximum number of events handled together, unless a single block has more.
const EVENTS_MAX: usize = 5000;

/// Reads the chain, starting at a cursor.
#[derive(Debug)]
pub(crate) struct Reader {
    cursor: Cursor,
    /// Number of blocks in the next query.
    span: u64,
}

/// The result of a query to all providers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Read(Blocks),
    /// The last blocks were removed by a reorganisation.
    TakeBack,
    /// Repeat the query immediately with fewer blocks.
    Again,
    /// Repeat the query later, since there is no majority.
    Later,
}

impl Reader {
    pub(crate) fn new(cursor: Cursor) -> Self {
        Self {
            cursor,
            span: SPAN_FIRST,
        }
    }

    /// Extends the next query up to this block, within the limit.
    pub(crate) fn reach(&mut self, last: u64) {
        let span = last.saturating_add(1).saturating_sub(self.cursor.next);
        self.span = span.clamp(SPAN_FIRST, SPAN_MAX);
    }

    pub(crate) fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Returns the first and last block of the next query, or `None` if there are no unread blocks up to `reached`.
    pub(crate) fn next(&self, reached: u64) -> Option<(u64, u64)> {
        let first = self.cursor.next;
        (first <= reached).then(|| (first, reached.min(first + self.span - 1)))
    }

    /// Evaluates the responses for the block range returned by [`next`](Self::next).
    pub(crate) fn evaluate(
        &mut self,
        (first, last): (u64, u64),
        responses: &[Result<Blocks, ProviderError>],
    ) -> Verdict {
        let agreed = majority(responses);
        let is_refused =
            |response: &Result<Blocks, ProviderError>| matches!(response, Err(ProviderError::Refused(_)));
        let is_silent = |response: &Result<Blocks, ProviderError>| {
            response.as_ref().is_err_and(ProviderError::is_silence)
        };
        let is_too_much = match agreed {
            Some(blocks) => blocks.events.len() > EVENTS_MAX,
            None => responses.iter().any(is_refused),
        };
        if is_too_much && last > first {
            self.span = (last - first).div_ceil(2);
            return Verdict::Again;
        }
        let Some(blocks) = agreed else {
            // Some providers do not respond to queries that are too large.
            if responses.iter().any(is_silent) {
                self.span = (last - first).div_ceil(2).max(1);
            }
            return Verdict::Later;
        };
        // Grow the range slowly, because an oversized query wastes a full timeout.
        self.span = (self.span + self.span / 32 + 1).min(SPAN_MAX);
        if self.cursor.is_followed_by(&blocks.before) {
            Verdict::Read(blocks.clone())
        } else {
            Verdict::TakeBack
        }
    }

    /// Advances the cursor past these blocks. Returns the first block number of each group that is no longer needed.
    pub(crate) fn add(&mut self, blocks: &Blocks) -> Vec<u64> {
        self.cursor.add(blocks)
    }

    /// Goes back by one group, and returns its first block.
    pub(crate) fn take_back(&mut self) -> Option<u64> {
        self.cursor.take_back()
    }
}
