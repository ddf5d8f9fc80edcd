//! Parses JSON that a person may have edited.

use serde::de::{DeserializeOwned, Error as _};
use serde_json::Error;

use crate::lookalike;

/// Like [`serde_json::from_str`], with the errors of [`explain`].
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    serde_json::from_str(text).map_err(|error| explain(text, error))
}

/// Names the [lookalike](mod@lookalike) at which the parsing of `text` failed, if any.
pub fn explain(text: &str, error: Error) -> Error {
    let line = text.split('\n').nth(error.line().saturating_sub(1));
    let rest = line.and_then(|line| line.get(error.column().checked_sub(1)?..));
    match rest.and_then(lookalike::find) {
        Some(found) if found.offset == 0 => Error::custom(format!("{error}, found {found}")),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syntax_error_names_the_lookalike() {
        for (text, start) in [
            (
                "{\r\n\u{a0}\"a\": 1}",
                "key must be a string at line 2 column 1, found a no-break space",
            ),
            (
                "{\"a\": “b”}",
                "expected value at line 1 column 7, found a typographic quote",
            ),
            (
                "```json\n{}\n```",
                "expected value at line 1 column 1, found a Markdown code fence",
            ),
            (
                "{}\n```",
                "trailing characters at line 2 column 1, found a Markdown code fence",
            ),
        ] {
            let error = parse::<serde_json::Value>(text).unwrap_err().to_string();
            assert!(error.starts_with(start), "{error}");
        }
    }

    #[test]
    fn lookalikes_in_strings_are_text() {
        assert_eq!(parse::<String>("\"“a\u{a0}\"").unwrap(), "“a\u{a0}");
        let error = parse::<Vec<String>>("[x, \"\u{a0}\"]").unwrap_err();
        assert_eq!(error.to_string(), "expected value at line 1 column 2");
    }
}
