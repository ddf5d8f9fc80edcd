//! Empty files in the folder `system-channel`: `NAME.sys` names the system channel, and `NAME.del` keeps a
//! removed channel from being created again.

use std::path::{Path, PathBuf};
use std::{fs, io};

use atomic_file::sync_parent;
use protos::ChannelId;

// With the longest channel name, a file name has room for six more bytes.
const SYSTEM: &str = ".sys";
const REMOVED: &str = ".del";

/// All changes are durable on return.
pub(crate) struct Markers(PathBuf);

impl Markers {
    pub(crate) fn below(data_folder: &Path) -> Self {
        Self(data_folder.join("system-channel"))
    }

    pub(crate) fn system(&self) -> io::Result<Option<ChannelId>> {
        let name = |path: &PathBuf| ChannelId::parse(path.file_name()?.to_str()?.strip_suffix(SYSTEM)?).ok();
        Ok(ledger::foreign::entries(&self.0)?.iter().find_map(name))
    }

    pub(crate) fn set_system(&self, channel: &ChannelId) -> io::Result<()> {
        if let Some(other) = self.system()?.filter(|other| other != channel) {
            return Err(io::Error::other(format!(
                "the node already has the system channel {other}"
            )));
        }
        self.delete(channel, REMOVED)?;
        self.create(channel, SYSTEM)
    }

    /// Records that the node has this system channel, or none, regardless of an earlier one.
    pub(crate) fn replace_system(&self, channel: Option<&ChannelId>) -> io::Result<()> {
        if let Some(earlier) = self.system()? {
            self.clear_system(&earlier)?;
        }
        channel.map_or(Ok(()), |channel| self.set_system(channel))
    }

    pub(super) fn clear_system(&self, channel: &ChannelId) -> io::Result<()> {
        self.delete(channel, SYSTEM)
    }

    pub(super) fn is_removed(&self, channel: &ChannelId) -> io::Result<bool> {
        self.path(channel, REMOVED).try_exists()
    }

    pub(super) fn set_removed(&self, channel: &ChannelId) -> io::Result<()> {
        self.create(channel, REMOVED)
    }

    fn create(&self, channel: &ChannelId, suffix: &str) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        sync_parent(&self.0)?;
        let path = self.path(channel, suffix);
        fs::File::create(&path)?.sync_all()?;
        sync_parent(&path)
    }

    fn delete(&self, channel: &ChannelId, suffix: &str) -> io::Result<()> {
        let path = self.path(channel, suffix);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_parent(&path)),
        }
    }

    fn path(&self, channel: &ChannelId, suffix: &str) -> PathBuf {
        self.0.join(format!("{channel}{suffix}"))
    }
}
