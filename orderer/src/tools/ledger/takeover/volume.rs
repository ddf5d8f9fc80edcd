//! The locks, log files and join files of a shared volume, and its free space.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use atomic_file::AtomicFile;
use cli::Failure;
use consensus::fabric::{Files, LOG_SUFFIX, LogFiles, SNAPSHOT_SUFFIX};
use consensus::wal::EngineLog;
use ledger::disk::{LockGuard, RealDisk};
use ledger::factory::LOCK_FILE;
use ledger::{FabricBlocks, FactoryError, Inspection, LedgerFactory, LedgerOptions};
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId};
use rustix::fs::{Access, access};
use rustix::io::Errno;

use super::channel::Channel;
use super::{Takeover, megabytes};
use crate::config::fabric_volume::{FABRIC_LOCK, OLD_BLOCKS};
use crate::multichannel::manager::retry_while_locked;
use crate::server::disk_guard::free_bytes;
use crate::server::ownership::remove_folder;
use crate::tools::ledger::folder::contents::{CHAINS, JOINS, chain_folder, channels_in, join_file};
use crate::tools::ledger::folder::entries;

/// Fabric's block index, which it rebuilds if the folder is missing.
pub(super) const INDEX: &str = "index";
const READ_BYTES: usize = 64 << 10;

/// The paths of a channel's log files and snapshots in Fabric's directories, by name.
pub(super) struct FabricLog(BTreeMap<String, PathBuf>);

impl LogFiles for FabricLog {
    fn names(&self) -> Vec<&str> {
        self.0.keys().map(String::as_str).collect()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + '_>> {
        let file = File::open(self.0.get(name).ok_or(io::ErrorKind::NotFound)?)?;
        Ok(Box::new(BufReader::with_capacity(READ_BYTES, file)))
    }
}

impl Takeover<'_> {
    /// Takes the lock that a running Fabric holds. Returns `None` if Fabric has no index, because Fabric would panic on
    /// an index that contains only a lock file. A native volume has a directory in the file's place.
    pub(super) fn lock_fabric(&self) -> Result<Option<File>, Failure> {
        let path = self.fabric.location.join(FABRIC_LOCK);
        let file = match File::options().read(true).write(true).open(&path) {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::IsADirectory
                ) =>
            {
                return Ok(None);
            }
            opened => opened.map_err(at(&path))?,
        };
        match retry_while_locked(
            || file.try_lock(),
            |error| matches!(error, TryLockError::WouldBlock),
        ) {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::Error(error)) => Err(at(&path)(error)),
            Err(TryLockError::WouldBlock) => {
                let what = format!("Fabric is running on this volume: {} is locked", path.display());
                Err(Failure::new(what).hint("stop Fabric's orderer, and try again"))
            }
        }
    }

    /// Opens Ordain's ledgers, whose lock excludes a running node and another takeover or hand-back.
    pub(super) fn open_ledgers(&self) -> Result<LedgerFactory, Failure> {
        self.link_blocks()?;
        let location = &self.config.ledger.location;
        let options = LedgerOptions {
            segment_bytes_max: self.config.ledger.segment_bytes,
            ..LedgerOptions::at(location)
        };
        let forget_join = |channel: &ChannelId| match fs::remove_file(join_file(location, channel)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        };
        let is_locked = |error: &FactoryError| matches!(error, FactoryError::Locked { .. });
        match retry_while_locked(
            || LedgerFactory::open_with(options.clone(), &forget_join),
            is_locked,
        ) {
            Err(error) if is_locked(&error) => {
                Err(Failure::new(error).hint("stop the node, or wait for the other command, and try again"))
            }
            opened => Ok(opened?),
        }
    }

    /// Returns the channels that have a folder in Fabric's data directory, including those that Fabric is removing.
    pub(super) fn fabric_channels(&self) -> Result<BTreeSet<ChannelId>, Failure> {
        let location = &self.fabric_data();
        let mut names = channels_in(&location.join(CHAINS), "")?;
        names.extend(channels_in(&location.join(OLD_BLOCKS), "")?);
        names.retain(|name| self.fabric_folder(name).is_dir());
        Ok(names)
    }

    pub(super) fn own_log_folders(&self) -> [&Path; 2] {
        [&self.config.consensus.wal_dir, &self.config.consensus.snap_dir]
    }

    /// If the directory has changed since the takeover, a hand-back would leave Fabric its outdated logs. The folder of the
    /// checkpoints may be missing, because they are only copies.
    pub(super) fn check_own_logs_exist(&self) -> Result<(), Failure> {
        let folder = &self.config.consensus.wal_dir;
        if folder.is_dir() {
            return Ok(());
        }
        Err(Failure::new(format!("{} is missing", folder.display()))
            .hint("use the node's Consensus.WALDir and working directory"))
    }

    /// Opens Ordain's logs for the duration of `work`.
    pub(super) fn with_own_logs<T>(
        &self,
        work: impl FnOnce(&EngineLog) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let [wal_dir, snap_dir] = self.own_log_folders();
        let logs = EngineLog::open(wal_dir, snap_dir)?;
        let result = work(&logs);
        // Ignore the engine's panic after a failed final sync, because all writes are durable by then.
        let _ = catch_unwind(AssertUnwindSafe(|| drop(logs)));
        RealDisk::at(wal_dir).sync_dir().map_err(at(wal_dir))?;
        result
    }

    /// Allowed only while Fabric owns the volume.
    pub(super) fn remove_own_logs(&self) -> Result<(), Failure> {
        let mut folders = self.own_log_folders().into_iter();
        folders.try_for_each(|folder| remove_folder(folder).map_err(at(folder)))
    }

    /// The two folders may be the same.
    pub(super) fn fabric_log_folders(&self, channel: &ChannelId) -> [(PathBuf, &'static str); 2] {
        [
            (self.fabric.wal_dir.join(channel.as_str()), LOG_SUFFIX),
            (self.fabric.snap_dir.join(channel.as_str()), SNAPSHOT_SUFFIX),
        ]
    }

    pub(super) fn fabric_log(&self, channel: &ChannelId) -> Result<FabricLog, Failure> {
        let mut files = BTreeMap::new();
        for (folder, suffix) in self.fabric_log_folders(channel) {
            let names = entries(&folder)?
                .into_iter()
                .filter(|name| name.ends_with(suffix));
            files.extend(names.map(|name| (name.clone(), folder.join(name))));
        }
        Ok(FabricLog(files))
    }

    /// Durable, but not atomic. Allowed only while Ordain owns the volume.
    pub(super) fn replace_fabric_log(&self, channel: &ChannelId, files: &Files) -> Result<(), Failure> {
        for path in self.fabric_log(channel)?.0.values() {
            fs::remove_file(path).map_err(at(path))?;
        }
        for (folder, suffix) in self.fabric_log_folders(channel) {
            RealDisk::open(&folder)
                .and_then(|folder| folder.sync_dir())
                .map_err(at(&folder))?;
            for (name, content) in files.iter().filter(|(name, _)| name.ends_with(suffix)) {
                write_file(&folder.join(name), content)?;
            }
        }
        Ok(())
    }

    /// Fails unless the ledgers' file system has space for `bytes`, in addition to `reserve`.
    pub(super) fn check_space(&self, bytes: u64, reserve: u64) -> Result<(), Failure> {
        let location = &self.fabric.location;
        let free = free_bytes(location).map_err(at(location))?;
        let needed = bytes.saturating_add(reserve);
        let text = format!(
            "the blocks need {} of disk space, and {} are free",
            megabytes(needed),
            megabytes(free)
        );
        if needed > free {
            return Err(Failure::new(text).hint("enlarge the volume, and try again"));
        }
        self.report(&text);
        Ok(())
    }
}

