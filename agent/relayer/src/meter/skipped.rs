//! Served relays that did not meet the difficulty. Only a per-session summary of these relays is stored. Without the
//! summary, an application could repeat the requests for free after a restart.

use std::collections::BTreeMap;

use super::{MeteredSession, RelayMeter, SessionId};

/// A summary of a session's skipped relays.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Skipped {
    #[prost(uint64, tag = "1")]
    pub(crate) count: u64,
    /// After a restart, request numbers up to this one are refused.
    #[prost(uint64, tag = "2")]
    pub(crate) highest: u64,
    /// The last beat at which the session accepts requests.
    #[prost(uint64, tag = "3")]
    pub(crate) grace_end: u64,
}

impl RelayMeter {
    /// Counts a served relay that will not be stored.
    pub(crate) fn skip(&self, session: &MeteredSession, number: u64) {
        let mut counts = session.counts.lock();
        counts.skipped += 1;
        counts.highest_skipped = counts.highest_skipped.max(number);
        self.shrink_bond(session, &counts);
    }

    /// Returns the summaries of the sessions that still accept requests.
    pub(crate) fn skipped(&self) -> BTreeMap<SessionId, Skipped> {
        let mut all = self.0.restored.lock().clone();
        for (id, session) in self.0.sessions.read().iter() {
            let counts = session.counts.lock();
            if counts.skipped > 0 {
                let skipped = all.entry(*id).or_default();
                skipped.count += counts.skipped;
                skipped.highest = skipped.highest.max(counts.highest_skipped);
                skipped.grace_end = session.header.grace_end;
            }
        }
        let beat = self.0.channel.now().beat;
        all.retain(|_, skipped| beat <= skipped.grace_end);
        all
    }

    /// Restores the summaries at startup, before any session is resumed.
    pub(crate) fn restore_skipped(&self, skipped: BTreeMap<SessionId, Skipped>) {
        *self.0.restored.lock() = skipped;
    }
}
