//! What was booked on an account.
//!
//! Bookings stand among all events of the channel, of which there can be many millions. The first statement finds out which dates
//! each part of them has, and later ones read the parts with their days alone.

use std::ops::Range;

use parking_lot::Mutex;
use prost::Message as _;

use super::{Member, MemberError};
use state::account::Account;
use state::modules::asset;
use state::wire::asset::Booked;
use state::wire::replica::Event;

/// Events that are read at a time.
const PART_EVENTS: usize = 10_000;

/// A line of a statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Booking {
    pub block: u64,
    /// The sender's date, in seconds since 1970; 0 where the channel did it by itself.
    pub sent_at: i64,
    pub booked: Booked,
}

impl Member {
    /// What was booked on an account from one date until another, in seconds since 1970.
    pub fn statement(&self, account: Account, from: i64, until: i64) -> Result<Vec<Booking>, MemberError> {
        let mut bookings = Vec::new();
        let read = |first, max| self.0.replica.events(first, max);
        self.0
            .event_dates
            .read(from..until, PART_EVENTS, read, |sent_at, event| {
                if event.kind != "Booked" || event.module != asset::NAME {
                    return;
                }
                let booked = Booked::decode(event.data).unwrap_or_default();
                if booked.account == account.0[..] {
                    bookings.push(Booking {
                        block: event.block,
                        sent_at,
                        booked,
                    });
                }
            })?;
        Ok(bookings)
    }
}

/// The dates of all full parts that were read.
#[derive(Debug, Default)]
pub(super) struct EventDates(Mutex<Vec<DateSpan>>);

/// A place among the events.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    next_event: u64,
    /// The date of the message before it, which is that of what the channel does by itself.
    date: i64,
}

#[derive(Clone, Copy, Debug)]
struct DateSpan {
    earliest: i64,
    latest: i64,
    end: Mark,
}

impl EventDates {
    /// Calls `found` with each event that has a date in `dates`, in their order. `events` reads from an event number on.
    /// `part_events` must be the same in all calls.
    fn read<E>(
        &self,
        dates: Range<i64>,
        part_events: usize,
        events: impl Fn(u64, usize) -> Result<Vec<(u64, Event)>, E>,
        mut found: impl FnMut(i64, Event),
    ) -> Result<(), E> {
        let mut at = Mark::default();
        for place in 0.. {
            let known = self.0.lock().get(place).copied();
            if let Some(part) = known
                && (part.latest < dates.start || dates.end <= part.earliest)
            {
                at = part.end;
                continue;
            }
            let mut some = events(at.next_event, part_events)?;
            let is_full = some.len() == part_events;
            // Pruning may have shrunk a known part since.
            some.retain(|(number, _)| known.is_none_or(|part| *number < part.end.next_event));
            let (mut earliest, mut latest) = (i64::MAX, i64::MIN);
            for (number, event) in some {
                if event.sent_at != 0 {
                    at.date = event.sent_at;
                }
                at.next_event = number + 1;
                (earliest, latest) = (earliest.min(at.date), latest.max(at.date));
                if dates.contains(&at.date) {
                    found(at.date, event);
                }
            }
            if let Some(part) = known {
                at = part.end;
                continue;
            }
            if !is_full {
                break;
            }
            let mut parts = self.0.lock();
            if parts.len() == place {
                parts.push(DateSpan {
                    earliest,
                    latest,
                    end: at,
                });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::convert::Infallible;

    use super::*;

    /// One event for each date; 0: by the channel itself.
    fn events(dates: &[i64]) -> Vec<(u64, Event)> {
        let event = |sent_at: &i64| Event {
            sent_at: *sent_at,
            ..Event::default()
        };
        (0..).zip(dates.iter().map(event)).collect()
    }

    /// The dates that are found, and how many parts were read for them.
    fn read(known: &EventDates, all: &[(u64, Event)], dates: Range<i64>) -> (Vec<i64>, usize) {
        let (mut found, reads) = (Vec::new(), Cell::new(0));
        let some = |first, max| {
            reads.set(reads.get() + 1);
            let events = all.iter().filter(|(number, _)| *number >= first);
            Ok::<_, Infallible>(events.take(max).cloned().collect())
        };
        let Ok(()) = known.read(dates, 3, some, |date, _| found.push(date));
        (found, reads.get())
    }

    #[test]
    fn a_statement_reads_only_the_events_around_its_days_once_all_were_read() {
        let known = EventDates::default();
        let mut all = events(&[10, 11, 0, 20, 21, 15, 0, 30, 31, 32]);
        assert_eq!(read(&known, &all, 11..16), (vec![11, 11, 15, 15], 4));
        // The last part is always read, since there will be more in it.
        assert_eq!(read(&known, &all, 15..16), (vec![15, 15], 3));
        assert_eq!(read(&known, &all, 10..12), (vec![10, 11, 11], 2));
        all = events(&[10, 11, 0, 20, 21, 15, 0, 30, 31, 32, 11]);
        assert_eq!(read(&known, &all, 10..12), (vec![10, 11, 11, 11], 2));
    }

    #[test]
    fn pruned_events_cause_no_duplicates_or_gaps() {
        let known = EventDates::default();
        let mut all = events(&[10, 11, 12, 20, 21, 22, 10, 31, 32, 11]);
        assert_eq!(read(&known, &all, 10..12).0, [10, 11, 10, 11]);
        all.retain(|(number, _)| !(1..6).contains(number));
        assert_eq!(read(&known, &all, 10..12).0, [10, 10, 11]);
    }

    #[test]
    fn a_date_that_a_sender_makes_up_is_not_that_of_all_that_the_channel_does_later() {
        let all = events(&[i64::MAX - 1, 12, 0]);
        assert_eq!(read(&EventDates::default(), &all, 12..13).0, [12, 12]);
    }
}
