//! The range of blocks that `--from` and `--to` select.

use std::str::FromStr;
use std::time::SystemTime;

use client::timeline::{Boundary, Date, Timeline, format_time};
use protos::{BlockNumber, BlockTime, SealedBlock};

use crate::{Failure, output};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum From {
    Oldest,
    Newest,
    Next,
    Number(u64),
    Date(Date),
}

impl FromStr for From {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "oldest" => Ok(Self::Oldest),
            "newest" => Ok(Self::Newest),
            "next" => Ok(Self::Next),
            _ => (text.parse().map(Self::Number))
                .or_else(|_| text.parse().map(Self::Date))
                .map_err(|date| {
                    format!("invalid block {text:?}: expected oldest, newest, next, a number, or {date}")
                }),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EndBlock {
    Newest,
    Number(u64),
    Date(Date),
}

impl FromStr for EndBlock {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "newest" => Ok(Self::Newest),
            _ => (text.parse().map(Self::Number))
                .or_else(|_| text.parse().map(Self::Date))
                .map_err(|date| format!("invalid block {text:?}: expected newest, a number, or {date}")),
        }
    }
}

pub(super) struct Range {
    from: From,
    /// `None` with `--follow`.
    to: Option<EndBlock>,
}

/// The first block at or after the start date, and the first block after the end date. Each is the height if there is no
/// such block, and is unused if the range lacks that date.
#[derive(Clone, Copy, Default)]
pub(super) struct Dates {
    start: u64,
    end: u64,
}

/// A range in block numbers. It is empty if it ends before `first`.
pub(super) struct Span {
    pub(super) first: BlockNumber,
    pub(super) end: End,
    /// The start date in milliseconds, if the source has no block since then, so that `first` may still precede it.
    pub(super) pending_start: Option<u64>,
}

#[derive(Clone, Copy)]
pub(super) enum End {
    /// The range includes all future blocks.
    Never,
    /// The range ends with this block, whichever blocks follow.
    Block(BlockNumber),
    /// The range ends with this block because the source has no later one.
    Newest(BlockNumber),
}

impl Span {
    pub(super) fn last(&self) -> Option<BlockNumber> {
        match self.end {
            End::Never => None,
            End::Block(last) | End::Newest(last) => Some(last),
        }
    }
}

impl Range {
    /// Rejects a reversed range. A node would return `NOT_FOUND`, which does not explain the mistake.
    pub(super) fn new(from: From, to: Option<EndBlock>) -> Result<Self, Failure> {
        let reason = match (&from, &to) {
            (From::Number(from), Some(EndBlock::Number(to))) if from > to => {
                format!("--from {from} is greater than --to {to}")
            }
            (From::Date(from), Some(EndBlock::Date(to))) if from.start >= to.end => {
                format!("--from {from} is later than --to {to}")
            }
            // The stream would begin with the next block, which may precede the date.
            (From::Date(from), None | Some(EndBlock::Number(_))) if is_future(from) => {
                format!("--from {from} is in the future")
            }
            _ => return Ok(Self { from, to }),
        };
        Err(Failure::usage(format!("invalid block range: {reason}")))
    }

    pub(super) fn has_date(&self) -> bool {
        matches!(self.from, From::Date(_)) || matches!(self.to, Some(EndBlock::Date(_)))
    }

    pub(super) fn may_end_at_newest(&self) -> bool {
        matches!(self.to, Some(EndBlock::Newest | EndBlock::Date(_)))
    }

    pub(super) fn needs_newest(&self) -> bool {
        self.may_end_at_newest() || !matches!(self.from, From::Oldest | From::Number(_))
    }

    pub(super) async fn find_dates<F>(&self, timeline: &Timeline<impl Fn(u64) -> F>) -> Result<Dates, Failure>
    where
        F: Future<Output = Result<Option<SealedBlock>, Failure>>,
    {
        let mut dates = Dates::default();
        if let From::Date(date) = &self.from {
            dates.start = certain(timeline.find(date.start).await?, "--from", date)?;
        }
        if let Some(EndBlock::Date(date)) = &self.to {
            dates.end = certain(timeline.find(date.end).await?, "--to", date)?;
            if let Some(time) = timeline.time(dates.end).await? {
                let (number, time) = (dates.end, format_time(time));
                cli::note!("the range ends before block {number}, which is dated {time}");
            }
        }
        let beside = [dates.start, dates.end].map(|after| [after.saturating_sub(1), after]);
        if (beside.as_flattened().iter()).any(|number| timeline.is_dated_by_one_key(*number)) {
            warn_of_one_key();
        }
        Ok(dates)
    }

    pub(super) fn resolve(&self, newest: BlockNumber, dates: Dates) -> Span {
        let first = match self.from {
            From::Oldest => BlockNumber::GENESIS,
            From::Newest => newest,
            From::Next => newest.next(),
            From::Number(number) => BlockNumber(number),
            From::Date(_) => BlockNumber(dates.start),
        };
        let end = match self.to {
            None => End::Never,
            Some(EndBlock::Newest) if self.from == From::Next => End::Newest(first),
            Some(EndBlock::Number(number)) => End::Block(BlockNumber(number)),
            Some(EndBlock::Date(_)) if dates.end <= newest.0 => {
                End::Block(BlockNumber(dates.end.saturating_sub(1)))
            }
            Some(EndBlock::Newest | EndBlock::Date(_)) => End::Newest(newest),
        };
        let pending_start = match &self.from {
            From::Date(date) if first > newest => Some(date.start),
            _ => None,
        };
        Span {
            first,
            end,
            pending_start,
        }
    }
}

pub(super) fn warn_of_one_key() {
    output::warn(&[
        "one orderer's key is enough to move the ends of this range; compare it with a second member's"
            .to_owned(),
    ]);
}

fn is_future(date: &Date) -> bool {
    BlockTime::from_clock(SystemTime::now()).is_some_and(|now| now.millis() < date.start)
}

fn certain(boundary: Boundary, option: &str, date: &Date) -> Result<u64, Failure> {
    match boundary {
        Boundary::Before(number) => Ok(number),
        Boundary::Uncertain { first, last } => {
            let safe = if option == "--from" { first } else { last };
            Err(Failure::new(format!(
                "the boundary of {option} {date} is uncertain: it lies within blocks {first} to {last}, whose \
                 times are unknown, ahead or out of order, or which are pruned"
            ))
            .hint(format!("pass {option} {safe} to include all of these blocks")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_parse_as_names_numbers_or_dates() {
        assert_eq!("oldest".parse(), Ok(From::Oldest));
        assert_eq!("12".parse(), Ok(From::Number(12)));
        assert_eq!("newest".parse(), Ok(EndBlock::Newest));
        assert!(matches!("2027-01-31".parse(), Ok(EndBlock::Date(_))));
        assert!("latest".parse::<From>().is_err());
        assert!("next".parse::<EndBlock>().is_err());
        assert!("-1".parse::<From>().is_err());
    }
}
