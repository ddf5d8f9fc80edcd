//! Runs one turn of archiving and pruning for a channel, either from the background task or at an operator's request.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use consensus::requirements::{HISTORY_BYTES, HistoryWindow};
use consensus::{ConsenterSupport as _, Member, Requirements};
use input::advice::NEXT;
use ledger::archive::{ArchiveError, AuditError, ChannelArchive, NoArchive};
use ledger::disk::RealDisk;
use ledger::{FabricTip, Segment};
use protos::BlockNumber;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::plan::{self, Consenter, SegmentFile};
use super::{ChannelRetention, audit_advice};
use crate::cluster::catchup::holder::BlockRange;
use crate::config::Window;
use crate::config::fabric_volume::fabric_folder;
use crate::multichannel::cluster_services::ClusterServices;
use crate::multichannel::membership::ConfiguredRole;
use crate::multichannel::view::View;
use crate::multichannel::{ChainSupport, ChannelLedger, LOGGER};

/// No further segment is started after this time, because other channels and the operator are waiting.
const TURN_TIME: Duration = Duration::from_secs(10);
/// How long a request waits for its turn.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(30);
/// Display name of the archive as the holder of a copy.
const ARCHIVE: &str = "the archive";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PruneRequest {
    /// `None` uses the configured window.
    pub window: Option<Window>,
    pub is_dry_run: bool,
    /// Also prune blocks that neither the archive nor another orderer has.
    pub last_copy: bool,
    /// Prune only blocks with lower numbers.
    pub before: Option<BlockNumber>,
}

