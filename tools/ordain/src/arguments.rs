//! Parsers for the values of flags that several commands have.

use std::time::Duration;

use protos::duration::GoDuration;

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let parsed: GoDuration = text.parse().map_err(|error| format!("{error}"))?;
    parsed
        .to_std()
        .ok_or_else(|| "a duration cannot be negative".to_owned())
}
