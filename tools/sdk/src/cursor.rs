//! Stores an application's position in the chain in a crash-safe file.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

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
        let hash = block.hash().iter().fold(String::new(), |mut hash, byte| {
            let _ = write!(hash, "{byte:02x}"); // writing to a `String` cannot fail
            hash
        });
        Self {
            channel: channel.to_string(),
            block: block.number().0,
            hash,
            index,
        }
    }

    /// Whether this position is in `block`, rather than in a block with the same number on another chain.
    pub(crate) fn is_in(&self, channel: &ChannelId, block: &SealedBlock) -> bool {
        *self == Self::new(channel, block, self.index)
    }
}

/// A file that records the last transaction that an application has processed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    path: PathBuf,
    position: Option<CursorPosition>,
}

impl Cursor {
    /// Reads `path`. If the file does not exist, starts before the first transaction.
    pub(crate) fn read(path: &Path) -> Result<Self, Error> {
        let position = match fs::read(path) {
            Ok(text) => Some(serde_json::from_slice(&text).map_err(|error| invalid_cursor(path, &error))?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(invalid_cursor(path, &error)),
        };
        Ok(Self {
            path: path.to_owned(),
            position,
        })
    }

    pub(crate) fn position(&self) -> Option<&CursorPosition> {
        self.position.as_ref()
    }

    /// Saves `position` durably: writes a new file, syncs it, and renames it.
    pub(crate) fn save(&mut self, position: CursorPosition) -> Result<(), Error> {
        if self.position.as_ref() == Some(&position) {
            return Ok(());
        }
        write(&self.path, &position).map_err(|error| invalid_cursor(&self.path, &error))?;
        self.position = Some(position);
        Ok(())
    }

    /// Checks that the cursor belongs to `channel`.
    pub(crate) fn check(&self, channel: &ChannelId) -> Result<(), Error> {
        match &self.position {
            Some(position) if position.channel != channel.as_str() => Err(invalid_cursor(
                &self.path,
                &format!("the cursor belongs to channel {}", position.channel),
            )),
            _ => Ok(()),
        }
    }
}

fn invalid_cursor(path: &Path, reason: &dyn std::fmt::Display) -> Error {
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
        cursor.save(position(1)).unwrap();
        cursor.save(position(2)).unwrap();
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
    fn missing_directory_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let mut cursor = Cursor::read(&folder.path().join("none/seen.cursor")).unwrap();
        assert!(cursor.save(position(1)).is_err());
    }
}
