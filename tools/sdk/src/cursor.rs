//! An application's position in the chain, as a string or in a crash-safe file.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use hex::FromHex as _;
use protos::block::Hash;
use protos::{ChannelId, SealedBlock};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::atomic_file::AtomicFile;

/// The last transaction that an application has processed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CursorPosition {
    pub(crate) channel: String,
    pub(crate) block: u64,
    /// Hash of that block's header in hex, which identifies the chain.
    pub(crate) hash: String,
    /// Zero-based index of the transaction in its block.
    pub(crate) index: usize,
}

impl CursorPosition {
    /// Returns the position of the transaction at `index` in `block`.
    pub(crate) fn new(channel: &ChannelId, block: &SealedBlock, index: usize) -> Self {
        Self {
            channel: channel.to_string(),
            block: block.number().0,
            hash: hex::encode(block.hash()),
            index,
        }
    }

    /// Accepts only the text that `Display` produces.
    fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split(':');
        let position = Self {
            channel: fields.next()?.to_owned(),
            block: fields.next()?.parse().ok()?,
            index: fields.next()?.parse().ok()?,
            hash: hex::encode(Hash::from_hex(fields.next()?).ok()?),
        };
        (position.to_string() == text).then_some(position)
    }

    /// Whether this position is in `block`, rather than in a block with the same number on another chain.
    pub(crate) fn is_in(&self, channel: &ChannelId, block: &SealedBlock) -> bool {
        *self == Self::new(channel, block, self.index)
    }
}

impl fmt::Display for CursorPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}:{}", self.channel, self.block, self.index, self.hash)
    }
}

/// The last transaction that an application has processed, and the file that records it, if any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    path: Option<PathBuf>,
    position: Option<CursorPosition>,
}

impl Cursor {
    /// Reads `path`. If the file does not exist, starts before the first transaction.
    pub(crate) fn read(path: &Path) -> Result<Self, Error> {
        let position = match input::file::read_to_string(path) {
            Ok(text) => Some(input::json::parse(&text).map_err(|error| invalid_cursor(path, &error))?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(invalid_cursor(path, &error)),
        };
        Ok(Self {
            path: Some(path.to_owned()),
            position,
        })
    }

    pub(crate) fn after(text: &str) -> Result<Self, Error> {
        let position = CursorPosition::parse(text).ok_or_else(|| Error::InvalidPosition {
            reason: format!("expected CHANNEL:BLOCK:INDEX:HASH from Transactions::position, not {text:?}"),
        })?;
        Ok(Self {
            path: None,
            position: Some(position),
        })
    }

    pub(crate) fn has_file(&self) -> bool {
        self.path.is_some()
    }

    pub(crate) fn position(&self) -> Option<&CursorPosition> {
        self.position.as_ref()
    }

    /// Saves `position` durably: writes a new file, syncs it, and renames it.
    pub(crate) fn save(&mut self, position: Option<CursorPosition>) -> Result<(), Error> {
        let path = self.path.as_ref().ok_or_else(no_file)?;
        if let Some(position) = position.filter(|position| self.position.as_ref() != Some(position)) {
            write(path, &position).map_err(|error| invalid_cursor(path, &error))?;
            self.position = Some(position);
        }
        Ok(())
    }

    /// Checks that the cursor belongs to `channel`.
    pub(crate) fn check(&self, channel: &ChannelId) -> Result<(), Error> {
        let Some(other) = self
            .position()
            .filter(|position| position.channel != channel.as_str())
        else {
            return Ok(());
        };
        let reason = format!("it belongs to channel {}", other.channel);
        Err(match &self.path {
            Some(path) => invalid_cursor(path, &reason),
            None => Error::InvalidPosition { reason },
        })
    }
}

/// Programs with a cursor file expect [`Error::Untrusted`] for a lost position.
pub(crate) fn error_for(cursor: Option<&Cursor>, error: Error) -> Error {
    match error {
        Error::PositionLost { .. } if cursor.is_some_and(Cursor::has_file) => Error::Untrusted {
            reason: error.to_string(),
        },
        error => error,
    }
}

pub(crate) fn no_file() -> Error {
    invalid_cursor(
        Path::new(""),
        &"no cursor file was specified; use Start::from_cursor",
    )
}

fn invalid_cursor(path: &Path, reason: &dyn fmt::Display) -> Error {
    Error::Cursor {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

fn write(path: &Path, position: &CursorPosition) -> io::Result<()> {
    AtomicFile::create(path, ".new", 0o666)?.write(&serde_json::to_vec(position)?)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn position(index: usize) -> CursorPosition {
        CursorPosition {
            channel: "test".to_owned(),
            block: 7,
            hash: "00".repeat(32),
            index,
        }
    }

    #[test]
    fn last_saved_position_is_read_back() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("seen.cursor");
        let mut cursor = Cursor::read(&path).unwrap();
        assert_eq!(cursor.position(), None);
        cursor.save(Some(position(1))).unwrap();
        cursor.save(Some(position(2))).unwrap();
        assert_eq!(Cursor::read(&path).unwrap().position(), Some(&position(2)));
        assert_eq!(
            fs::read_dir(folder.path()).unwrap().count(),
            1,
            "nothing is left beside it"
        );
    }

    #[test]
    fn invalid_cursor_file_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("seen.cursor");
        for text in ["", "{}", "7", r#"{"channel":"a","block":-1,"hash":"","index":0}"#] {
            fs::write(&path, text).unwrap();
            let error = Cursor::read(&path).unwrap_err().to_string();
            assert!(error.contains("seen.cursor"), "{error}");
        }
    }

    #[test]
    fn only_the_exact_text_of_a_position_is_accepted() {
        let text = format!("test:7:2:{}", "00".repeat(32));
        assert_eq!(position(2).to_string(), text);
        assert_eq!(Cursor::after(&text).unwrap().position(), Some(&position(2)));
        let changed = [":-7:", ":+7:", ":07:", "::", ":"].map(|block| text.replace(":7:", block));
        let longer = format!("{text}:");
        for text in changed
            .iter()
            .map(String::as_str)
            .chain(["", "7", &text[..64], &longer])
        {
            assert!(
                matches!(Cursor::after(text), Err(Error::InvalidPosition { .. })),
                "{text}"
            );
        }
    }

    #[test]
    fn missing_directory_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let mut cursor = Cursor::read(&folder.path().join("none/seen.cursor")).unwrap();
        assert!(cursor.save(Some(position(1))).is_err());
    }
}
