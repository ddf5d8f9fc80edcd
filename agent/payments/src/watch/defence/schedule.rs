//! The schedule of payment channels to check. Idle payment channels take no space in it.

use std::collections::{BTreeMap, BTreeSet};

use crate::watch::duties::Duties;
use crate::watch::local::FamilyId;

/// Payment channels by the beat of their next check.
#[derive(Debug, Default)]
pub(super) struct CheckSchedule {
    checks: BTreeSet<(u64, FamilyId)>,
    /// Payment channels, ordered by the beat until which they need the clock to run.
    clocks: BTreeSet<(u64, FamilyId)>,
    /// Each payment channel's entries in both sets.
    entries: BTreeMap<FamilyId, DueBeats>,
}

#[derive(Clone, Copy, Debug, Default)]
struct DueBeats {
    check: Option<u64>,
    clock: Option<u64>,
}

impl CheckSchedule {
    pub(super) fn check_now(&mut self, family: FamilyId) {
        let clock = self.entries.get(&family).and_then(|entry| entry.clock);
        let check = Some(0);
        self.set(family, DueBeats { check, clock });
    }

    /// Returns the payment channels that are due by beat `now`. They remain due until [`note`](Self::note) is called.
    pub(super) fn due(&self, now: u64) -> Vec<FamilyId> {
        let due = self.checks.iter().take_while(|(beat, _)| *beat <= now);
        due.map(|(_, family)| family.clone()).collect()
    }

    /// Schedules a payment channel's next check according to its duties.
    pub(super) fn note(&mut self, family: FamilyId, duties: &Duties) {
        let entry = DueBeats {
            check: duties.look_at,
            clock: duties.clock_until,
        };
        self.set(family, entry);
    }

    /// Returns the latest beat until which any payment channel needs the clock to run.
    pub(super) fn clock_until(&self) -> Option<u64> {
        self.clocks.last().map(|(beat, _)| *beat)
    }

    fn set(&mut self, family: FamilyId, entry: DueBeats) {
        let old = self.entries.remove(&family).unwrap_or_default();
        for (beats, old, new) in [
            (&mut self.checks, old.check, entry.check),
            (&mut self.clocks, old.clock, entry.clock),
        ] {
            if let Some(old) = old {
                beats.remove(&(old, family.clone()));
            }
            if let Some(new) = new {
                beats.insert((new, family.clone()));
            }
        }
        if entry.check.is_some() || entry.clock.is_some() {
            self.entries.insert(family, entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;

    fn family(number: u8) -> FamilyId {
        FamilyId {
            channel: Bytes::copy_from_slice(&[number]),
            owner: Arc::from("north"),
        }
    }

    fn duties(check_at: Option<u64>, clock_until: Option<u64>) -> Duties {
        Duties {
            due: Vec::new(),
            look_at: check_at,
            clock_until,
        }
    }

    #[test]
    fn family_is_due_once_at_last_scheduled_beat() {
        let mut schedule = CheckSchedule::default();
        for number in [1, 2, 3] {
            schedule.check_now(family(number));
        }
        assert_eq!(schedule.due(0), [family(1), family(2), family(3)]);
        schedule.note(family(1), &duties(None, None));
        schedule.note(family(2), &duties(Some(8), Some(20)));
        schedule.note(family(3), &duties(Some(7), Some(30)));
        assert_eq!(schedule.due(6), []);
        assert_eq!(schedule.due(7), [family(3)]);
        assert_eq!(schedule.due(8), [family(3), family(2)]);
        assert_eq!(schedule.clock_until(), Some(30));
        schedule.check_now(family(3));
        assert_eq!(schedule.due(0), [family(3)]);
        schedule.note(family(3), &duties(None, None));
        assert_eq!(schedule.clock_until(), Some(20));
        schedule.note(family(2), &duties(None, None));
        assert!(schedule.entries.is_empty() && schedule.checks.is_empty() && schedule.clocks.is_empty());
    }
}
