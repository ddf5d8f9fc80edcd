//! The age of blocks, in a setting or a flag.

use std::time::Duration;

/// Parses the age of blocks, as in `FileLedger.Retain`: a whole number and one of the units `d`, `h` and `s`. There is no unit `m`,
/// which could mean minutes, months or megabytes.
pub fn parse_age(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let seconds = match unit.trim().to_ascii_lowercase().as_str() {
        "d" => 24 * 3600,
        "h" => 3600,
        "s" => 1,
        _ => return None,
    };
    digits
        .parse::<u64>()
        .ok()?
        .checked_mul(seconds)
        .map(Duration::from_secs)
}
