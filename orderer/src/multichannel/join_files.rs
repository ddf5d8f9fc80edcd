//! Join files, which let a join survive a crash.
//!
//! `pendingops/join/<channel>.join` is made durable first; a join interrupted by a crash is completed at the next
//! start. Operators may also create these files themselves (`docs/spec/dropin.md` §6).

use std::path::{Path, PathBuf};
use std::{fs, io};

use atomic_file::{AtomicFile, sync_parent};
use bytes::Bytes;
use prost::Message as _;
use protos::ChannelId;
use protos::wire::common::Block;

use super::error::JoinError;

/// File name suffix of a join file.
const SUFFIX: &str = ".join";
/// File name suffix while the file is being written.
const SUFFIX_TEMPORARY: &str = ".join~";

/// The folder that holds the join files.
#[derive(Clone, Debug)]
pub(super) struct JoinFiles {
    folder: PathBuf,
}

/// The content of a join file.
#[derive(Debug)]
pub(super) struct JoinFile {
    /// Taken from the file name.
    pub(super) channel: ChannelId,
    /// The join block, or why it cannot be read.
    pub(super) block: Result<Block, JoinError>,
}

impl JoinFiles {
    /// Creates the folder in the data folder `location`.
    pub(super) fn open(location: &Path) -> io::Result<Self> {
        let folder = location.join("pendingops").join("join");
        fs::create_dir_all(&folder)?;
        Ok(Self { folder })
    }

    /// Durably writes the join file for `channel`.
    pub(super) fn save(&self, channel: &ChannelId, join: &Bytes) -> io::Result<()> {
        AtomicFile::create(&self.path(channel), "~", 0o600)?.write(join)
    }

    /// Deletes the join file for `channel`, if there is one.
    pub(super) fn remove(&self, channel: &ChannelId) -> io::Result<()> {
        match fs::remove_file(self.path(channel)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => sync_parent(&self.path(channel)),
        }
    }

    /// Reads all join files and deletes partially written ones.
    pub(super) fn load(&self) -> io::Result<Vec<JoinFile>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.ends_with(SUFFIX_TEMPORARY) {
                fs::remove_file(entry.path())?;
            } else if let Some(channel) = name
                .strip_suffix(SUFFIX)
                .and_then(|name| ChannelId::parse(name).ok())
            {
                let block = read_file(&entry.path());
                found.push(JoinFile { channel, block });
            }
        }
        found.sort_by(|one, other| one.channel.cmp(&other.channel));
        Ok(found)
    }

    fn path(&self, channel: &ChannelId) -> PathBuf {
        self.folder.join(format!("{channel}{SUFFIX}"))
    }
}

fn read_file(path: &Path) -> Result<Block, JoinError> {
    let bytes = fs::read(path).map_err(JoinError::invalid)?;
    Block::decode(Bytes::from(bytes))
        .map_err(|error| JoinError::invalid(format!("cannot decode the block: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_files_survive_and_unfinished_ones_are_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let files = JoinFiles::open(folder.path()).unwrap();
        let channel = ChannelId::parse("ch.1").unwrap();
        let join = Block::default();
        files.save(&channel, &join.encode_to_vec().into()).unwrap();
        let joins = folder.path().join("pendingops/join");
        fs::write(joins.join("late.join~"), b"half").unwrap();
        fs::write(joins.join("bad.join"), b"\xff").unwrap();
        let found = files.load().unwrap();
        let names: Vec<_> = found.iter().map(|found| found.channel.as_str()).collect();
        assert_eq!(names, ["bad", "ch.1"]);
        assert!(found[0].block.is_err());
        assert_eq!(found[1].block.as_ref().unwrap(), &join);
        assert!(!joins.join("late.join~").exists());
        files.remove(&channel).unwrap();
        files.remove(&channel).unwrap();
        assert_eq!(files.load().unwrap().len(), 1);
    }
}
