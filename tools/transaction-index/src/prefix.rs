//! Abbreviated transaction ids and block hashes.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};

use crate::Id;

/// Shorter prefixes are rarely unique, and more likely a mistake.
const DIGITS_MIN: usize = 4;
const DIGITS_MAX: usize = 64;

/// The first hexadecimal digits of a transaction id or block hash, or all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdPrefix(String);

/// The reason why a string is not a valid [`IdPrefix`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdPrefixError {
    /// The string contains a character that is not a hexadecimal digit.
    #[error("{0:?} is not a hexadecimal digit; an id consists of 64 hexadecimal digits")]
    Character(char),
    /// The string has too few or too many digits.
    #[error("expected {DIGITS_MIN} to 64 hexadecimal digits, found {0}")]
    Length(usize),
}

impl FromStr for IdPrefix {
    type Err = IdPrefixError;

    /// Accepts either case, surrounding white space, a leading `0x`, and the ellipsis that tables append. A whole id
    /// may also be in base64, as Fabric's tools print hashes.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(id) = whole_id(text.trim_ascii()) {
            return Ok(Self(hex::encode(id)));
        }
        let text = text
            .trim_ascii()
            .trim_end_matches(['…', '.'])
            .to_ascii_lowercase();
        let digits = text.strip_prefix("0x").unwrap_or(&text);
        if let Some(other) = digits.chars().find(|char| !char.is_ascii_hexdigit()) {
            return Err(IdPrefixError::Character(other));
        }
        if !(DIGITS_MIN..=DIGITS_MAX).contains(&digits.len()) {
            return Err(IdPrefixError::Length(digits.len()));
        }
        Ok(Self(digits.to_owned()))
    }
}

fn whole_id(base64: &str) -> Option<Vec<u8>> {
    let id = STANDARD.decode(base64).or_else(|_| URL_SAFE.decode(base64));
    id.ok().filter(|id| id.len() * 2 == DIGITS_MAX)
}

impl fmt::Display for IdPrefix {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl IdPrefix {
    /// Whether `id` starts with these digits.
    pub fn matches(&self, id: &[u8; 32]) -> bool {
        hex::encode(id).starts_with(&self.0)
    }

    /// Returns the index keys that start with these digits.
    pub(crate) fn keys(&self) -> RangeInclusive<Id> {
        let padded = |padding| {
            let mut digits = self.0.chars().filter_map(|digit| digit.to_digit(16));
            let mut next = || u8::try_from(digits.next().unwrap_or(padding)).unwrap_or_default();
            std::array::from_fn(|_| next() << 4 | next())
        };
        padded(0)..=padded(0xf)
    }
}