/// The sizes of a channel's blocks from the first one that Ordain has not pruned. Both formats have about the same size.
pub(super) struct Sizes {
    pub(super) fabric: u64,
    pub(super) own: u64,
}

impl Sizes {
    /// A missing or unreadable chain counts as empty.
    pub(super) fn read(takeover: &Takeover<'_>, channel: &ChannelId) -> Self {
        let own = chain_folder(&takeover.config.ledger.location, channel);
        let own = Inspection::open(RealDisk::at(&own)).ok();
        let fabric = FabricBlocks::open(RealDisk::at(&takeover.fabric_folder(channel)))
            .ok()
            .and_then(|mut blocks| {
                if let Some(pruned) = own.as_ref().and_then(|own| own.first().0.checked_sub(1)) {
                    blocks.read_at_or_before(BlockNumber(pruned)).ok()?;
                }
                blocks.bytes().ok()
            });
        Self {
            fabric: fabric.unwrap_or(0),
            own: own.and_then(|own| own.bytes().ok()).unwrap_or(0),
        }
    }
}

/// Returns the block of a join that `ledger` has not reached. A follower keeps its join file after that.
pub(super) fn awaited_join(
    location: &Path,
    channel: &ChannelId,
    ledger: Option<&Channel>,
) -> Result<Option<Block>, Failure> {
    let file = join_file(location, channel);
    let block: Block = match input::file::read(&file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => protos::limits::decode(read.map_err(at(&file))?.into())?,
    };
    let number = block.header.as_ref().map(|header| BlockNumber(header.number));
    Ok((number > ledger.map(|ledger| ledger.end().number())).then_some(block))
}

/// Replaces the join files of the data directory `to` with the join files of `channels` in `from`.
pub(super) fn copy_joins(from: &Path, to: &Path, channels: &BTreeSet<ChannelId>) -> Result<(), Failure> {
    let folder = to.join(JOINS);
    remove_folder(&folder)
        .and_then(|()| RealDisk::open(&folder))
        .map_err(at(&folder))?;
    for channel in channels {
        let source = join_file(from, channel);
        write_file(
            &join_file(to, channel),
            &input::file::read(&source).map_err(at(&source))?,
        )?;
    }
    Ok(())
}

/// Takes the lock of the ledgers in `location`, without opening them.
pub(super) fn lock_ledgers(location: &Path) -> Result<Box<dyn LockGuard>, Failure> {
    let is_locked = |error: &io::Error| error.kind() == io::ErrorKind::WouldBlock;
    retry_while_locked(|| RealDisk::at(location).lock(LOCK_FILE), is_locked)
        .map_err(|error| at(&location.join(LOCK_FILE))(error).hint("stop the node, and try again"))
}

/// Succeeds if `path` does not exist.
pub(super) fn check_writable(path: &Path) -> Result<(), Failure> {
    match access(path, Access::WRITE_OK) {
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(error) => Err(
            Failure::new(format!("cannot write to {}: {error}", path.display()))
                .hint("run as the node's user, give that user write access, and try again"),
        ),
    }
}

pub(super) fn write_file(path: &Path, content: &[u8]) -> Result<(), Failure> {
    let file = AtomicFile::create(path, "~", 0o600);
    file.and_then(|file| file.write(content)).map_err(at(path))
}

/// Adds the path to an I/O error.
pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::new(format!("{}: {error}", path.display()))
}
