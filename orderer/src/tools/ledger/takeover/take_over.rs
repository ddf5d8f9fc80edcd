//! The steps of a takeover. Until the last one, Fabric owns the volume and may run again, so every attempt converts
//! the logs from scratch.

use cli::Failure;
use consensus::fabric::{LogFiles as _, Refusal, import_log};
use consensus::wal::{EngineLog, LogWrite, Wal as _};
use ledger::LedgerFactory;
use ledger::disk::RealDisk;
use protos::ChannelId;

use super::channel::{Channel, version_features};
use super::import::BlockImport;
use super::index::Positions;
use super::volume::{Sizes, at, awaited_join, copy_joins};
use super::{Caller, Takeover, in_channel, megabytes};
use crate::config::fabric_volume::FabricVersion;
use crate::multichannel::manager::system::markers::Markers;
use crate::server::ownership::Owner;
use crate::server::{foreign, local_msp};
use crate::tls::OwnPairs;
use crate::tools::ledger::folder::contents::{CHAINS, Contents};
use crate::tools::ledger::import::members::OwnKey;

/// A running Fabric can change a log while it is read.
const LIVE_ATTEMPTS_MAX: usize = 5;

/// The facts about all channels that a takeover records.
#[derive(Default)]
struct Summary {
    system_channel: Option<ChannelId>,
    version: Option<FabricVersion>,
    log_bytes: usize,
}

/// Where a pass over the channels writes. Without `logs`, it only checks them, and Fabric may be running.
#[derive(Clone, Copy, Default)]
struct Target<'a> {
    ledgers: Option<&'a LedgerFactory>,
    logs: Option<&'a EngineLog>,
}

