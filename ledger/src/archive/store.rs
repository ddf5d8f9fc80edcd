//! The storage interface of an archive, and its implementation for folders.

use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use protos::ChannelId;

use crate::disk::{Directory, replace};

/// Stores immutable objects by channel and name. All calls block.
pub trait ObjectStore: Send + Sync + fmt::Debug {
    /// Stores an object atomically and durably. If the name is taken, fails with [`io::ErrorKind::AlreadyExists`] and
    /// keeps the existing object.
    fn create(&self, channel: &ChannelId, name: &str, bytes: Bytes) -> io::Result<()>;

    /// Reads the bytes in `range`, or fewer at the end of the object. Fails with [`io::ErrorKind::NotFound`] if the
    /// object does not exist.
    fn read(&self, channel: &ChannelId, name: &str, range: Range<u64>) -> io::Result<Bytes>;

    fn list(&self, channel: &ChannelId) -> io::Result<Vec<String>>;

    /// The path or URL, as in the settings.
    fn location(&self) -> String;
}

/// A folder with one subfolder per channel. The folder is never created here: if it is missing, its disk may not be
/// mounted.
#[derive(Debug)]
pub struct FolderStore(pub Arc<dyn Directory>);

impl ObjectStore for FolderStore {
    fn create(&self, channel: &ChannelId, name: &str, bytes: Bytes) -> io::Result<()> {
        let folder = self.0.folder(channel.as_str())?;
        self.0.sync_dir()?;
        if folder.open(name).is_ok() {
            folder.sync_dir()?;
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        replace(&*folder, &format!("{name}.tmp"), name, &[&bytes])?;
        folder.sync_dir()
    }

    fn read(&self, channel: &ChannelId, name: &str, range: Range<u64>) -> io::Result<Bytes> {
        let file = self.0.folder(channel.as_str())?.open(name)?;
        let len = range.end.min(file.len()?).saturating_sub(range.start);
        let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        let count = file.read_at(range.start, &mut bytes)?;
        bytes.truncate(count);
        Ok(bytes.into())
    }

    fn list(&self, channel: &ChannelId) -> io::Result<Vec<String>> {
        if !self.0.contains(channel.as_str())? {
            return Ok(Vec::new());
        }
        let folder = self.0.folder(channel.as_str())?;
        // A process may have been killed before syncing. Errors are ignored because a read-only process cannot sync.
        let _ = folder.sync_dir();
        Ok(folder.list()?.into_iter().map(|entry| entry.name).collect())
    }

    fn location(&self) -> String {
        self.0.path().display().to_string()
    }
}
