//! The rules that relate the fields of a [`PendingQueue`].

use super::{PendingEnvelope, PendingQueue};

impl PendingQueue {
    /// Walks the whole queue, so only builds with debug assertions do it. They include the simulations.
    pub(in crate::raft::core) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let totals = |is_counted: fn(&PendingEnvelope) -> bool| {
            let counted = self.iter().filter(|(_, one)| is_counted(one));
            counted.fold((0, 0), |(count, bytes), (_, one)| {
                (count + 1, bytes + one.envelope.entry().len())
            })
        };
        assert_eq!(totals(|_| true), (self.count, self.bytes));
        assert_eq!(
            totals(|one| one.is_postponed),
            (self.postponed_count, self.postponed_bytes)
        );
        assert_eq!(totals(|one| one.content.hash.is_some()).0, self.by_hash.len());
        assert_eq!(totals(|one| one.request.is_some()).0, self.by_request.len());
        assert!(
            self.slots.front().is_none_or(Option::is_some),
            "the queue starts with a gap"
        );
        assert!(self.ordered_end <= self.first);
        let ends = [
            self.found_end,
            self.save_end,
            self.restored_end,
            self.unindexed_from,
        ];
        assert!(ends.iter().all(|end| *end <= self.end()));
        match &self.held_keys {
            Some(keys) => {
                assert!(keys.len() == self.count && self.iter().all(|(_, one)| keys.contains(&one.key)));
            }
            None => assert!(
                self.iter()
                    .is_sorted_by(|(_, one), (_, next)| one.key.number < next.key.number)
            ),
        }
        assert!(self.confirmed <= self.last_number && self.confirmed_end <= self.save_end);
        for (position, one) in self.iter() {
            assert_eq!(one.content.hash.is_some(), position < self.unindexed_from);
            assert!(!one.needs_save || position < self.save_end);
            assert!(!one.is_postponed || one.needs_save);
            assert!(one.sent.is_none() || one.forwarded_at.is_some());
            assert!(!self.is_restored(position) || (one.ticket.is_none() && one.forwarded_at.is_some()));
        }
    }
}
