//! The saved envelopes of a channel that has no running chain (ADR 023).
//!
//! | module | contents |
//! |---|---|
//! | `hand_over` | a follower searches its blocks for them, and submits the rest to the consenters |
//! | `rejoin` | they outlast the channel's removal, and return only to their own chain |

mod hand_over;
mod rejoin;

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use consensus::Requirements;
use consensus::request::RequestId;
use consensus::saving::{Exit, Exits, content, restore};
use consensus::wal::{Identity, LogError, LogWrite, SavedEnvelope, SavedEnvelopes, SavedSummary};
use consensus::wal::{TrackedLog, Wal as _};
use ledger::ReadError;
use protos::{BlockNumber, ChannelId, Height};

pub(super) use hand_over::with_hand_over;
pub use rejoin::OnRemoval;
pub(super) use rejoin::{may_begin, prepare_removal};

use super::descriptors::read_retrying;
use super::node_context::NodeContext;
use super::view::View;
use crate::metrics::ChannelMetrics;

impl NodeContext {
    /// Performs no I/O.
    pub(crate) fn saved_summary(&self, channel: &ChannelId) -> SavedSummary {
        let summary = self.consenters.log().and_then(|log| log.summary(channel));
        summary.unwrap_or_default()
    }

    /// Makes the summary known, unless it already is, as for every running chain. Performs blocking I/O.
    pub(super) fn summarize_saved(&self, channel: &ChannelId) {
        if let Some(log) = self.consenters.log().filter(|log| log.summary(channel).is_none()) {
            let _ = log.saved(channel); // an unusable log is reported by the roles that need it
        }
    }
}

/// Leaves only the saved envelopes that are in none of the readable blocks of a quarantined channel.
pub(super) fn search_quarantined(node: &NodeContext, channel: &ChannelId, view: &View) {
    if let Ok(Some(mut saved)) = Saved::load(node, channel)
        && saved.stored.origin.is_none()
    {
        let _ = saved.search(view); // their number only stays too high
    }
}

/// A copy of the saved envelopes in the log, which each change is written to. All methods perform blocking I/O.
struct Saved {
    log: Arc<TrackedLog>,
    channel: ChannelId,
    meter: Arc<ChannelMetrics>,
    stored: SavedEnvelopes,
}

impl Saved {
    /// Returns `None` if there are no envelopes.
    fn load(node: &NodeContext, channel: &ChannelId) -> Result<Option<Self>, LogError> {
        node.summarize_saved(channel);
        let log = node.consenters.log();
        let Some(log) = log.filter(|_| node.saved_summary(channel).count > 0) else {
            return Ok(None);
        };
        Ok(Some(Self {
            stored: log.saved(channel)?,
            log: Arc::clone(log),
            channel: channel.clone(),
            meter: node.metrics.open_channel(channel),
        }))
    }

    /// Whether the original of this log may order the envelopes too.
    fn is_copied(&self) -> Result<bool, LogError> {
        let identity = self.log.load(&self.channel)?.identity;
        Ok(identity.as_ref().is_some_and(Identity::is_copied))
    }

    /// Removes the envelopes that are in the blocks of `view`. Returns false if not all blocks were searched, because the
    /// ledger is shorter than before, or a block awaits its repair.
    fn search(&mut self, view: &View) -> Result<bool, LogError> {
        let height = view.reader().height();
        if height <= Height::of_tip(self.stored.searched) {
            return Ok(height == Height::of_tip(self.stored.searched));
        }
        let (is_pruned, is_corrupt) = (Cell::new(false), Cell::new(false));
        let read = |number: BlockNumber| {
            let (found, cause) = match read_retrying(|| view.reader().get(number)) {
                Err(ReadError::Pruned { .. }) => (view.retention().read_pruned(number), &is_pruned),
                found => (found.ok().flatten(), &is_corrupt),
            };
            let block = found.and_then(|block| block.decode().ok());
            cause.set(cause.get() || block.is_none());
            Ok::<_, std::convert::Infallible>(block.unwrap_or_default())
        };
        let by_request = Requirements::for_config(view.rules().bundle()).rejects_duplicates;
        let key = |entry: &Bytes| {
            let request = by_request.then(|| RequestId::from_entry(entry));
            request.flatten().ok_or_else(|| content(entry))
        };
        let left = restore(&self.channel, &self.stored, height, read, key);
        if is_corrupt.get() && !left.envelopes.is_empty() {
            return Ok(false);
        }
        self.store(left)?;
        if is_pruned.get() {
            let reason = "this node lacks blocks that may contain them".to_owned();
            self.remove_all(&Exit::Untraceable(reason))?;
        }
        Ok(true)
    }

    /// Removes the envelopes for which `exit` returns a reason.
    fn remove(&mut self, exit: impl Fn(&SavedEnvelope) -> Option<Exit>) -> Result<(), LogError> {
        let (mut left, mut exits) = (self.stored.clone(), Exits::default());
        left.envelopes
            .retain(|one| exit(one).inspect(|exit| exits.leave(1, exit)).is_none());
        self.store(left)?;
        exits.report(&self.channel, &*self.meter);
        Ok(())
    }

    fn remove_all(&mut self, exit: &Exit) -> Result<(), LogError> {
        self.remove(|_| Some(exit.clone()))
    }

    fn store(&mut self, saved: SavedEnvelopes) -> Result<(), LogError> {
        if saved != self.stored {
            let write = LogWrite::replacing_saved(saved.clone());
            self.log.write(&[(self.channel.clone(), write)])?;
            self.stored = saved;
        }
        Ok(())
    }
}
