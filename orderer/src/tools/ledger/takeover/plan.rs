//! Checks Ordain's channels, and computes the changes of a hand-back. Changes none of Fabric's files.

use std::collections::{BTreeMap, BTreeSet};

use cli::Failure;
use configtx::Bundle;
use consensus::fabric::{
    Files, Refusal, SNAPSHOT_SUFFIX, check_ledger_end, complete_snapshot, export_inactive_log, export_log,
};
use consensus::saving::{content, restore};
use consensus::wal::{EngineLog, LogState, Wal as _};
use ledger::LedgerFactory;
use protos::wire::common::Block;
use protos::{ChannelId, Height};

use super::channel::{Channel, check_for_fabric};
use super::export::BlockExport;
use super::index::Positions;
use super::own_ledger::OwnLedger;
use super::volume::{at, awaited_join};
use super::{Takeover, in_channel};
use crate::config::fabric_volume::FabricVersion;
use crate::multichannel::manager::system::markers::Markers;
use crate::server::ownership::remove_folder;
use crate::tools::config_check::resources::are_on_different_mounts;
use crate::tools::ledger::folder::contents::Contents;
use crate::tools::ledger::import::members::OwnKey;

/// The operator's choices for a hand-back.
#[derive(Clone, Copy)]
pub(super) struct Options {
    /// The version that will start, if it is known.
    pub(super) target: Option<FabricVersion>,
    pub(super) discards_envelopes: bool,
}

/// The changes to Fabric's files.
pub(super) struct Plan {
    pub(super) channels: BTreeMap<ChannelId, ChannelPlan>,
    pub(super) joins: BTreeSet<ChannelId>,
    pub(super) keeps_index: bool,
}

pub(super) struct ChannelPlan {
    /// `None` if the node has no blocks of the channel.
    pub(super) ledger: Option<(Channel, BlockExport)>,
    /// `None` if Fabric's log stays.
    pub(super) log: Option<Files>,
    /// The number of saved envelopes that the operator has chosen to lose.
    pub(super) discarded: usize,
}

impl ChannelPlan {
    pub(super) fn blocks(&self) -> Option<&BlockExport> {
        self.ledger.as_ref().map(|(_, blocks)| blocks)
    }

    /// Whether Fabric's folder of the channel stays in place.
    pub(super) fn keeps_folder(&self) -> bool {
        self.blocks().is_some_and(BlockExport::is_incremental)
    }

    fn has_snapshot(&self) -> bool {
        let mut names = self.log.iter().flat_map(Files::keys);
        names.any(|name| name.ends_with(SNAPSHOT_SUFFIX))
    }
}

/// The storage of a stopped node.
#[derive(Clone, Copy)]
struct Storage<'a> {
    ledgers: &'a LedgerFactory,
    logs: &'a EngineLog,
}

#[derive(Clone, Copy)]
enum Mode<'a> {
    /// The node may be running, so its storage stays closed, and the plan has no logs.
    DryRun,
    Stopped(Storage<'a>),
}

struct Planner<'a> {
    takeover: &'a Takeover<'a>,
    mode: Mode<'a>,
    options: Options,
    contents: Contents,
    own: OwnKey,
    positions: Option<Positions>,
    has_system_channel: bool,
}

impl Takeover<'_> {
    /// Without `ledgers`, the node may be running, and the plan has no logs.
    pub(super) fn plan(&self, ledgers: Option<&LedgerFactory>, options: Options) -> Result<Plan, Failure> {
        self.check_own_logs_exist()?;
        let snap_dir = &self.config.consensus.snap_dir;
        let had_snapshots = snap_dir.is_dir();
        let plan = match ledgers {
            Some(ledgers) => self.with_own_logs(|logs| {
                Planner::new(self, Mode::Stopped(Storage { ledgers, logs }), options)?.plan()
            }),
            None => Planner::new(self, Mode::DryRun, options)?.plan(),
        };
        if !had_snapshots && ledgers.is_some() {
            // Opening the logs has created the folder, which would hide the warning from the next attempt.
            remove_folder(snap_dir).map_err(at(snap_dir))?;
        }
        let plan = plan?;
        if !had_snapshots && plan.channels.values().any(ChannelPlan::has_snapshot) {
            self.warn(format!(
                "{0}/_ordain was missing, and Fabric needs the Raft snapshots that a hand-back writes to {0}; \
                 check that this is Fabric's Consensus.SnapDir, and that it is on a volume",
                self.fabric.snap_dir.display()
            ));
        }
        let exports = plan.channels.values().filter_map(ChannelPlan::blocks);
        let bytes = exports.clone().map(|blocks| blocks.estimated_bytes(self));
        self.check_space(bytes.sum::<Result<_, _>>()?, 0)?;
        let count: u64 = exports
            .map(|blocks| blocks.blocks_to_index(plan.keeps_index))
            .sum();
        self.report(&if plan.keeps_index {
            format!("Fabric will keep its index, and add {count} blocks to it")
        } else {
            format!("Fabric will rebuild its index from all {count} blocks")
        });
        Ok(plan)
    }
}

