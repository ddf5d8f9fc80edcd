//! Dates as users type them.

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use protos::BlockTime;

const DAY_MILLIS: u64 = 24 * 60 * 60 * 1000;
/// The only accepted order of year, month and day, with a zero for each digit.
const DAY_PATTERN: &[u8] = b"0000-00-00";

/// A whole day in UTC, or an instant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Date {
    text: String,
    /// The first millisecond since the Unix epoch that is not before the date.
    pub start: u64,
    /// The first millisecond that is after the date.
    pub end: u64,
}

/// A text that is not an unambiguous date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a date in UTC such as 2027-01-31 or 2027-01-31T09:00, or with an offset such as 2027-01-31T09:00+01:00"
)]
pub struct ExpectedDate;

impl FromStr for Date {
    type Err = ExpectedDate;

    fn from_str(text: &str) -> Result<Self, ExpectedDate> {
        let day = text.bytes().take(DAY_PATTERN.len());
        let shape = day.map(|byte| if byte.is_ascii_digit() { b'0' } else { byte });
        // The parser would ignore the name of a zone in brackets.
        if !shape.eq(DAY_PATTERN.iter().copied()) || text.contains('[') {
            return Err(ExpectedDate);
        }
        let in_utc = |_| Offset::UTC.to_timestamp(text.parse::<DateTime>()?);
        let instant = text
            .parse::<Timestamp>()
            .or_else(in_utc)
            .map_err(|_| ExpectedDate)?;
        let nanos = u128::try_from(instant.as_nanosecond()).unwrap_or(0);
        let millis = |millis: u128| u64::try_from(millis).map_err(|_| ExpectedDate);
        let length = if text.len() == DAY_PATTERN.len() {
            DAY_MILLIS
        } else {
            1
        };
        Ok(Self {
            text: text.to_owned(),
            start: millis(nanos.div_ceil(1_000_000))?,
            end: millis(nanos / 1_000_000)? + length,
        })
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Formats a block's time in RFC 3339, in UTC.
pub fn format_time(time: BlockTime) -> String {
    // Every block time is in range.
    let time = Timestamp::from_millisecond(time.millis().cast_signed()).unwrap_or_default();
    format!("{time:.3}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(text: &str) -> Option<(u64, u64)> {
        text.parse().ok().map(|date: Date| (date.start, date.end))
    }

    #[test]
    fn date_without_a_zone_is_in_utc() {
        assert_eq!(range("1970-01-02"), Some((DAY_MILLIS, 2 * DAY_MILLIS)));
        for text in [
            "1970-01-01T00:01",
            "1970-01-01 00:01:00Z",
            "1970-01-01T02:01+02:00",
        ] {
            assert_eq!(range(text), Some((60_000, 60_001)), "{text}");
        }
        assert_eq!(range("1970-01-01T00:00:00.0015Z"), Some((2, 2)));
    }

    #[test]
    fn ambiguous_and_impossible_dates_are_refused() {
        let texts = [
            "01/02/2027",
            "01-02-2027",
            "27-01-02",
            "2027-01",
            "20270102T0900",
            "2027-02-30",
            "2027-01-02+01:00",
            "2027-01-02T09:00 CST",
            "2027-10-31T02:30[Europe/Berlin]",
            "yesterday",
        ];
        for text in texts {
            assert_eq!(range(text), None, "{text}");
        }
    }
}