impl Takeover<'_> {
    pub(super) fn dry_run(&self) -> Result<(), Failure> {
        self.unless_owned(|| {
            self.check_settings()?;
            self.check(None)
        })
    }

    pub(super) fn prepare(&self) -> Result<(), Failure> {
        self.unless_owned(|| {
            self.check_settings_except_addresses()?;
            self.check(Some(&self.open_copy()?))
        })
    }

    pub(super) fn take_over(&self) -> Result<(), Failure> {
        self.unless_owned(|| {
            let location = &self.fabric.location;
            self.check_mounted()?;
            let lock = self.lock_fabric()?;
            if self.caller != Caller::Step {
                self.check_settings()?;
                self.check_ports_are_free()?;
            }
            let ledgers = self.open_copy()?;
            let summary = self
                .convert(&ledgers)
                .inspect_err(|_| drop(self.remove_own_logs()))?;
            let positions = Positions::from_files(self)?;
            self.fabric.install_fence().map_err(at(location))?;
            if lock.is_none() && !matches!(self.lock_fabric(), Ok(None)) {
                self.fabric.remove_fence().map_err(at(location))?;
                return Err(
                    Failure::new("Fabric has started during the takeover").hint("stop it, and try again")
                );
            }
            positions.record(self)?;
            // The stated version may name the release, whereas the channels show only the line.
            let fits = |stated: &FabricVersion| summary.version.is_none_or(|needed| stated.has(needed));
            let previous = self.fabric.version.filter(fits).or(summary.version);
            self.fabric
                .set_owner(Owner::Ordain { previous })
                .map_err(at(location))?;
            self.report(&format!(
                "took over {}; Fabric cannot start until it is handed back",
                location.display()
            ));
            Ok(())
        })?;
        self.publish_blocks()
            .map_err(|failure| self.failed("take over", failure))
    }

    pub(super) fn claim_if_empty(&self) -> Result<(), Failure> {
        let (fabric, location) = (self.fabric, &self.fabric.location);
        for folder in [location, &self.config.ledger.location] {
            let contents = Contents::read(folder)?;
            if !contents.ledgers.is_empty() || !contents.joins.is_empty() {
                return Ok(());
            }
        }
        // Ordain's log has outlived the ledgers on another volume. It has the node's votes, so it must stay.
        if !fabric.owner_file().exists() && fabric.log_marker().exists() {
            let _locks = (self.lock_fabric()?, self.open_ledgers()?);
            // The log's lock excludes a node that runs with the real ledgers elsewhere.
            self.with_own_logs(|_| {
                self.forget_positions()?;
                fabric.install_fence().map_err(at(location))?;
                let previous = fabric.version;
                fabric.set_owner(Owner::Ordain { previous }).map_err(at(location))
            })?;
        }
        self.take_over()
    }

    fn unless_owned(&self, step: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
        if self.fabric.owner()? == Owner::Fabric {
            return self
                .check_no_old_blocks()
                .and_then(|()| step())
                .map_err(|failure| self.failed("take over", failure));
        }
        // Sync again, because the process that recorded the owner may have crashed before its sync.
        let record = self.fabric.owner_file();
        atomic_file::sync_parent(&record).map_err(at(&record))?;
        self.report(&format!("Ordain already owns {}", self.fabric.location.display()));
        Ok(())
    }

    /// A new node has neither blocks nor logs.
    fn check_mounted(&self) -> Result<(), Failure> {
        if !self.fabric.location.join(CHAINS).exists()
            && let Ok(Some(log)) = foreign::find_log(&self.fabric.wal_dir, &self.fabric.snap_dir)
        {
            return Err(Failure::new(format!(
                "the directory has no data, although Fabric has written {}",
                log.display()
            ))
            .hint("check FileLedger.Location, and that the volume is mounted"));
        }
        Ok(())
    }

    /// Opens Ordain's ledgers as a copy of Fabric's, and removes the fence of an interrupted takeover.
    fn open_copy(&self) -> Result<LedgerFactory, Failure> {
        let ledgers = self.open_ledgers()?;
        if self.fabric.owner()? != Owner::Fabric {
            return Err(Failure::new("another process has taken over the volume"));
        }
        let recorded = self.fabric.set_owner(Owner::Fabric);
        recorded.map_err(at(&self.fabric.location))?;
        self.release_chains()?;
        Ok(ledgers)
    }

    fn check(&self, ledgers: Option<&LedgerFactory>) -> Result<(), Failure> {
        let contents = Contents::read(&self.fabric.location)?;
        let summary = self.import_channels(&contents, Target { ledgers, logs: None })?;
        self.report(&format!(
            "the logs need {} in Consensus.WALDir",
            megabytes(summary.log_bytes as u64)
        ));
        self.report(&format!("{} can be taken over", self.fabric.location.display()));
        Ok(())
    }

    /// Makes Ordain's files equivalent to Fabric's.
    fn convert(&self, ledgers: &LedgerFactory) -> Result<Summary, Failure> {
        let contents = Contents::read(&self.fabric.location)?;
        for removed in ledgers
            .channels()
            .iter()
            .filter(|channel| !contents.ledgers.contains(*channel))
        {
            ledgers.remove(removed)?;
        }
        for (deleted, _) in ledgers.lost_channels() {
            ledgers.forget_index(&deleted)?;
        }
        self.remove_own_logs()?;
        for folder in self.own_log_folders() {
            RealDisk::open(folder).map_err(at(folder))?;
        }
        let summary = self.with_own_logs(|logs| {
            let (ledgers, logs) = (Some(ledgers), Some(logs));
            self.import_channels(&contents, Target { ledgers, logs })
        })?;
        let location = &self.config.ledger.location;
        copy_joins(&self.fabric.location, location, &contents.joins)?;
        let marked = Markers::below(location).replace_system(summary.system_channel.as_ref());
        marked.map_err(at(location))?;
        Ok(summary)
    }

    /// Leaves the disk guard's reserve free, because a running Fabric exits when its disk is full.
    pub(super) fn check_space_for<'c>(
        &self,
        channels: impl IntoIterator<Item = &'c ChannelId>,
    ) -> Result<(), Failure> {
        let missing = |channel| {
            let sizes = Sizes::read(self, channel);
            sizes.fabric.saturating_sub(sizes.own)
        };
        let reserve = self
            .config
            .general
            .disk_guard
            .map_or(0, |guard| guard.min_free_bytes);
        self.check_space(channels.into_iter().map(missing).sum(), reserve)
    }

    /// Fails if the node could not start, or would be mistaken for a follower because a certificate is unreadable.
    pub(super) fn own_key(&self) -> Result<OwnKey, Failure> {
        OwnPairs::read(&self.config.general)?;
        local_msp::own_certificate(&self.config.general)?;
        OwnKey::read(&self.config.general)
    }

    fn import_channels(&self, contents: &Contents, target: Target<'_>) -> Result<Summary, Failure> {
        let own = self.own_key()?;
        for name in contents.joins.difference(&contents.ledgers) {
            if !self.fabric_log(name)?.names().is_empty() {
                return Err(in_channel(name)(refused(&Refusal::UnfinishedChange)));
            }
            self.report(&format!("channel {name}: the join will continue"));
        }
        self.check_space_for(&contents.ledgers)?;
        let mut summary = Summary::default();
        for name in &contents.ledgers {
            let imported = self.import_channel(name, &own, target);
            let Some((channel, log)) = imported.map_err(in_channel(name))? else {
                continue;
            };
            summary.add(&channel, log.as_ref());
            if let (Some(logs), Some(log)) = (target.logs, log) {
                logs.write(&[(name.clone(), log)])?;
            }
            self.report(&channel.to_string());
        }
        Ok(summary)
    }

    /// Imports the blocks of a channel, and converts its log. Returns `None` if the channel has no blocks.
    fn import_channel(
        &self,
        name: &ChannelId,
        own: &OwnKey,
        target: Target<'_>,
    ) -> Result<Option<(Channel, Option<LogWrite>)>, Failure> {
        let mut blocks = BlockImport::run(self, name, target.ledgers)?;
        let mut attempts = 1..LIVE_ATTEMPTS_MAX;
        loop {
            let files = self.fabric_log(name)?;
            let channel = Channel::after(&blocks.sequence, own)?;
            channel.as_ref().map(Channel::check_for_ordain).transpose()?;
            let is_joining = awaited_join(&self.fabric.location, name, channel.as_ref())?.is_some();
            let channel = match channel {
                Some(channel) if !is_joining => channel,
                _ if files.names().is_empty() => return Ok(channel.map(|channel| (channel, None))),
                _ => return Err(refused(&Refusal::UnfinishedChange)),
            };
            let refusal = match import_log(channel.kind(), &files, &channel.end()) {
                Ok(log) => return Ok(Some((channel, log))),
                Err(Refusal::UnknownKey) if blocks.was_removed(&channel, own)? => {
                    return Ok(Some((channel, None)));
                }
                Err(refusal) => refusal,
            };
            let is_running = target.logs.is_none() && blocks.catch_up()?;
            match refusal {
                // This is no error beside a running node, because a busy log is always ahead of blocks that were read
                // earlier.
                Refusal::AheadOfLedger if is_running => return Ok(Some((channel, None))),
                _ if is_running && attempts.next().is_some() => {}
                Refusal::NoLog => {
                    let folder = self.fabric.wal_dir.join(name.as_str());
                    let folder = std::path::absolute(&folder).unwrap_or(folder);
                    return Err(refused(&refusal).append(&format!(" in {}", folder.display())));
                }
                refusal => return Err(refused(&refusal)),
            }
        }
    }
}

impl Summary {
    fn add(&mut self, channel: &Channel, log: Option<&LogWrite>) {
        let config = &channel.config;
        if config.has_consortiums() {
            self.system_channel = Some(config.channel_id().clone());
        }
        self.version = self
            .version
            .or(version_features(config).next().map(|(_, version)| version));
        let entries = log.iter().flat_map(|log| &log.entries);
        self.log_bytes += entries.map(|entry| entry.data.len()).sum::<usize>();
    }
}

fn refused(refusal: &Refusal) -> Failure {
    Failure::new(refusal).hint(refusal.next_step("Fabric"))
}
