//! A file beside the genesis block, whose first line names its format, its chain and its checksum.

use std::path::{Path, PathBuf};
use std::{io, path};

use atomic_file::AtomicFile;
use protos::SealedBlock;
use protos::block::Hash;
use sha2::{Digest as _, Sha256};

#[derive(Debug)]
pub(crate) struct SavedFile {
    pub(crate) path: PathBuf,
    /// The format's name and version.
    format: &'static str,
    genesis: Hash,
}

impl SavedFile {
    pub(crate) fn beside(
        (genesis_path, genesis): (&Path, &SealedBlock),
        extension: &str,
        format: &'static str,
    ) -> Self {
        let path = genesis_path.with_added_extension(extension);
        Self {
            path: path::absolute(&path).unwrap_or(path),
            format,
            genesis: *genesis.hash(),
        }
    }

    /// Returns the body, or `None` if the file is missing or corrupt, or belongs to another genesis block or version.
    pub(crate) fn read(&self) -> Option<Vec<u8>> {
        // Reading a pipe would block.
        if !self.path.is_file() {
            return None;
        }
        let content = input::file::read(&self.path).ok()?;
        let (first_line, body) = split_line(&content)?;
        (first_line == self.first_line(body)).then(|| body.to_vec())
    }

    pub(crate) fn content(&self, body: &[u8]) -> Vec<u8> {
        [self.first_line(body).as_bytes(), b"\n", body].concat()
    }

    fn first_line(&self, body: &[u8]) -> String {
        let checksum = hex::encode(Sha256::digest(body));
        format!("{} {} {checksum}", self.format, hex::encode(self.genesis))
    }

    pub(crate) fn create(&self) -> io::Result<AtomicFile> {
        let suffix = format!(".{:016x}.tmp", rand::random::<u64>());
        AtomicFile::create_output(&self.path, &suffix, 0o644)
    }
}

pub(crate) fn split_line(content: &[u8]) -> Option<(&str, &[u8])> {
    let end = content.iter().position(|byte| *byte == b'\n')?;
    Some((str::from_utf8(&content[..end]).ok()?, &content[end + 1..]))
}
