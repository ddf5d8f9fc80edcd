//! Snapshots: the state of a channel in a file, from which an agent can start without the earlier blocks.
//!
//! ```text
//! replica's file ──Writer──> snapshot ──Import::stage──> staged file ──(Import::verify)──> Import::install
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `file` | the format |
//! | `verify` | the comparison with the hashes that the tickers publish |
//!
//! Source: `docs/spec/services.md` §7.6.

mod file;
#[cfg(test)]
mod tests;
mod verify;

use std::path::{Path, PathBuf};
use std::{fs, io};

use prost::Message as _;

use super::applier::{CONFIG, EVENTS, OUTCOMES, SIGNED_SETUPS, SWAP_CLOSINGS, TIP, about_key, subject};
use super::hash::{SUM, StateSum};
use super::history::{BOOKINGS_CURSOR, BOOKINGS_FROM, EVENTS_CURSOR, number_record};
use super::{ReplicaError, read_tip};
use crate::account::{Account, ChannelTag};
use crate::fold::state::is_state;
use crate::fold::{SourceError, Writes};
use crate::store::{Store, StoreError, corruption};
use crate::wire::replica::Event;
use file::Reader;

pub use super::hash::WHOLE_STATE;
pub use file::Writer;
pub use verify::Confirmation;

/// Size in bytes of each write batch during an import.
const BATCH_BYTES: usize = 8 << 20;

/// Which records a snapshot contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The records that an agent needs in order to follow the channel. The tickers' state hash covers these records.
    State = 0,
    /// The state records, plus all other events and the outcomes of the agent's messages, so that statements stay
    /// complete.
    WithHistory = 1,
}

impl Scope {
    /// Returns whether the scope includes a record. The event index is never included, because an import rebuilds the
    /// index.
    fn includes(self, key: &[u8], value: &[u8]) -> bool {
        let is_history = match key {
            TIP | CONFIG | SUM | [SIGNED_SETUPS, ..] => false,
            BOOKINGS_FROM | EVENTS_CURSOR | BOOKINGS_CURSOR | [OUTCOMES | SWAP_CLOSINGS, ..] => true,
            [EVENTS, ..] => index_key(key, value).is_none(),
            _ => return is_state(key),
        };
        !is_history || self == Self::WithHistory
    }
}

/// Why a snapshot cannot be written or imported. The agent's state is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{} is not a usable snapshot: {reason}; copy or export it again", path.display())]
    Invalid { path: PathBuf, reason: &'static str },
    #[error("the agent has not read any blocks yet; start it first")]
    NoState,
    #[error("{} is in use; stop the agent first", .0.display())]
    InUse(PathBuf),
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    #[error(
        "cannot read the blocks after the snapshot: {0}; if the orderers have pruned them, ask for a newer snapshot"
    )]
    Blocks(#[from] sdk::Error),
    /// The snapshot may be correct, but there is no evidence for it.
    #[error("the snapshot cannot be verified: {0}")]
    Unverifiable(&'static str),
    /// There is evidence that the snapshot is wrong.
    #[error(
        "the snapshot does not match the state of this channel: {0}; discard it and request a snapshot from \
         another member"
    )]
    Wrong(&'static str),
}

impl SnapshotError {
    fn io(path: &Path, source: io::Error) -> Self {
        Self::Io {
            path: path.to_owned(),
            source,
        }
    }
}

/// Verifies the checksum and the signature of a snapshot. Returns the account of the agent that exported it.
pub fn exporter(snapshot: &Path, channel: ChannelTag) -> Result<Account, SnapshotError> {
    let mut reader = Reader::open(snapshot, channel)?;
    while reader.next_record()?.is_some() {}
    reader.finish()
}

/// A snapshot that is unpacked next to a replica's file. Dropping it deletes the unpacked copy.
pub struct Import {
    target: PathBuf,
    staged: PathBuf,
    store: Store,
    /// `None` until the signature is verified.
    exporter: Option<Account>,
}