impl<'a> Planner<'a> {
    fn new(takeover: &'a Takeover<'a>, mode: Mode<'a>, options: Options) -> Result<Self, Failure> {
        let location = &takeover.config.ledger.location;
        Ok(Self {
            takeover,
            mode,
            options,
            contents: Contents::read(location)?,
            own: takeover.own_key()?,
            positions: Positions::recorded(takeover),
            has_system_channel: Markers::below(location).system().map_err(at(location))?.is_some(),
        })
    }

    fn plan(self) -> Result<Plan, Failure> {
        let (lost, logged): (BTreeSet<_>, BTreeSet<_>) = match self.mode {
            Mode::DryRun => Default::default(),
            Mode::Stopped(Storage { ledgers, logs }) => (
                ledgers
                    .lost_channels()
                    .into_iter()
                    .map(|(name, _)| name)
                    .collect(),
                logs.all_channels().into_iter().collect(),
            ),
        };
        // The index can have entries of these channels.
        let mut indexed = self.takeover.fabric_channels()?;
        indexed.extend(self.positions.iter().flat_map(Positions::channels));
        indexed.extend(self.contents.ledgers.iter().cloned());
        let mut names = &(&indexed | &self.contents.joins) | &lost;
        names.extend(logged);
        let mut channels = BTreeMap::new();
        for name in names {
            let plan = self.plan_channel(&name, lost.contains(&name));
            let plan = plan.map_err(in_channel(&name))?;
            channels.insert(name, plan);
        }
        let is_extended = |name| channels[name].blocks().is_some_and(BlockExport::keeps_index);
        let keeps_index =
            self.positions.is_some() && self.takeover.has_index() && indexed.iter().all(is_extended);
        Ok(Plan {
            channels,
            joins: self.contents.joins,
            keeps_index,
        })
    }

    fn plan_channel(&self, name: &ChannelId, is_lost: bool) -> Result<ChannelPlan, Failure> {
        let log = match self.mode {
            Mode::DryRun => LogState::default(),
            Mode::Stopped(storage) => storage.logs.load(name)?,
        };
        let mut plan = ChannelPlan {
            ledger: self.plan_ledger(name)?,
            log: None,
            discarded: 0,
        };
        plan.discarded = self.check_saved_envelopes(name, &log, plan.blocks())?;
        if !plan.keeps_folder() {
            self.check_movable(name)?;
        }
        let channel = plan.ledger.as_ref().map(|(channel, _)| channel);
        let join = awaited_join(&self.takeover.config.ledger.location, name, channel)?;
        match (join, self.mode, &plan.ledger) {
            (Some(join), ..) => self.check_join(&join, &log)?,
            (None, Mode::DryRun, Some((channel, _))) => {
                check_ledger_end(channel.kind(), &channel.end()).map_err(|refusal| refused(&refusal))?;
            }
            (None, Mode::DryRun, None) if self.contents.ledgers.contains(name) => {
                return Err(missing_blocks());
            }
            (None, Mode::DryRun, None) => {}
            (None, Mode::Stopped(_), Some((channel, blocks))) => {
                plan.log = convert_log(&log, channel, blocks)?;
            }
            (None, Mode::Stopped(Storage { ledgers, .. }), None) => {
                let has_active_log = log.identity.is_some() && log.retired.is_none();
                if is_lost || has_active_log || ledgers.config_copy(name).is_some() {
                    return Err(missing_blocks());
                }
                plan.log = self.convert_log_of_removed(name, &log);
            }
        }
        plan.blocks().inspect(|blocks| blocks.close_files());
        Ok(plan)
    }

