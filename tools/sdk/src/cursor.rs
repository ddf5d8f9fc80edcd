//! An application's position in the chain, as a string or in a crash-safe file.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use atomic_file::{AtomicFile, copy_owner};
use hex::FromHex as _;
use protos::block::Hash;
use protos::{ChannelId, SealedBlock};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::repeats::{self, KEPT_MAX, Record, Repeats};

const RECORD_BYTES: u64 = size_of::<Record>() as u64;
const SEEN_BYTES_MAX: u64 = KEPT_MAX as u64 * RECORD_BYTES;
/// A cursor that is overwritten keeps this size, which a disk writes atomically.
const SECTOR_BYTES: usize = 512;
/// As in Linux.
const LINKS_MAX: usize = 40;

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

/// The last transaction that an application has processed, and the file that records it, if any. A second file, with
/// `.seen` added to the name, stores the recent transactions that a stream must not repeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    path: Option<PathBuf>,
    position: Option<CursorPosition>,
}

impl Cursor {
    /// Reads `path`. If the file does not exist, starts before the first transaction. Fails if it cannot be saved.
    pub(crate) fn read(path: &Path) -> Result<Self, Error> {
        let path = &resolve_links(path).map_err(|error| unsavable(path, &error))?;
        let position = match input::file::read_to_string(path) {
            Ok(text) => Some(input::json::parse(&text).map_err(|error| invalid_cursor(path, &error))?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(invalid_cursor(path, &error)),
        };
        rehearse_save(path).map_err(|error| unsavable(path, &error))?;
        Ok(Self {
            path: Some(path.clone()),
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

    /// Returns the window at the cursor's position, if it is saved.
    pub(crate) fn window(&self) -> Result<Option<Repeats>, Error> {
        let (Some(path), Some(position)) = (self.path.as_deref().map(seen_path), &self.position) else {
            return Ok(None);
        };
        let mut bytes = Vec::new();
        match File::open(&path).and_then(|file| file.take(SEEN_BYTES_MAX).read_to_end(&mut bytes)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(invalid_cursor(&path, &error)),
            _ => Ok(Repeats::at(position, bytes.as_chunks().0.as_chunks().0)),
        }
    }

    /// Durably saves `position`, and the `records` of its window.
    pub(crate) fn save(&mut self, position: Option<CursorPosition>, records: &[Record]) -> Result<(), Error> {
        let path = self.path.as_ref().ok_or_else(no_file)?;
        if let Some(position) = position.filter(|position| self.position.as_ref() != Some(position)) {
            // The window comes first, so that it includes the cursor's position after any crash.
            if let Some(records) = repeats::until(records, &position) {
                let _ = self.save_window(path, records); // without that file, a stream reads the earlier blocks instead
            }
            write(path, &position).map_err(|error| unsavable(path, &error))?;
            self.position = Some(position);
        }
        Ok(())
    }

    fn save_window(&self, path: &Path, records: &[Record]) -> io::Result<()> {
        let seen = seen_path(path);
        if let Some(saved @ [.., last]) = self.position().and_then(|saved| repeats::until(records, saved))
            && append(&seen, last, &records[saved.len()..])?
        {
            return Ok(());
        }
        let file = AtomicFile::create(&seen, ".new", 0o666)?;
        copy_owner(path, file.file());
        file.write(repeats::newest(records).as_flattened().as_flattened())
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

fn unsavable(path: &Path, error: &io::Error) -> Error {
    invalid_cursor(
        path,
        &format!("cannot save it: {error}; use an existing, writable directory"),
    )
}

/// Returns the absolute path without symbolic links. The file itself need not exist.
fn resolve_links(path: &Path) -> io::Result<PathBuf> {
    let mut path = std::path::absolute(path)?;
    for _ in 0..=LINKS_MAX {
        let (folder, name) = path
            .parent()
            .zip(path.file_name())
            .ok_or(io::ErrorKind::IsADirectory)?;
        let folder = folder.canonicalize()?;
        match fs::read_link(folder.join(name)) {
            Ok(target) => path = folder.join(target),
            Err(_) => return Ok(folder.join(name)),
        }
    }
    Err(io::Error::other("too many levels of symbolic links"))
}

/// Returns the error that a save would return. Changes no writable cursor, because another process may be using it.
fn rehearse_save(path: &Path) -> io::Result<()> {
    let probe = path.with_added_extension(format!("{:08x}", rand::random::<u32>()));
    match replace(&probe, b"{}") {
        Err(error) if is_irreplaceable(path, &error) => {}
        replaced => replaced.and_then(|()| fs::remove_file(probe))?,
    }
    match overwrite(path, b"") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(_) => write_bytes(path, fs::read(path)?),
        Ok(()) => Ok(()),
    }
}

fn write(path: &Path, position: &CursorPosition) -> io::Result<()> {
    write_bytes(path, serde_json::to_vec(position)?)
}

/// Durably replaces a cursor. Overwrites one that has hard links or cannot be replaced.
fn write_bytes(path: &Path, mut content: Vec<u8>) -> io::Result<()> {
    if !has_hard_links(path) {
        match replace(path, &content) {
            Err(error) if is_irreplaceable(path, &error) => {}
            replaced => return replaced,
        }
    }
    let size = usize::try_from(fs::metadata(path)?.len()).map_err(io::Error::other)?;
    content.resize(size.max(SECTOR_BYTES).max(content.len()), b' ');
    overwrite(path, &content)
}

fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    AtomicFile::create(path, ".new", 0o666)?.write(content)
}

fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    file.write_all(content)?;
    file.sync_all()
}

#[cfg(unix)]
fn has_hard_links(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|file| std::os::unix::fs::MetadataExt::nlink(&file) > 1)
}

#[cfg(not(unix))]
fn has_hard_links(_: &Path) -> bool {
    false
}

/// Whether the cursor is mounted, its directory is not writable, or another process has taken the temporary file.
fn is_irreplaceable(cursor: &Path, error: &io::Error) -> bool {
    use io::ErrorKind::{
        AlreadyExists, CrossesDevices, NotFound, PermissionDenied, ReadOnlyFilesystem, ResourceBusy,
    };
    let kinds = [
        ResourceBusy,
        CrossesDevices,
        ReadOnlyFilesystem,
        PermissionDenied,
        NotFound,
        AlreadyExists,
    ];
    kinds.contains(&error.kind()) && cursor.exists()
}

fn seen_path(path: &Path) -> PathBuf {
    let seen = path.with_added_extension("seen");
    resolve_links(&seen).unwrap_or(seen)
}

/// Durably appends to a file of records, unless it is full or does not end with the record `last`.
fn append(path: &Path, last: &Record, records: &[Record]) -> io::Result<bool> {
    // A file that is missing, or that another user has created, can still be replaced.
    let Ok(mut file) = File::options().read(true).append(true).open(path) else {
        return Ok(false);
    };
    let (size, added) = (file.metadata()?.len(), records.as_flattened().as_flattened());
    let mut tail = Vec::new();
    file.seek(SeekFrom::Start(size.saturating_sub(RECORD_BYTES)))?;
    file.read_to_end(&mut tail)?;
    let fits = size.is_multiple_of(RECORD_BYTES) && size + added.len() as u64 <= SEEN_BYTES_MAX;
    if !fits || tail != last.as_flattened() {
        return Ok(false);
    }
    file.write_all(added)?;
    file.sync_data().map(|()| true)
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
        cursor.save(Some(position(1)), &[]).unwrap();
        cursor.save(Some(position(2)), &[]).unwrap();
        assert_eq!(Cursor::read(&path).unwrap().position(), Some(&position(2)));
        assert_eq!(
            fs::read_dir(folder.path()).unwrap().count(),
            1,
            "nothing is left beside it"
        );
    }

    fn records(count: usize) -> Vec<Record> {
        let record = |index: usize| {
            [
                (index as u128).to_be_bytes(),
                repeats::position_digest(&position(index)),
            ]
        };
        (0..count).map(record).collect()
    }

    #[test]
    fn window_is_appended_until_its_file_is_full() {
        let folder = tempfile::tempdir().unwrap();
        let (path, records) = (folder.path().join("cursor"), records(KEPT_MAX + 1));
        let mut cursor = Cursor::read(&path).unwrap();
        for (count, kept) in [
            (1, 1),
            (3, 3),
            (KEPT_MAX, KEPT_MAX),
            (KEPT_MAX + 1, repeats::WINDOW),
        ] {
            cursor.save(Some(position(count - 1)), &records).unwrap();
            assert_eq!(
                fs::metadata(seen_path(&path)).unwrap().len(),
                kept as u64 * RECORD_BYTES
            );
            let window = Cursor::read(&path).unwrap().window().unwrap().unwrap();
            assert!(window.records() == repeats::newest(&records[..count]));
        }
    }

    #[test]
    fn window_ends_at_the_position_after_a_crash() {
        let folder = tempfile::tempdir().unwrap();
        let (path, records) = (folder.path().join("cursor"), records(4));
        let bytes = records.as_flattened().as_flattened();
        let mut cursor = Cursor::read(&path).unwrap();
        for length in [64, 70, 96] {
            cursor.save(Some(position(1)), &records).unwrap();
            fs::write(seen_path(&path), &bytes[..length]).unwrap();
            assert_eq!(cursor.window().unwrap().unwrap().records(), &records[..2]);
            cursor.save(Some(position(3)), &records).unwrap();
            assert_eq!(fs::read(seen_path(&path)).unwrap(), bytes);
        }
        fs::write(seen_path(&path), &bytes[..96]).unwrap();
        assert!(cursor.window().unwrap().is_none(), "the file lacks the position");
    }

    #[test]
    fn rolled_back_cursor_rejects_a_window_that_has_moved_on() {
        let folder = tempfile::tempdir().unwrap();
        let (path, records) = (folder.path().join("cursor"), records(repeats::WINDOW + 9));
        let mut cursor = Cursor::read(&path).unwrap();
        cursor.save(Some(position(records.len() - 1)), &records).unwrap();
        write(&path, &position(10)).unwrap();
        assert!(Cursor::read(&path).unwrap().window().unwrap().is_none());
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
    fn missing_directory_is_an_error_on_opening_and_saving() {
        let folder = tempfile::tempdir().unwrap();
        let error = Cursor::read(&folder.path().join("none/seen.cursor")).unwrap_err();
        assert!(error.to_string().contains("cannot save"), "{error}");
        let mut cursor = Cursor::read(&folder.path().join("cursor")).unwrap();
        drop(folder);
        assert!(cursor.save(Some(position(1)), &[]).is_err());
    }

    #[cfg(unix)]
    #[test]
    fn saves_through_links_reach_the_shared_file() {
        let folder = tempfile::tempdir().unwrap();
        let [shared, symbolic, hard] = ["shared", "symbolic", "hard"].map(|name| folder.path().join(name));
        let save = |path: &Path, index| {
            let mut cursor = Cursor::read(path).unwrap();
            cursor.save(Some(position(index)), &records(11)).unwrap();
            assert_eq!(Cursor::read(&shared).unwrap().position(), Some(&position(index)));
        };
        std::os::unix::fs::symlink("shared", &symbolic).unwrap();
        save(&symbolic, 1);
        save(&symbolic, 10);
        assert!(symbolic.is_symlink() && Cursor::read(&shared).unwrap().window().unwrap().is_some());
        fs::hard_link(&shared, &hard).unwrap();
        save(&hard, 2);
    }

    #[test]
    fn cursor_that_cannot_be_replaced_is_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cursor");
        write(&path, &position(10)).unwrap();
        for name in ["cursor.new", "cursor.seen.new"] {
            fs::create_dir(folder.path().join(name)).unwrap();
        }
        Cursor::read(&path)
            .unwrap()
            .save(Some(position(2)), &records(3))
            .unwrap();
        assert_eq!(Cursor::read(&path).unwrap().position(), Some(&position(2)));
    }
}