/// The blocks that were pruned, or would be in a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PruneReport {
    /// The first pruned block.
    pub from: BlockNumber,
    /// The first block that remains on disk.
    pub first: BlockNumber,
    pub bytes: u64,
    /// The holder of a copy: the archive, or an orderer's address. `None` if there is no copy.
    pub copy: Option<String>,
    pub held_back: Option<String>,
    /// A consequence that the operator should confirm.
    pub warning: Option<String>,
    /// Another turn may prune more.
    pub is_unfinished: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum PruneError {
    #[error(
        "the node is configured to retain all blocks (FileLedger.Retain){NEXT}select the blocks to prune \
         with --older-than"
    )]
    NoWindow,
    #[error("cannot prune the system channel: its blocks define the other channels")]
    SystemChannel,
    #[error(
        "cannot rebuild the archive: none is configured{NEXT}set FileLedger.Archive and restart the node"
    )]
    NoArchive,
    #[error(
        "cannot rebuild the archive: no other node serves this channel{NEXT}copy the objects from a backup, or \
         abandon them with ordain channel accept-archive"
    )]
    NoSource,
    #[error("cannot prune: the channel is not healthy on this node")]
    Stopped,
    #[error("another archive operation is in progress{NEXT}try again later")]
    Busy,
    #[error(
        "cannot prune blocks {} to {}: the node has no archive, and no other orderer serves them{NEXT}set \
         FileLedger.Archive, or delete them permanently with ordain channel prune --last-copy",
        .0.first,
        .0.end.0.saturating_sub(1)
    )]
    LastCopy(Segment),
    #[error(
        "{0}{NEXT}blocks remain on disk until they are archived (FileLedger.Archive): \
         docs/operating/retention.md#when-the-archive-fails"
    )]
    Archive(#[source] ArchiveError),
    #[error("{0}{NEXT}{advice}", advice = audit_advice(.0))]
    Audit(#[from] AuditError),
    #[error("cannot prune blocks: {0}")]
    Ledger(#[from] ledger::PruneError),
}

impl From<ArchiveError> for PruneError {
    fn from(error: ArchiveError) -> Self {
        match error {
            ArchiveError::Audit(error) => Self::Audit(error),
            error => Self::Archive(error),
        }
    }
}

/// The state needed for one turn. Does not keep the channel open, since it may be removed concurrently.
pub struct Pruning {
    pub(super) view: Arc<View>,
    ledger: Weak<ChannelLedger>,
    /// The other consenters, if this node is a consenter.
    members: Vec<Member>,
    /// The other orderers, if they have the channel.
    pub(super) others: Option<Arc<dyn ClusterServices>>,
    pub(super) runtime: Handle,
    pub(super) end: Instant,
    /// Set if the archive failed and the operator chose to prune anyway.
    skips_archive: bool,
    /// Fabric's block files of the channel, if this node has taken over its volume.
    fabric_folder: Option<PathBuf>,
}

impl Pruning {
    /// # Errors
    /// Returns an error if the channel's ledger is not open for writing.
    pub fn for_channel(channel: &ChainSupport, runtime: Handle) -> Result<Self, PruneError> {
        let ledger = channel.ledger().ok_or(PruneError::Stopped)?;
        let (node, config) = (channel.node(), ledger.config());
        let mut members = Vec::new();
        if let Ok(ConfiguredRole::Consenter(own)) = node.role(&config) {
            let all = node.members(&config).ok().flatten().into_iter().flatten();
            members.extend(
                all.enumerate()
                    .filter(|(index, _)| *index != own)
                    .map(|(_, member)| member),
            );
        }
        Ok(Self {
            view: Arc::clone(ledger.view()),
            ledger: Arc::downgrade(ledger),
            members,
            others: node.has_others(&config).then(|| Arc::clone(&node.cluster)),
            runtime,
            end: Instant::now(),
            skips_archive: false,
            fabric_folder: node
                .fabric_chains
                .as_ref()
                .and_then(|chains| Some(fabric_folder(chains.parent()?, channel.id()))),
        })
    }

    /// Prunes at an operator's request. Performs blocking I/O.
    pub fn on_request(mut self, request: PruneRequest) -> Result<PruneReport, PruneError> {
        let node = Arc::clone(&self.retention().node);
        if self.is_system_channel() {
            return Err(PruneError::SystemChannel);
        }
        let window = request.window.or(node.window).ok_or(PruneError::NoWindow)?;
        let _work = node.work.try_lock_for(WAIT_MAX).ok_or(PruneError::Busy)?;
        self.begin_turn(request)?;
        let files = self.files();
        let is_history_due = self.due(&files, window)? < plan::outside(&files, window);
        let mut report = self.prune(window, request)?;
        report.warning = self.hand_back_warning(&report);
        if !request.is_dry_run {
            // The next turn clears the previous turn's error if its cause is gone.
            self.retention().request_turn();
        }
        if is_history_due {
            report.held_back.get_or_insert_with(|| {
                let megabytes = HISTORY_BYTES >> 20;
                format!(
                    "a BFT channel retains the latest {megabytes} MB of blocks to detect duplicate envelopes"
                )
            });
        }
        Ok(report)
    }

    /// A hand-back needs every block in Fabric's files, on this node's disk, or in the archive.
    fn hand_back_warning(&self, report: &PruneReport) -> Option<String> {
        let is_unarchived = report.first > report.from && report.copy.as_deref() != Some(ARCHIVE);
        let folder = self.fabric_folder.as_ref().filter(|_| is_unarchived)?;
        let tip = FabricTip::read(RealDisk::at(folder)).ok().flatten();
        let missing = tip.map_or(BlockNumber::GENESIS, |tip| tip.block.number().next());
        (report.first > missing).then(|| {
            format!(
                "without these blocks, this volume cannot be handed back to Fabric, whose files lack the \
                 blocks from {missing} on; FileLedger.Archive would keep them"
            )
        })
    }

    /// Archives and prunes according to the settings. Performs blocking I/O.
    pub(super) fn by_settings(mut self) -> Result<PruneReport, PruneError> {
        let node = Arc::clone(&self.retention().node);
        let work = node.work.lock();
        let report = node.watched(|| self.turn(node.window.filter(|_| !self.is_system_channel())));
        parking_lot::MutexGuard::unlock_fair(work);
        report
    }

    fn is_system_channel(&self) -> bool {
        self.view.rules().bundle().has_consortiums()
    }

    fn turn(&mut self, window: Option<Window>) -> Result<PruneReport, PruneError> {
        // Listings cost money, so a turn without work does not access the archive.
        if self.is_archive_current() {
            let planned = window.map(|window| self.prunable(&self.files(), window));
            if let (0, held_back) = planned.transpose()?.unwrap_or_default() {
                return Ok(PruneReport {
                    held_back,
                    ..PruneReport::default()
                });
            }
        }
        let request = PruneRequest::default();
        self.begin_turn(request)?;
        // Prune first, because pruning frees disk space. Pruning also archives the oldest segments before deleting
        // them.
        let pruned = window.map(|window| self.prune(window, request)).transpose();
        let has_more = self.archive_closed()? | self.restore_lost();
        let mut report = match pruned {
            Err(PruneError::Audit(_)) => PruneReport::default(),
            pruned => pruned?.unwrap_or_default(),
        };
        report.is_unfinished |= has_more;
        if !report.is_unfinished {
            self.retention().audit()?;
        }
        Ok(report)
    }

    fn begin_turn(&mut self, request: PruneRequest) -> Result<(), ArchiveError> {
        self.end = Instant::now() + TURN_TIME;
        let attached = self.attach(request.is_dry_run);
        // A slow listing must leave time for the work.
        self.end = Instant::now() + TURN_TIME;
        self.skips_archive = attached.is_err();
        attached.or_else(|error| if request.last_copy { Ok(()) } else { Err(error) })
    }

    pub(super) fn retention(&self) -> &Arc<ChannelRetention> {
        self.view.retention()
    }

    /// Returns how many of the oldest `files` may be pruned, and the reason that holds back further ones.
    fn prunable(&self, files: &[SegmentFile], window: Window) -> Result<(usize, Option<String>), PruneError> {
        let due = self.due(files, window)?;
        let others = if due > 0 { self.consenters()? } else { Vec::new() };
        let (count, held_back) = plan::prunable_count(files, due, window, &others);
        let unsearched = self.ledger()?.first_unsearched();
        let searched = files.partition_point(|file| unsearched.is_none_or(|first| file.segment.end <= first));
        if searched < count {
            let reason = "this node must still search the later blocks for its saved envelopes".to_owned();
            return Ok((searched, Some(reason)));
        }
        Ok((count, held_back))
    }

    fn prune(&self, window: Window, request: PruneRequest) -> Result<PruneReport, PruneError> {
        let files = self.files();
        let (count, held_back) = self.prunable(&files, window)?;
        let from = self.view.reader().first();
        let mut report = PruneReport {
            from,
            first: from,
            held_back,
            ..PruneReport::default()
        };
        let is_selected = |file: &&SegmentFile| request.before.is_none_or(|end| file.segment.end <= end);
        for file in files[..count].iter().take_while(is_selected) {
            let has_started = report.first > from;
            if !has_started || !request.is_dry_run {
                match self.prune_segment(file.segment, request) {
                    Ok(copy) => report.copy = copy.filter(|_| !has_started || report.copy.is_some()),
                    // The next turn starts with this segment and reports the error.
                    Err(_) if has_started => report.is_unfinished = true,
                    Err(error) => return Err(error),
                }
            }
            if report.is_unfinished {
                break;
            }
            (report.first, report.bytes) = (file.segment.end, report.bytes + file.bytes);
            if !request.is_dry_run && Instant::now() >= self.end {
                report.is_unfinished = true;
                break;
            }
        }
        if report.first > from && !request.is_dry_run {
            let (channel, last) = (self.view.reader().channel(), report.first.0 - 1);
            let copy = report.copy.as_deref().unwrap_or("none");
            tracing::info!(target: LOGGER, "channel {channel}: pruned blocks {from} to {last}; remaining copy: {copy}");
        }
        Ok(report)
    }

    /// Returns how many of the oldest `files` are outside the window and contain no block that a BFT member needs for
    /// duplicate detection. A follower also keeps those blocks, because it may become a member.
    fn due(&self, files: &[SegmentFile], window: Window) -> Result<usize, PruneError> {
        let outside = plan::outside(files, window);
        if outside == 0 || !Requirements::for_config(self.view.rules().bundle()).rejects_duplicates {
            return Ok(outside);
        }
        let (reader, mut history) = (self.view.reader(), HistoryWindow::default());
        for number in (reader.first().0..reader.height().0).rev().map(BlockNumber) {
            let block = reader.get(number).map_err(ledger::PruneError::from)?;
            let block = block.and_then(|block| block.decode().ok());
            if block.is_some_and(|block| !history.includes(&block)) {
                return Ok(files[..outside].partition_point(|file| file.segment.end <= number.next()));
            }
        }
        Ok(0)
    }

    /// Prunes one segment and returns the holder of a copy of its blocks.
    fn prune_segment(&self, segment: Segment, request: PruneRequest) -> Result<Option<String>, PruneError> {
        let (archive, reader) = (self.retention().archive.as_ref(), self.view.reader());
        if !request.last_copy {
            self.retention().audit()?;
        }
        if request.is_dry_run {
            return match archive {
                Some(_) => Ok((!self.skips_archive).then(|| ARCHIVE.to_owned())),
                None => self.holder(segment),
            };
        }
        let secured = match archive {
            Some(_) if self.skips_archive => Ok(None),
            Some(archive) => match self.secure_in_archive(archive, segment) {
                Ok(()) => Ok(Some(ARCHIVE.to_owned())),
                Err(_) if request.last_copy => Ok(None),
                Err(error) => Err(error.into()),
            },
            None => self.secure_at_others(segment),
        };
        let pruned = secured.and_then(|copy| {
            match (archive, &copy) {
                (_, None) if !request.last_copy => return Err(PruneError::LastCopy(segment)),
                (Some(_), Some(_)) => {}
                (Some(archive), None) => archive.give_up(reader, segment)?,
                (None, _) => NoArchive(reader).give_up(segment)?,
            }
            self.ledger()?.prune(segment.end)?;
            Ok(copy)
        });
        self.retention().state.lock().leaving = None;
        pruned
    }

    /// Verifies the archived object of `segment`, or writes the object if it is missing or corrupt.
    fn secure_in_archive(&self, archive: &ChannelArchive, segment: Segment) -> Result<(), ArchiveError> {
        let reader = self.view.reader();
        match archive.confirm(segment) {
            Ok(_) => {}
            Err(error) if error.is_loss() || matches!(error, ArchiveError::Missing(_)) => {
                archive.write(reader, segment)?;
            }
            Err(error) => return Err(error),
        }
        archive.prepare_pruning(reader, segment)
    }

    /// Returns the other orderers that serve the blocks of `segment`.
    fn secure_at_others(&self, segment: Segment) -> Result<Option<String>, PruneError> {
        let reader = self.view.reader();
        if self.holder(segment)?.is_none() {
            return Ok(None);
        }
        // Two nodes must not both prune the same blocks because each saw them on the other. A node therefore stops
        // serving the blocks before the deciding query. The first query avoids that interruption if this node holds the
        // last copy.
        let staying = reader.to_keep(segment.end)?;
        self.retention().state.lock().leaving = Some((first_leaving(segment)..segment.end, staying));
        self.holder(segment)
    }

    /// Returns another orderer that serves all blocks that would be pruned with `segment`.
    fn holder(&self, segment: Segment) -> Result<Option<String>, PruneError> {
        let Some(others) = &self.others else {
            return Ok(None);
        };
        let last = self.view.reader().get(BlockNumber(segment.end.0 - 1));
        let last = last
            .map_err(ledger::PruneError::from)?
            .ok_or(PruneError::Stopped)?;
        self.wait_for(others.find_holder(BlockRange {
            config: Arc::clone(self.view.rules().bundle()),
            first: first_leaving(segment),
            last: (last.number(), *last.hash()),
        }))
    }

    /// Asks the other consenters for their heights.
    fn consenters(&self) -> Result<Vec<Consenter>, PruneError> {
        if self.members.is_empty() {
            return Ok(Vec::new());
        }
        let asking = self.ledger()?.block_source().heights(self.members.clone());
        let responses = self.wait_for(asking)?.consenters;
        let mut state = self.retention().state.lock();
        let consenters = self.members.iter().enumerate().map(|(index, member)| {
            let address = member.address();
            // A node that is still joining responds as if it did not have the channel.
            let response = responses.get(index).copied().flatten();
            let response = response.map(|height| height.0).filter(|height| *height > 0);
            let known = state.heights.iter().find(|(known, _)| *known == address);
            Consenter {
                height: response.or(known.map(|(_, height)| *height)).unwrap_or(0),
                is_reachable: response.is_some(),
                address,
            }
        });
        let consenters: Vec<_> = consenters.collect();
        state.heights = consenters
            .iter()
            .map(|one| (one.address.clone(), one.height))
            .collect();
        Ok(consenters)
    }

    /// A file that is missing or has a future modification time counts as new.
    fn files(&self) -> Vec<SegmentFile> {
        let reader = self.view.reader();
        let file = |segment| {
            let metadata = std::fs::metadata(reader.path_of(segment)).ok();
            let age = metadata
                .as_ref()
                .and_then(|data| data.modified().ok()?.elapsed().ok());
            SegmentFile {
                segment,
                bytes: metadata.map_or(0, |data| data.len()),
                age: age.unwrap_or_default(),
            }
        };
        reader.segments().into_iter().map(file).collect()
    }

    fn ledger(&self) -> Result<Arc<ChannelLedger>, PruneError> {
        self.ledger.upgrade().ok_or(PruneError::Stopped)
    }

    /// Runs `work` as a task, so that it is cancelled with the runtime at shutdown.
    fn wait_for<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, PruneError> {
        let (done, result) = oneshot::channel();
        self.runtime.spawn(async move { drop(done.send(work.await)) });
        result.blocking_recv().map_err(|_| PruneError::Stopped)
    }
}

/// The block before a segment was kept only for that segment, and is pruned with it.
fn first_leaving(segment: Segment) -> BlockNumber {
    BlockNumber(segment.first.0.saturating_sub(1))
}
