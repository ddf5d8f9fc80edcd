//! Account statements.
//!
//! Bookings are interleaved with all other events of the channel, which can number many millions. The first statement
//! indexes the date range of each chunk of events, and later ones read only the chunks that overlap their period.

use std::ops::Range;

use parking_lot::Mutex;
use prost::Message as _;

use super::days::Days;
use super::{Member, MemberError};
use state::account::Account;
use state::modules::asset;
use state::wire::asset::Booked;
use state::wire::replica::Event;

/// Number of events per chunk.
const PART_EVENTS: usize = 10_000;

/// A line of a statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Booking {
    pub block: u64,
    /// The sender's timestamp, in seconds since the Unix epoch, unless the agent knows that the block is from another
    /// day. A booking made by the channel itself has the date of the preceding message.
    pub sent_at: i64,
    pub booked: Booked,
}

impl Member {
    /// Whether the replica may lack bookings that are dated `from` or later.
    pub fn may_lack_bookings(&self, from: i64) -> Result<bool, MemberError> {
        let complete = self.0.replica.bookings_from()?;
        Ok(complete > 0 && from <= Days::read(&self.0.store)?.latest_before(complete))
    }

    /// Returns the bookings on an account between two dates, given in seconds since 1970.
    pub fn statement(&self, account: Account, from: i64, until: i64) -> Result<Vec<Booking>, MemberError> {
        let mut bookings = Vec::new();
        let read = |first, max| self.0.replica.events(first, max);
        let days = Days::read(&self.0.store)?;
        let date = |block, sent_at| days.date(block, sent_at);
        self.0
            .event_dates
            .read(from..until, PART_EVENTS, read, date, |sent_at, event| {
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

/// The date ranges of all complete chunks read so far.
#[derive(Debug, Default)]
pub(super) struct EventDates(Mutex<Vec<DateSpan>>);

/// A position in the event log.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    next_event: u64,
    /// The date of the preceding message, which also applies to events that the channel generates itself.
    date: i64,
}

#[derive(Clone, Copy, Debug)]
struct DateSpan {
    earliest: i64,
    latest: i64,
    end: Mark,
}

impl EventDates {
    /// Calls `found` with each event whose date is in `dates`, in order. `events` reads from a given event number,
    /// and `date` corrects the timestamp of a message in a block.
    /// `part_events` must be the same in all calls.
    fn read<E>(
        &self,
        dates: Range<i64>,
        part_events: usize,
        events: impl Fn(u64, usize) -> Result<Vec<(u64, Event)>, E>,
        date: impl Fn(u64, i64) -> i64,
        mut found: impl FnMut(i64, Event),
    ) -> Result<(), E> {
        let mut at = Mark::default();
        for index in 0.. {
            let known = self.0.lock().get(index).copied();
            if let Some(part) = known
                && (part.latest < dates.start || dates.end <= part.earliest)
            {
                at = part.end;
                continue;
            }
            let mut some = events(at.next_event, part_events)?;
            let is_full = some.len() == part_events;
            // Pruning may have shrunk an indexed chunk in the meantime.
            some.retain(|(number, _)| known.is_none_or(|part| *number < part.end.next_event));
            let (mut earliest, mut latest) = (i64::MAX, i64::MIN);
            for (number, event) in some {
                if event.sent_at != 0 {
                    at.date = event.sent_at;
                }
                at.next_event = number + 1;
                let corrected = date(event.block, at.date);
                // The span includes the timestamp, because one that is in the future now may be accepted later.
                earliest = earliest.min(corrected);
                latest = latest.max(corrected).max(at.date);
                if dates.contains(&corrected) {
                    found(corrected, event);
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
            if parts.len() == index {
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

    /// Creates one event per date. Date 0 marks an event generated by the channel itself.
    fn events(dates: &[i64]) -> Vec<(u64, Event)> {
        let event = |sent_at: &i64| Event {
            sent_at: *sent_at,
            ..Event::default()
        };
        (0..).zip(dates.iter().map(event)).collect()
    }

    /// Returns the matching dates, and the number of chunks read.
    fn read(known: &EventDates, all: &[(u64, Event)], dates: Range<i64>) -> (Vec<i64>, usize) {
        let (mut found, reads) = (Vec::new(), Cell::new(0));
        let some = |first, max| {
            reads.set(reads.get() + 1);
            let events = all.iter().filter(|(number, _)| *number >= first);
            Ok::<_, Infallible>(events.take(max).cloned().collect())
        };
        let Ok(()) = known.read(dates, 3, some, |_, date| date, |date, _| found.push(date));
        (found, reads.get())
    }

    #[test]
    fn indexed_statement_reads_only_overlapping_chunks() {
        let known = EventDates::default();
        let mut all = events(&[10, 11, 0, 20, 21, 15, 0, 30, 31, 32]);
        assert_eq!(read(&known, &all, 11..16), (vec![11, 11, 15, 15], 4));
        // The last chunk is always read, since it is still growing.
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
    fn forged_date_does_not_apply_to_all_later_events() {
        let all = events(&[i64::MAX - 1, 12, 0]);
        assert_eq!(read(&EventDates::default(), &all, 12..13).0, [12, 12]);
    }
}
