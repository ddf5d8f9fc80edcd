//! Truncates and escapes text from clients, for log lines and responses.

use std::fmt::{self, Display, Write as _};

use input::escape;

/// Longer than any valid channel name.
pub const NAME_BYTES_MAX: usize = 256;
/// Exceeds the length of any error message that does not quote oversized input. Even when escaped, a message of this
/// length is far below gRPC's header limit.
pub const MESSAGE_BYTES_MAX: usize = 2048;

/// Length-limited text without control characters. The beginning and the end are kept, because an error message often
/// gives its cause after the quoted input.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Excerpt(String);

impl Excerpt {
    /// Creates an excerpt of a client-supplied name.
    pub fn name(name: impl Display) -> Self {
        Self(escape::line(&truncate(name, NAME_BYTES_MAX)))
    }

    /// Creates an excerpt of a message that may quote client input.
    pub fn message(message: impl Display) -> Self {
        Self(escape::line(&truncate(message, MESSAGE_BYTES_MAX)))
    }
}

impl Display for Excerpt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<Excerpt> for String {
    fn from(excerpt: Excerpt) -> Self {
        excerpt.0
    }
}

/// Keeps at most `bytes_max` bytes of `text`, and notes how many were omitted. Never holds the whole text.
pub(crate) fn truncate(text: impl Display, bytes_max: usize) -> String {
    let mut ends = Ends {
        kept: String::new(),
        half: bytes_max / 2,
        omitted: 0,
    };
    let _ = write!(ends, "{text}"); // a failing `Display` leaves the text that it has written
    ends.cut_middle();
    if ends.omitted > 0 {
        let note = format!("[{} bytes omitted]", ends.omitted);
        ends.kept
            .insert_str(ends.kept.floor_char_boundary(ends.half), &note);
    }
    ends.kept
}

/// Collects the first and the last `half` bytes of a text.
struct Ends {
    kept: String,
    half: usize,
    omitted: usize,
}

impl Ends {
    fn cut_middle(&mut self) {
        if self.kept.len() > 2 * self.half {
            let start = self.kept.floor_char_boundary(self.half);
            let end = self.kept.ceil_char_boundary(self.kept.len() - self.half);
            self.omitted += end - start;
            self.kept.replace_range(start..end, "");
        }
    }
}

impl fmt::Write for Ends {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while !text.is_empty() {
            let (part, rest) = text.split_at(text.ceil_char_boundary(self.half));
            self.kept.push_str(part);
            if self.kept.len() > 4 * self.half {
                self.cut_middle();
            }
            text = rest;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_up_to_the_limit_is_unchanged() {
        let name = "é".repeat(NAME_BYTES_MAX / 2);
        assert_eq!(Excerpt::name(&name).to_string(), name);
        assert!(Excerpt::name(name + "x").to_string().contains("bytes omitted]"));
        let message = "x".repeat(MESSAGE_BYTES_MAX);
        assert_eq!(Excerpt::message(&message).to_string(), message);
        assert!(
            Excerpt::message(message + "x")
                .to_string()
                .contains("[1 bytes omitted]")
        );
    }

    #[test]
    fn long_message_keeps_its_beginning_and_its_cause() {
        let input = "€".repeat(1 << 20);
        let excerpt = Excerpt::message(format_args!("illegal key {input}: too long")).to_string();
        assert!(excerpt.starts_with("illegal key €") && excerpt.ends_with("€: too long"));
        assert!(excerpt.len() < MESSAGE_BYTES_MAX + 30, "{}", excerpt.len());
    }

    #[test]
    fn control_and_direction_characters_are_escaped() {
        let excerpt = Excerpt::name("a\nb\x1b[2J\u{202e}");
        assert_eq!(excerpt.to_string(), r"a\nb\u{1b}[2J\u{202e}");
    }
}
