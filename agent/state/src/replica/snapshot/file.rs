//! The file format of snapshots.
//!
//! ```text
//! "ordain snapshot\n"  format(1)  scope(1)  channel tag(32)
//! key length(4)  value length(4)  key  value        for each record, in key order
//! 0(4)  0(4)
//! SHA-256 of the preceding bytes(32)  account(32)  signature over the hash(64)
//! ```
//!
//! Lengths are big-endian.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write as _};
use std::path::{Path, PathBuf};

use prost::Message as _;
use sha2::{Digest as _, Sha256};

use super::{Scope, SnapshotError};
use crate::account::{Account, AccountKey, ChannelTag, Claim, Purpose};
use crate::fold::Source;
use crate::fold::state::{Record, each_record};
use crate::replica::applier::TIP;
use crate::wire::replica::Tip;

const MAGIC: &[u8; 16] = b"ordain snapshot\n";
const FORMAT: u8 = 1;
const EXPORT: Purpose = Purpose {
    module: "snapshot",
    kind: "export",
};

/// Writes a snapshot. The file is invalid until [`finish`](Self::finish) returns.
pub struct Writer {
    path: PathBuf,
    file: BufWriter<File>,
    hash: Sha256,
    channel: ChannelTag,
    scope: Scope,
    height: u64,
}

impl Writer {
    /// Creates the file. Fails if it already exists.
    pub fn create(path: &Path, channel: ChannelTag, scope: Scope) -> Result<Self, SnapshotError> {
        let file = File::create_new(path).map_err(|error| SnapshotError::io(path, error))?;
        let mut writer = Self {
            path: path.to_owned(),
            file: BufWriter::new(file),
            hash: Sha256::new(),
            channel,
            scope,
            height: 0,
        };
        writer.write(&[MAGIC, &[FORMAT, scope as u8], &channel.0])?;
        Ok(writer)
    }

    /// Adds the next record of a replica's file, if the scope includes it.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), SnapshotError> {
        if !self.scope.includes(key, value) {
            return Ok(());
        }
        if key == TIP {
            self.height = Tip::decode(value).map_or(0, |tip| tip.height);
        }
        let length = |part: &[u8]| u32::try_from(part.len()).map(u32::to_be_bytes);
        let (Ok(key_length), Ok(value_length)) = (length(key), length(value)) else {
            return Err(SnapshotError::io(&self.path, io::ErrorKind::FileTooLarge.into()));
        };
        self.write(&[&key_length, &value_length, key, value])
    }

    /// Adds all records of a replica's file.
    pub fn push_all(&mut self, source: &dyn Source) -> Result<(), SnapshotError> {
        each_record(source, &[], &[u8::MAX], |key, value| self.push(key, value))
    }

    /// Signs and syncs the file. Returns the height of the state.
    pub fn finish(mut self, key: &AccountKey) -> Result<u64, SnapshotError> {
        if self.height == 0 {
            return Err(SnapshotError::NoState);
        }
        self.write(&[&[0; 8]])?;
        let hash = self.hash.clone().finalize();
        self.write(&[&hash, &key.account().0, &key.sign(EXPORT, &self.channel, &hash)])?;
        let synced = self.file.flush().and_then(|()| self.file.get_ref().sync_all());
        synced.map_err(|error| SnapshotError::io(&self.path, error))?;
        Ok(self.height)
    }

    fn write(&mut self, parts: &[&[u8]]) -> Result<(), SnapshotError> {
        for part in parts {
            self.hash.update(part);
            let written = self.file.write_all(part);
            written.map_err(|error| SnapshotError::io(&self.path, error))?;
        }
        Ok(())
    }
}

/// Reads a snapshot. Its records are unverified until [`finish`](Self::finish) returns.
pub(super) struct Reader {
    path: PathBuf,
    file: BufReader<File>,
    hash: Sha256,
    channel: ChannelTag,
    pub(super) scope: Scope,
}

impl Reader {
    pub(super) fn open(path: &Path, channel: ChannelTag) -> Result<Self, SnapshotError> {
        let file = File::open(path).map_err(|error| SnapshotError::io(path, error))?;
        let mut reader = Self {
            path: path.to_owned(),
            file: BufReader::new(file),
            hash: Sha256::new(),
            channel,
            scope: Scope::State,
        };
        let explanation = reader.file.fill_buf().ok().and_then(protos::wrong_file::explain);
        if reader.read(MAGIC.len() as u64)? != MAGIC {
            return Err(reader.invalid(explanation.unwrap_or("the snapshot header is missing")));
        }
        reader.scope = match reader.read(2)?[..] {
            [FORMAT, 0] => Scope::State,
            [FORMAT, 1] => Scope::WithHistory,
            _ => return Err(reader.invalid("the snapshot format is not supported by this version")),
        };
        if reader.read(32)? != channel.0 {
            return Err(reader.invalid("the snapshot belongs to a channel with a different genesis block"));
        }
        Ok(reader)
    }

    /// Returns `None` after the last record.
    pub(super) fn next_record(&mut self) -> Result<Option<Record>, SnapshotError> {
        let (key_length, value_length) = (self.length()?, self.length()?);
        if key_length == 0 {
            return Ok(None);
        }
        Ok(Some((self.read(key_length)?, self.read(value_length)?)))
    }

    /// Verifies the hash and the signature. Returns the account that exported the snapshot.
    pub(super) fn finish(mut self) -> Result<Account, SnapshotError> {
        let hash = self.hash.clone().finalize();
        if self.read(32)? != hash[..] {
            return Err(self.invalid("checksum mismatch"));
        }
        let (account, signature) = (self.read(32)?, self.read(64)?);
        let is_signer = |account: &Account| {
            Claim::new(EXPORT, &self.channel, *account, &hash, &signature).is_some_and(|claim| claim.verify())
        };
        let signer = Account::from_bytes(&account).ok().filter(is_signer);
        signer.ok_or_else(|| self.invalid("the signature is invalid"))
    }

    fn length(&mut self) -> Result<u64, SnapshotError> {
        let bytes = self.read(4)?;
        Ok(bytes
            .into_iter()
            .fold(0, |length, byte| length << 8 | u64::from(byte)))
    }

    /// Allocates only as much as the file contains, regardless of `length`.
    fn read(&mut self, length: u64) -> Result<Vec<u8>, SnapshotError> {
        let mut bytes = Vec::new();
        let read = self.file.by_ref().take(length).read_to_end(&mut bytes);
        if read.map_err(|error| SnapshotError::io(&self.path, error))? as u64 != length {
            return Err(self.invalid("the file is truncated"));
        }
        self.hash.update(&bytes);
        Ok(bytes)
    }

    fn invalid(&self, reason: &'static str) -> SnapshotError {
        SnapshotError::Invalid {
            path: self.path.clone(),
            reason,
        }
    }
}
