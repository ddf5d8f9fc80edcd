//! Parses and formats RFC 3339 timestamps for the years 1 to 9999 (`docs/spec/tools.md` §3.2, §3.3).

use prost_types::Timestamp;

/// 0001-01-01T00:00:00Z
const SECONDS_MIN: i64 = -62_135_596_800;
/// 9999-12-31T23:59:59Z
const SECONDS_MAX: i64 = 253_402_300_799;
const NANOS_MAX: i32 = 999_999_999;

/// Formats in UTC with 0, 3, 6 or 9 fraction digits. Returns `None` if out of range.
pub(super) fn format(time: Timestamp) -> Option<String> {
    (in_range(time.seconds) && (0..=NANOS_MAX).contains(&time.nanos)).then(|| time.to_string())
}

/// Reads a date, a time with at most 9 fraction digits, and `Z` or an offset. The parser of `Timestamp` also accepts
/// other forms.
pub(super) fn parse(text: &str) -> Option<Timestamp> {
    let mut rest = text;
    let year = number(&mut rest, 4, "-")?;
    let mut field = |then| u8::try_from(number(&mut rest, 2, then)?).ok();
    let (month, day) = (field("-")?, field("T")?);
    let (hour, minute, second) = (field(":")?, field(":")?, field("")?);
    let nanos = fraction(&mut rest)?;
    let local = Timestamp::date_time(year, month, day, hour, minute, second).ok()?;
    let seconds = local.seconds - offset_seconds(rest)?;
    in_range(seconds).then_some(Timestamp { seconds, nanos })
}

fn in_range(seconds: i64) -> bool {
    (SECONDS_MIN..=SECONDS_MAX).contains(&seconds)
}

/// Consumes `digits` digits, followed by `then`.
fn number(rest: &mut &str, digits: usize, then: &str) -> Option<i64> {
    let (head, tail) = rest.split_at_checked(digits)?;
    *rest = tail.strip_prefix(then)?;
    decimal(head)
}

fn decimal(digits: &str) -> Option<i64> {
    let only_digits = digits.bytes().all(|byte| byte.is_ascii_digit());
    only_digits.then(|| digits.parse().ok())?
}

fn fraction(rest: &mut &str) -> Option<i32> {
    let Some(digits) = rest.strip_prefix('.') else {
        return Some(0);
    };
    let end = digits.bytes().take_while(u8::is_ascii_digit).count();
    let (digits, tail) = digits.split_at_checked(end)?;
    *rest = tail;
    if digits.is_empty() || digits.len() > 9 {
        return None;
    }
    format!("{digits:0<9}").parse().ok()
}

fn offset_seconds(text: &str) -> Option<i64> {
    if text == "Z" {
        return Some(0);
    }
    let (sign, mut rest) = text.split_at_checked(1)?;
    let hours = number(&mut rest, 2, ":")?;
    let minutes = number(&mut rest, 2, "")?;
    if !rest.is_empty() || hours > 23 || minutes > 59 {
        return None;
    }
    let seconds = hours * 3600 + minutes * 60;
    match sign {
        "+" => Some(seconds),
        "-" => Some(-seconds),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(text: &str) -> Option<i64> {
        parse(text).map(|time| time.seconds)
    }

    #[test]
    fn range_limits_round_trip() {
        for (text, at) in [
            ("0001-01-01T00:00:00Z", SECONDS_MIN),
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T12:00:00Z", 951_825_600),
            ("9999-12-31T23:59:59Z", SECONDS_MAX),
        ] {
            assert_eq!(seconds(text), Some(at), "{text}");
            let time = Timestamp {
                seconds: at,
                nanos: 0,
            };
            assert_eq!(format(time).as_deref(), Some(text));
        }
        let outside = |seconds, nanos| format(Timestamp { seconds, nanos });
        assert_eq!(outside(SECONDS_MIN - 1, 0), None);
        assert_eq!(outside(SECONDS_MAX + 1, 0), None);
        assert_eq!(outside(0, -1), None);
        assert_eq!(outside(0, NANOS_MAX + 1), None);
        assert_eq!(seconds("0001-01-01T00:00:00+00:01"), None);
    }

    #[test]
    fn every_day_of_four_centuries_has_one_date() {
        let first = seconds("1900-01-01T00:00:00Z").unwrap();
        for day in 0..146_097 {
            let time = Timestamp {
                seconds: first + day * 86_400,
                nanos: 0,
            };
            assert_eq!(parse(&format(time).unwrap()), Some(time));
        }
    }

    #[test]
    fn fractions_use_minimal_digit_groups() {
        let text = |nanos| format(Timestamp { seconds: 0, nanos }).unwrap();
        assert_eq!(text(500_000_000), "1970-01-01T00:00:00.500Z");
        assert_eq!(text(500), "1970-01-01T00:00:00.000000500Z");
        assert_eq!(parse("1970-01-01T00:00:00.25Z").unwrap().nanos, 250_000_000);
    }

    #[test]
    fn offsets_are_converted_to_utc() {
        assert_eq!(seconds("1970-01-01T02:00:00+02:00"), Some(0));
        assert_eq!(seconds("1969-12-31T23:30:00-00:30"), Some(0));
    }

    #[test]
    fn other_forms_are_refused() {
        for text in [
            "2026-01-01 00:00:00Z",
            "2026-01-01T00:00:00",
            "2026-1-01T00:00:00Z",
            "2026-02-29T00:00:00Z",
            "2026-00-01T00:00:00Z",
            "2026-01-01T24:00:00Z",
            "2026-01-01T00:00:60Z",
            "2026-01-01T00:00:00.Z",
            "2026-01-01T00:00:00.0123456789Z",
            "2026-01-01T00:00:00+2:00",
            "2026-01-01T00:00:00Z ",
            "é026-01-01T00:00:00Z",
            "",
        ] {
            assert_eq!(seconds(text), None, "{text}");
        }
    }
}
