//! The steps of a hand-back. Until the owner changes, Ordain's files are authoritative and Ordain may run again, so
//! every attempt converts the logs from scratch.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cli::Failure;
use consensus::meter::NoMeter;
use consensus::saving::{Exit, Exits};
use ledger::disk::RealDisk;
use ledger::{FabricBlocks, LedgerFactory};
use protos::ChannelId;

use super::export::BlockExport;
use super::plan::{ChannelPlan, Options, Plan};
use super::volume::{INDEX, at, check_writable, copy_joins};
use super::{Caller, Takeover, in_channel};
use crate::config::fabric_volume::{FABRIC_LOCK, FENCE, FabricVersion, FabricVolume, OLD_BLOCKS};
use crate::server::ownership::{Owner, remove_folder, rename};
use crate::tools::ledger::folder::contents::{CHAINS, JOINS, REMOVALS};
use crate::tools::ledger::folder::{Folder, entries};

/// Keeps the files that are moved out of Fabric's data directory, in numbered subfolders.
const SET_ASIDE: &str = "set-aside";
const PENDING: &str = "pendingops";
const UNCHECKED: &str = "not checked while the node runs: whether it votes in each channel with a complete log, whether \
    it has lost the directory of a channel that is not listed above, and whether it stops during a view change, during a \
    membership change or with accepted envelopes";

