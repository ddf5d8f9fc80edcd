//! Splits a long response into pieces that are billed individually. Each piece is a separate relay.
//!
//! The supplier's offer specifies the piece size: `https://shop.example#piece=64KB` or `#piece=10s`. A request that
//! names no piece is refused. Data that arrives after a piece is full belongs to the next piece, so a
//! piece is never empty and is never billed before there is data to send.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

const PART: &str = "#piece=";
/// Minimum piece size. Any account can offer a service, so the price of a request must buy at least this much.
const KILOBYTES_MIN: u64 = 16;

/// The part of a response that costs the price of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece {
    Bytes(u64),
    /// All data that arrives within this time of the first byte.
    Time(Duration),
}

impl Piece {
    /// Parses the piece size from an offer's address. `None` means that each response is billed as a whole.
    pub fn of_offer(address: &str) -> Option<Self> {
        let (_, piece) = address.split_once(PART)?;
        piece.parse().ok()
    }

    /// Returns `url` with this piece size appended, for use in an offer.
    pub fn offer(self, url: &str) -> String {
        format!("{url}{PART}{self}")
    }

    /// Returns how many of the `next` bytes fit in a piece of the given `age` that already has `sent` bytes.
    pub(crate) fn fitting_bytes(self, sent: u64, age: Duration, next: usize) -> usize {
        match self {
            Self::Bytes(most) => {
                let left = most.saturating_sub(sent);
                usize::try_from(left).map_or(next, |left| left.min(next))
            }
            Self::Time(most) if age < most => next,
            Self::Time(_) => 0,
        }
    }

    /// Whether the piece may end before the response does.
    pub(crate) fn is_full(self, sent: u64, age: Duration) -> bool {
        match self {
            Self::Bytes(most) => sent >= most,
            Self::Time(most) => age >= most,
        }
    }
}

impl FromStr for Piece {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let kilobytes = text
            .strip_suffix("KB")
            .and_then(|number| number.parse::<u32>().ok());
        let seconds = text
            .strip_suffix('s')
            .and_then(|number| number.parse::<u32>().ok());
        match (kilobytes.map(u64::from), seconds.map(u64::from)) {
            (Some(kilobytes), _) if kilobytes >= KILOBYTES_MIN => Ok(Self::Bytes(kilobytes << 10)),
            (_, Some(seconds)) if seconds > 0 => Ok(Self::Time(Duration::from_secs(seconds))),
            _ => Err(format!(
                "'{text}' is not a valid piece size; next: use a size such as 64KB (at least \
                 {KILOBYTES_MIN}KB) or a duration such as 10s"
            )),
        }
    }
}

impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "{}KB", bytes >> 10),
            Self::Time(time) => write!(f, "{}s", time.as_secs()),
        }
    }
}

#[cfg(test)]
mod tests {
    use http::Uri;

    use super::*;

    const TEN: Piece = Piece::Time(Duration::from_secs(10));

    #[test]
    fn offer_encodes_piece_size_without_changing_the_target() {
        for (text, piece) in [("64KB", Piece::Bytes(65_536)), ("10s", TEN)] {
            let address = piece.offer("https://shop.example:9054");
            assert_eq!(address, format!("https://shop.example:9054#piece={text}"));
            assert_eq!(Piece::of_offer(&address), Some(piece));
            let uri: Uri = address.parse().unwrap();
            let parts = (uri.host(), uri.port_u16(), uri.path(), uri.query());
            assert_eq!(parts, (Some("shop.example"), Some(9054), "/", None));
        }
        assert_eq!(Piece::of_offer("https://shop.example"), None);
        for text in ["", "10", "0s", "15KB", "-1s", "10m", "KB", "99999999999KB"] {
            assert!(text.parse::<Piece>().is_err(), "{text}");
        }
    }

    #[test]
    fn data_after_a_full_piece_belongs_to_the_next() {
        let (recent, old) = (Duration::from_secs(9), Duration::from_secs(10));
        let bytes = Piece::Bytes(100);
        assert_eq!(bytes.fitting_bytes(0, old, 70), 70);
        assert_eq!(bytes.fitting_bytes(70, old, 70), 30);
        assert_eq!(bytes.fitting_bytes(100, old, 1), 0);
        assert_eq!(
            (
                TEN.fitting_bytes(100, recent, 70),
                TEN.fitting_bytes(100, old, 70)
            ),
            (70, 0)
        );
        assert_eq!(
            (bytes.is_full(99, old), bytes.is_full(100, recent)),
            (false, true)
        );
        assert_eq!((TEN.is_full(0, recent), TEN.is_full(0, old)), (false, true));
    }
}