    fn plan_ledger(&self, name: &ChannelId) -> Result<Option<(Channel, BlockExport)>, Failure> {
        if !self.contents.ledgers.contains(name) {
            return Ok(None);
        }
        let reader = match self.mode {
            Mode::DryRun => None,
            Mode::Stopped(storage) => Some(storage.ledgers.open_channel(name)?.reader()),
        };
        let ledger = OwnLedger::new(self.takeover, name, reader);
        let Some(channel) = ledger.end(&self.own)? else {
            return Ok(None);
        };
        check_for_fabric(&channel.config, self.options.target, self.has_system_channel)?;
        let recorded = self.positions.as_ref().and_then(|positions| positions.get(name));
        let height = Height::of_tip(channel.end().number());
        let blocks = BlockExport::plan(self.takeover, ledger, height, recorded)?;
        Ok(Some((channel, blocks)))
    }

    fn convert_log_of_removed(&self, name: &ChannelId, log: &LogState) -> Option<Files> {
        let identity = log.identity.as_ref();
        if identity.is_some_and(|own| own.lost.is_some() || own.votes_from != 0) {
            self.takeover.report(&format!(
                "channel {name}: the log of this removed channel is incomplete; remove this node from its consenters \
                 before it joins the channel again"
            ));
        }
        export_inactive_log(log, None)
    }

    /// Fabric's folder of a channel can have become a mount after the takeover.
    fn check_movable(&self, name: &ChannelId) -> Result<(), Failure> {
        let folder = self.takeover.fabric_folder(name);
        if folder.is_symlink() || !are_on_different_mounts(&folder, &self.takeover.config.ledger.location) {
            return Ok(());
        }
        let what = format!("{} must be replaced, but is on another mount", folder.display());
        Err(Failure::new(what).hint("unmount it, and try again"))
    }

    /// Fabric can continue a node's first join of a channel, unless the node has a system channel.
    fn check_join(&self, block: &Block, log: &LogState) -> Result<(), Failure> {
        if self.has_system_channel || log.identity.is_some() {
            return Err(refused(&Refusal::UnfinishedChange));
        }
        check_for_fabric(&Bundle::from_block(block)?, self.options.target, false)
    }

    /// Clients may have received SUCCESS for these envelopes, and Fabric cannot store them. Returns their number.
    fn check_saved_envelopes(
        &self,
        name: &ChannelId,
        log: &LogState,
        blocks: Option<&BlockExport>,
    ) -> Result<usize, Failure> {
        // After a crash, the log also has envelopes that are in the newest blocks.
        let unordered = blocks.map(|blocks| {
            let read = |number| blocks.block(number)?.ok_or_else(missing_blocks);
            restore(name, &log.saved, blocks.height(), read, content)
        });
        let count = unordered.as_ref().unwrap_or(&log.saved).envelopes.len();
        match count {
            0 => {}
            count if self.options.discards_envelopes => {
                self.takeover.report(&format!(
                    "channel {name}: the hand-back discards {count} accepted envelopes"
                ));
            }
            count => {
                return Err(Failure::new(format!("{count} accepted envelopes are not ordered yet")).hint(
                    "start Ordain until it has ordered them, and try again; or run orderer ledger hand-back \
                     --discard-envelopes",
                ));
            }
        }
        Ok(count)
    }
}

fn convert_log(log: &LogState, channel: &Channel, blocks: &BlockExport) -> Result<Option<Files>, Failure> {
    let files = export_log(channel.kind(), log, &channel.end(), channel.snapshot_bytes());
    let mut files = files.map_err(|refusal| refused(&refusal))?;
    if let Some(files) = &mut files {
        complete_snapshot(files, |number| blocks.block(number))?;
    }
    Ok(files)
}

fn missing_blocks() -> Failure {
    Failure::new("its blocks are missing")
        .hint("start Ordain, and join the channel again or remove it from this node")
}

fn refused(refusal: &Refusal) -> Failure {
    Failure::new(refusal).hint(refusal.next_step("Ordain"))
}
