//! Parses amounts, durations and dates given on the command line. Errors describe the expected format.

use std::path::PathBuf;
use std::time::Duration;

use jiff::civil::Date;
use protos::duration::GoDuration;

/// The file or directory that a command creates.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(super) struct OutputPath {
    /// Path to create; it must not exist.
    path: Option<PathBuf>,
    /// Path to create, as an alternative to the positional argument.
    #[arg(long, value_name = "PATH")]
    output: Option<PathBuf>,
}

impl OutputPath {
    pub(super) fn path(self) -> PathBuf {
        self.path.or(self.output).unwrap_or_default()
    }
}

/// Parses an amount in an asset's unit.
pub(super) fn amount(text: &str) -> Result<u64, String> {
    let wrong = "expected a whole number in the asset's unit, such as 250 for 2.50 if the unit is 0.01";
    text.parse().map_err(|_| wrong.to_owned())
}

pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let duration: GoDuration = text.parse().map_err(|error| format!("{error}"))?;
    let duration = duration.to_std().filter(|duration| duration.as_millis() > 0);
    duration.ok_or_else(|| "expected a duration of at least one millisecond, such as 6h".to_owned())
}

pub(super) fn date(text: &str) -> Result<Date, String> {
    let wrong = "expected a date in the form YYYY-MM-DD, such as 2026-01-31";
    text.parse().map_err(|_| wrong.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_amount_or_date_error_names_the_expected_form() {
        assert_eq!(amount("250"), Ok(250));
        for text in ["2.50", "1,000", "1 000", "-5", ""] {
            let error = amount(text).unwrap_err();
            assert!(
                error.contains("whole number in the asset's unit"),
                "{text}: {error}"
            );
        }
        assert_eq!(date("2026-12-01"), Ok(jiff::civil::date(2026, 12, 1)));
        for text in ["24.12.2026", "2026-12-1", "12/24/2026", "2026-02-30"] {
            let error = date(text).unwrap_err();
            assert!(error.contains("YYYY-MM-DD"), "{text}: {error}");
        }
    }

    #[test]
    fn duration_needs_a_unit_and_must_be_positive() {
        assert_eq!(duration("6h"), Ok(Duration::from_hours(6)));
        for text in ["6", "0s", "-1h", "soon"] {
            duration(text).unwrap_err();
        }
    }
}