impl Takeover<'_> {
    /// `target` is the version that will start, if the operator has stated it.
    pub(super) fn hand_back(
        &self,
        mut target: Option<FabricVersion>,
        discards_envelopes: bool,
    ) -> Result<(), Failure> {
        let location = &self.fabric.location;
        if self.fabric.is_native {
            Takeover::new(self.config, self.fabric, Caller::Step)
                .begin_move(Options {
                    target,
                    discards_envelopes,
                })
                .map_err(|failure| self.failed("hand back", failure))?;
            let fabric = FabricVolume {
                is_native: false,
                ..self.fabric.clone()
            };
            let config = self.shared_config();
            return Takeover::new(&config, &fabric, self.caller).hand_back(target, discards_envelopes);
        }
        let mut release = || {
            self.finish_move()?;
            if self.fabric.owner()? == Owner::Fabric && !self.fabric.owner_file().exists() {
                return self.check_never_taken_over();
            }
            let ledgers = self.open_ledgers()?;
            let mut channels = BTreeMap::new();
            if let Owner::Ordain { previous } = self.fabric.owner()? {
                target = target.or(previous);
                channels = self.export(
                    &ledgers,
                    Options {
                        target,
                        discards_envelopes,
                    },
                )?;
            }
            self.fabric.set_owner(Owner::Fabric).map_err(at(location))?;
            for (name, channel) in channels {
                let mut exits = Exits::default();
                exits.leave(channel.discarded, &Exit::Discarded);
                exits.report(&name, &NoMeter);
            }
            self.remove_own_logs()?;
            self.release_chains()
        };
        release().map_err(|failure| self.failed("hand back", failure))?;
        // Unknown keys cause only a warning, because Fabric may read another file.
        if let Err(failure) = self.warn_of_unknown_keys(target) {
            self.warn(format!("cannot check the keys of orderer.yaml: {failure}"));
        }
        self.report(&format!(
            "handed back {}; Fabric can start now",
            location.display()
        ));
        Ok(())
    }

    /// The dry run of [`hand_back`](Self::hand_back).
    pub(super) fn check_hand_back(
        &self,
        target: Option<FabricVersion>,
        discards_envelopes: bool,
    ) -> Result<(), Failure> {
        let previous = match self.fabric.owner()? {
            Owner::Ordain { previous } => previous,
            Owner::Fabric => None,
        };
        let target = target.or(previous);
        let has_unknown_keys = self.warn_of_unknown_keys(target)?;
        self.check_volume(Options {
            target,
            discards_envelopes,
        })
        .map_err(|failure| self.failed("hand back", failure))?;
        if has_unknown_keys {
            return Err(Failure::problems_found());
        }
        Ok(())
    }

    fn check_volume(&self, options: Options) -> Result<(), Failure> {
        let location = self.fabric.location.display();
        if self.fabric.owner()? == Owner::Fabric {
            self.report(&format!(
                "Ordain does not own {location}, so a hand-back has nothing to convert"
            ));
            return Ok(());
        }
        if self.fabric.is_native {
            self.check_move()?;
        }
        let is_running = Folder::from_config(self.config.clone()).try_lock()?.is_running();
        let ledgers = (!is_running).then(|| self.open_ledgers()).transpose()?;
        let plan = self.plan(ledgers.as_ref(), options)?;
        self.check_write_access(&plan)?;
        for (name, plan) in &plan.channels {
            if let Some((channel, blocks)) = &plan.ledger {
                blocks.check_blocks(self).map_err(in_channel(name))?;
                self.report(&channel.to_string());
            }
        }
        if is_running {
            self.report(UNCHECKED);
        }
        self.report(&format!("{location} can be handed back"));
        Ok(())
    }

    /// A hand-back fails at the first path that it cannot change, when the node has already stopped.
    pub(super) fn check_write_access(&self, plan: &Plan) -> Result<(), Failure> {
        let (location, fabric) = (&self.fabric.location, self.fabric);
        let mut paths = vec![location.clone(), self.config.ledger.location.clone()];
        paths.extend(
            [
                CHAINS,
                OLD_BLOCKS,
                FENCE,
                INDEX,
                FABRIC_LOCK,
                PENDING,
                JOINS,
                REMOVALS,
            ]
            .map(|name| location.join(name)),
        );
        paths.extend([&fabric.wal_dir, &fabric.snap_dir].map(PathBuf::clone));
        paths.extend(self.own_log_folders().map(Path::to_owned));
        for (name, channel) in &plan.channels {
            paths.push(self.fabric_folder(name));
            paths.extend(channel.blocks().and_then(BlockExport::last_file));
            paths.extend(self.fabric_log_folders(name).map(|(folder, _)| folder));
        }
        paths.iter().try_for_each(|path| check_writable(path))
    }

    fn check_never_taken_over(&self) -> Result<(), Failure> {
        if self.fabric.location.join(CHAINS).is_dir() {
            return Ok(());
        }
        Err(Failure::new("the directory has no data")
            .hint("check FileLedger.Location, and that the volume is mounted"))
    }

    /// Makes Fabric's files equivalent to Ordain's.
    fn export(
        &self,
        ledgers: &LedgerFactory,
        options: Options,
    ) -> Result<BTreeMap<ChannelId, ChannelPlan>, Failure> {
        let location = &self.fabric.location;
        let lock = self.lock_fabric()?;
        let plan = self.plan(Some(ledgers), options)?;
        // Fabric completes these removals before it reaches the fence, so they go while the lock still excludes it.
        remove_folder(&location.join(REMOVALS)).map_err(at(location))?;
        // The index goes before any change that outdates it, because a later attempt may not notice that change.
        if !plan.keeps_index {
            self.delete_index(lock)?;
        }
        for (name, channel) in &plan.channels {
            self.apply(name, channel, plan.keeps_index)
                .map_err(in_channel(name))?;
        }
        self.return_old_blocks()?;
        copy_joins(&self.config.ledger.location, location, &plan.joins)?;
        Ok(plan.channels)
    }

    fn apply(&self, name: &ChannelId, plan: &ChannelPlan, keeps_index: bool) -> Result<(), Failure> {
        let folder = self.fabric_folder(name);
        if !plan.keeps_folder() {
            self.set_aside_folder(name, &folder)?;
        } else if !keeps_index {
            self.set_aside_stray_files(name, &folder)?;
        }
        if let Some(files) = &plan.log {
            self.replace_fabric_log(name, files)?;
        }
        if let Some((channel, blocks)) = &plan.ledger {
            blocks.write(self)?;
            self.report(&channel.to_string());
        }
        Ok(())
    }

    /// Fabric's folder of a channel may hold the last copy of its blocks.
    pub(super) fn set_aside_folder(&self, name: &ChannelId, folder: &Path) -> Result<(), Failure> {
        if entries(folder)?.is_empty() {
            return remove_folder(folder).map_err(at(folder));
        }
        let parent = self.set_aside(folder)?;
        self.report(&format!(
            "channel {name}: moved Fabric's old block files to {}",
            parent.display()
        ));
        Ok(())
    }

    fn set_aside_stray_files(&self, name: &ChannelId, folder: &Path) -> Result<(), Failure> {
        for file in entries(folder)?
            .iter()
            .filter(|file| FabricBlocks::is_stray_file(file))
        {
            let parent = self.set_aside(&folder.join(file))?;
            self.report(&format!(
                "channel {name}: moved {file} to {}, because Fabric cannot rebuild its index beside it",
                parent.display()
            ));
        }
        Ok(())
    }

    /// Moves `path` into a new folder outside Fabric's data, and returns that folder.
    fn set_aside(&self, path: &Path) -> Result<PathBuf, Failure> {
        let root = self.config.ledger.location.join(SET_ASIDE);
        let newest = entries(&root)?
            .iter()
            .filter_map(|name| name.parse::<u32>().ok())
            .max();
        let parent = root.join((u64::from(newest.unwrap_or(0)) + 1).to_string());
        let target = parent.join(path.file_name().unwrap_or_default());
        let moved = RealDisk::open(&parent).and_then(|_| rename(path, &target));
        moved.map_err(at(path))?;
        Ok(parent)
    }
}
