//! Summarizes each channel's saved envelopes in memory, because reading them is slow, and unsafe while a chain writes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use protos::envelope::header_type;
use protos::{BlockNumber, ChannelId};

use super::{LogError, LogState, LogWrite, RetiredLogOrigin, SavedEnvelope, SavedEnvelopes, Wal};
use crate::chain::SubmissionKind;
use crate::requirements::is_endorser_transaction;
use crate::saving::{Exit, Exits};

/// A log that also updates a [`SavedSummary`] before each call returns, and so before an envelope is acknowledged.
pub struct TrackedLog {
    log: Arc<dyn Wal>,
    tallies: Mutex<BTreeMap<ChannelId, Tally>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SavedSummary {
    pub count: u64,
    /// The envelopes whose type BFT does not order.
    pub unfit_for_bft: u64,
    /// The oldest block that must still be searched for the envelopes. `None` if there are none.
    pub first_unsearched: Option<BlockNumber>,
    /// Whether they have an [origin](SavedEnvelopes::origin).
    pub has_origin: bool,
}

#[derive(Default)]
struct Tally {
    count: u64,
    unfit_ids: Vec<u64>,
    searched: BlockNumber,
    has_origin: bool,
    exits: Exits,
}

impl TrackedLog {
    pub(super) fn new(log: Arc<dyn Wal>) -> Self {
        Self {
            log,
            tallies: Mutex::default(),
        }
    }

    /// Returns `None` until the channel's saved envelopes have been read or written. Performs no I/O.
    pub fn summary(&self, channel: &ChannelId) -> Option<SavedSummary> {
        self.tallies().get(channel).map(|tally| SavedSummary {
            count: tally.count,
            unfit_for_bft: tally.unfit_ids.len() as u64,
            first_unsearched: (tally.count > 0).then(|| tally.searched.next()),
            has_origin: tally.has_origin,
        })
    }

    /// Returns the envelopes that were lost to corruption.
    pub fn take_exits(&self, channel: &ChannelId) -> Exits {
        let take = |tally: &mut Tally| std::mem::take(&mut tally.exits);
        self.tallies().get_mut(channel).map_or_default(take)
    }

    fn tallies(&self) -> MutexGuard<'_, BTreeMap<ChannelId, Tally>> {
        self.tallies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record_read(&self, channel: &ChannelId, saved: &SavedEnvelopes) {
        if self.log.take_corruption(channel) {
            let mut tallies = self.tallies();
            let tally = tallies.entry(channel.clone()).or_default();
            let reason = "the log is corrupt, so their number may be higher or lower".to_owned();
            let count = usize::try_from(tally.count.max(1)).unwrap_or(usize::MAX);
            tally.exits.leave(count, &Exit::Untraceable(reason));
        }
        self.record(channel, &LogWrite::replacing_saved(saved.clone()));
    }

    fn record(&self, channel: &ChannelId, write: &LogWrite) {
        let Some(save) = &write.save else {
            return;
        };
        let is_unfit = |one: &&SavedEnvelope| {
            let found = header_type(one.envelope.entry());
            one.kind == SubmissionKind::Normal && !found.is_some_and(is_endorser_transaction)
        };
        let added: Vec<_> = save.added.iter().filter(is_unfit).map(|one| one.id).collect();
        let mut tallies = self.tallies();
        let tally = tallies.entry(channel.clone()).or_default();
        tally.unfit_ids.retain(|id| save.extends > 0 && save.keeps(*id));
        tally.unfit_ids.extend(added);
        tally.count = save.pending.iter().map(|ids| ids.end - ids.start).sum();
        tally.searched = save.searched;
        tally.has_origin = write.saved_origin.is_some();
    }
}

impl Wal for TrackedLog {
    fn load(&self, channel: &ChannelId) -> Result<LogState, LogError> {
        let state = self.log.load(channel);
        state.inspect(|state| self.record_read(channel, &state.saved))
    }

    fn saved(&self, channel: &ChannelId) -> Result<SavedEnvelopes, LogError> {
        let saved = self.log.saved(channel);
        saved.inspect(|saved| self.record_read(channel, saved))
    }

    fn channels(&self) -> Vec<ChannelId> {
        self.log.channels()
    }

    fn write(&self, writes: &[(ChannelId, LogWrite)]) -> Result<(), LogError> {
        self.log.write(writes)?;
        for (channel, write) in writes {
            self.record(channel, write);
        }
        Ok(())
    }

    fn retire(&self, channel: &ChannelId, retired: RetiredLogOrigin) -> Result<(), LogError> {
        self.log.retire(channel, retired)
    }

    fn remove(&self, channel: &ChannelId) -> Result<(), LogError> {
        self.log.remove(channel)
    }
}