impl Import {
    /// Unpacks the records within `scope` for the replica's file `target`, and recomputes the state hash. History
    /// cannot be verified, so use [`Scope::WithHistory`] only for a trusted snapshot. Performs blocking I/O.
    pub async fn stage(
        snapshot: &Path,
        channel: ChannelTag,
        scope: Scope,
        target: &Path,
    ) -> Result<Self, SnapshotError> {
        let mut reader = Reader::open(snapshot, channel)?;
        let scope = if reader.scope == Scope::State {
            Scope::State
        } else {
            scope
        };
        refuse_in_use(target)?;
        let staged = target.with_extension("import");
        refuse_in_use(&staged)?;
        if staged.exists() {
            fs::remove_file(&staged).map_err(|error| SnapshotError::io(&staged, error))?;
        }
        let mut import = Self {
            target: target.to_owned(),
            store: Store::create(&staged)?,
            staged,
            exporter: None,
        };
        import.unpack(&mut reader, scope).await?;
        import.exporter = Some(reader.finish()?);
        import.check_sum()?;
        if scope == Scope::State {
            let incomplete = number_record(BOOKINGS_FROM, import.height()?);
            import.store.write(Writes::from([incomplete])).await?;
        }
        Ok(import)
    }

    /// Whether `account` signed the bytes that were unpacked. The file may have changed since [`exporter`] was called.
    pub fn is_exported_by(&self, account: Account) -> bool {
        self.exporter == Some(account)
    }

    async fn unpack(&self, reader: &mut Reader, scope: Scope) -> Result<(), SnapshotError> {
        let (mut writes, mut bytes) = (Writes::new(), 0);
        while let Some((key, value)) = reader.next_record()? {
            if !scope.includes(&key, &value) {
                continue;
            }
            bytes += key.len() + value.len();
            writes.extend(index_key(&key, &value).map(|index| (index, Some(Vec::new()))));
            writes.insert(key, Some(value));
            if bytes >= BATCH_BYTES {
                self.store.write(std::mem::take(&mut writes)).await?;
                bytes = 0;
            }
        }
        Ok(self.store.write(writes).await?)
    }

    fn check_sum(&self) -> Result<(), SnapshotError> {
        let view = self.store.view()?;
        match StateSum::read(&view)? {
            Some(stored) if stored != StateSum::compute(&view)? => {
                Err(SnapshotError::Wrong("its records do not match its state hash"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the number of blocks that the state includes.
    pub fn height(&self) -> Result<u64, SnapshotError> {
        Ok(read_tip(&self.store, &self.store.view()?)?.height)
    }

    /// Installs the import as the replica's file. Returns the new path of the previous file, if there was one. The
    /// previous file is kept because it may contain bookings that the snapshot lacks.
    pub fn install(self) -> Result<Option<PathBuf>, SnapshotError> {
        let failed = |error| SnapshotError::io(&self.target, error);
        let mut replaced = None;
        if self.target.exists() {
            refuse_in_use(&self.target)?;
            let mut names =
                (1..=u32::MAX).map(|number| self.target.with_extension(format!("replaced-{number}")));
            replaced = names.find(|name| !name.exists());
        }
        if let Some(replaced) = &replaced {
            fs::rename(&self.target, replaced).map_err(failed)?;
        }
        sdk::atomic_file::rename(&self.staged, &self.target).map_err(failed)?;
        Ok(replaced)
    }
}

impl Drop for Import {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.staged); // already moved after `install`
    }
}

/// Fails if a running program has the store open. Other errors are ignored, since a corrupt file can be replaced.
fn refuse_in_use(path: &Path) -> Result<(), SnapshotError> {
    match corruption::contain(|| redb::Database::open(path).map(drop)) {
        Err(redb::DatabaseError::DatabaseAlreadyOpen) => Err(SnapshotError::InUse(path.to_owned())),
        _ => Ok(()),
    }
}

/// Returns the index key of a record, if it is an event about a payment channel or a reveal.
fn index_key(key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let number = key.strip_prefix(&[EVENTS])?.try_into().ok()?;
    let id = subject(&Event::decode(value).ok()?)?;
    Some(about_key(&id, u64::from_be_bytes(number)))
}
