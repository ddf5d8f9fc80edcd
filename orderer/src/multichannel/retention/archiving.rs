//! Keeps a channel's archive complete: writes new segments, restores lost objects, and accepts an archive at an
//! operator's request.

use std::sync::Arc;
use std::time::{Duration, Instant};

use backoff::Backoff;
use ledger::Segment;
use ledger::archive::{ArchiveError, BlockRanges, ChannelArchive, NoArchive};
use protos::{BlockNumber, Height};
use rand::seq::SliceRandom as _;

use super::pruning::WAIT_MAX;
use super::{PruneError, Pruning};
use crate::cluster::catchup::Tip;
use crate::cluster::catchup::verifier::Anchor;
use crate::multichannel::LOGGER;
use crate::multichannel::error::RepairError;
use crate::multichannel::repair::GapFetch;

/// The delay after a failed restore, which doubles each time. An attempt delays the other channels by a few seconds.
const RESTORE_DELAY_FIRST: Duration = Duration::from_secs(1);
const RESTORE_DELAY_MAX: Duration = Duration::from_mins(5);
/// How often the archive of an idle channel is listed, to detect deleted objects.
const LISTING_INTERVAL: Duration = Duration::from_hours(6);

/// An archive that an operator has accepted, or may accept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acceptance {
    /// The location of the archive, or `None` if no archive is configured.
    pub location: Option<String>,
    /// The pruned blocks that are missing from the archive.
    pub missing: BlockRanges,
}

/// The last failed attempt to restore lost objects.
#[derive(Debug)]
pub(super) struct RestoreFailure {
    pub(super) error: RestoreError,
    count: u32,
    retry_at: Instant,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum RestoreError {
    #[error("no other node serves this channel")]
    NoOthers,
    #[error("the hash of the block before block {0} is unknown")]
    NoLink(BlockNumber),
    #[error("cannot fetch the blocks from other nodes: {0}")]
    Fetch(#[source] RepairError),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
}

impl Pruning {
    /// Accepts the configured archive in its current state for this channel, or in a dry run reports which blocks would
    /// be lost. Performs blocking I/O.
    pub fn accept_archive(self, is_dry_run: bool) -> Result<Acceptance, PruneError> {
        let (retention, reader) = (self.retention(), self.view.reader());
        let _work = retention
            .node
            .work
            .try_lock_for(WAIT_MAX)
            .ok_or(PruneError::Busy)?;
        let _listing = retention.listing.lock();
        let missing = match (&retention.archive, is_dry_run) {
            (Some(archive), true) => archive.preview_acceptance(reader)?,
            (Some(archive), false) => archive.accept(reader, rand::random())?,
            (None, true) => NoArchive(reader).missing(),
            (None, false) => {
                let missing = NoArchive(reader).missing();
                NoArchive(reader).accept()?;
                retention.state.lock().unset_archive = None;
                missing
            }
        };
        if !is_dry_run {
            let (channel, count) = (reader.channel(), missing.block_count());
            tracing::warn!(target: LOGGER, "channel {channel}: an operator accepted the archive without {count} pruned blocks");
            retention.request_turn();
        }
        let location = retention.node.archive.as_ref().map(|archive| archive.location());
        Ok(Acceptance { location, missing })
    }

    /// Adopts the configured archive, and starts restoring its missing blocks from other orderers. Performs blocking I/O.
    pub fn rebuild_archive(self) -> Result<Acceptance, PruneError> {
        let (retention, reader) = (self.retention(), self.view.reader());
        let archive = retention.archive.as_ref().ok_or(PruneError::NoArchive)?;
        let _work = retention
            .node
            .work
            .try_lock_for(WAIT_MAX)
            .ok_or(PruneError::Busy)?;
        let _listing = retention.listing.lock();
        if self.others.is_none() {
            archive.list(reader)?;
            if !archive.missing(reader.first()).is_empty() {
                return Err(PruneError::NoSource);
            }
        }
        let missing = archive.rebuild(reader, rand::random())?;
        let (channel, count) = (reader.channel(), missing.block_count());
        tracing::info!(target: LOGGER, "channel {channel}: rebuilding the archive, which lacks {count} pruned blocks");
        retention.state.lock().restore_failure = None;
        retention.request_turn();
        let location = retention.node.archive.as_ref().map(|archive| archive.location());
        Ok(Acceptance { location, missing })
    }

    /// Whether the archive was listed recently, has every closed segment, and has shown no fault since.
    pub(super) fn is_archive_current(&self) -> bool {
        let (retention, reader) = (self.retention(), self.view.reader());
        let is_complete = retention.archive.as_ref().is_some_and(|archive| {
            archive.faulty().is_empty()
                && archive.next_to_write(reader).is_none()
                && retention.audit().is_ok()
        });
        // Many channels never fill a segment, and have nothing to lose.
        let is_unused = reader.first() == BlockNumber::GENESIS && reader.segments().len() < 2;
        let state = retention.state.lock();
        let is_recent = state
            .attached_at
            .is_some_and(|at| is_unused || at.elapsed() < LISTING_INTERVAL);
        is_complete && is_recent && state.turn_error.is_none()
    }

    /// Lists the archive, checks that it belongs to the channel, and rereads any objects whose last read failed.
    pub(super) fn attach(&self, is_dry_run: bool) -> Result<(), ArchiveError> {
        let (retention, reader) = (self.retention(), self.view.reader());
        let Some(archive) = &retention.archive else {
            return Ok(());
        };
        let listing = retention.listing.lock();
        if is_dry_run {
            return archive.list(reader);
        }
        let assumed = archive.attach(reader, rand::random());
        retention.state.lock().attached_at = assumed.is_ok().then(Instant::now);
        let assumed = assumed?;
        drop(listing);
        if !assumed.is_empty() {
            let channel = reader.channel();
            tracing::warn!(
                target: LOGGER,
                "channel {channel}: adopted an archive that does not contain {assumed}. This is expected \
                 after joining with --recent or pruning without an archive; otherwise the archived objects \
                 were lost, and the node will not report or restore them"
            );
        }
        let mut faulty = archive.faulty();
        faulty.shuffle(&mut rand::rng());
        for segment in faulty {
            if Instant::now() >= self.end || archive.confirm(segment).is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Returns true if segments are left for another turn.
    pub(super) fn archive_closed(&self) -> Result<bool, ArchiveError> {
        let (Some(archive), reader) = (&self.retention().archive, self.view.reader()) else {
            return Ok(false);
        };
        while let Some(segment) = archive.next_to_write(reader) {
            if Instant::now() >= self.end {
                return Ok(true);
            }
            archive.write(reader, segment)?;
        }
        Ok(false)
    }

    /// Restores lost objects from other orderers until the turn ends. Returns true if one was restored.
    pub(super) fn restore_lost(&self) -> bool {
        let (retention, reader) = (self.retention(), self.view.reader());
        let Some(archive) = &retention.archive else {
            return false;
        };
        let mut lost = archive.lost(reader.first());
        let last_failure = retention
            .state
            .lock()
            .restore_failure
            .as_ref()
            .map(|failure| (failure.count, failure.retry_at));
        if !lost.is_empty() && last_failure.is_some_and(|(_, retry_at)| Instant::now() < retry_at) {
            return false;
        }
        // Blocks that no node has must not use up every turn.
        lost.shuffle(&mut rand::rng());
        let (mut has_restored, mut error) = (false, None);
        for segment in lost.into_iter().take_while(|_| Instant::now() < self.end) {
            match self.restore(archive, segment) {
                Ok(Segment { first, end }) => {
                    let (channel, through) = (reader.channel(), end.0 - 1);
                    tracing::warn!(target: LOGGER, "channel {channel}: restored blocks {first} to {through} in the archive from another node");
                    has_restored = true;
                }
                Err(failed) => error = Some(failed),
            }
        }
        let count = last_failure
            .filter(|_| !has_restored)
            .map_or(1, |(count, _)| count.saturating_add(1));
        let retry_at =
            Instant::now() + Backoff::new(RESTORE_DELAY_FIRST, RESTORE_DELAY_MAX).pause_after(count);
        retention.state.lock().restore_failure = error.map(|error| RestoreFailure {
            error,
            count,
            retry_at,
        });
        has_restored
    }

    fn restore(&self, archive: &ChannelArchive, lost: Segment) -> Result<Segment, RestoreError> {
        let (others, reader) = (
            self.others.as_ref().ok_or(RestoreError::NoOthers)?,
            self.view.reader(),
        );
        let hash = archive
            .pruned_hash_before(reader, lost.first)
            .ok_or(RestoreError::NoLink(lost.first))?;
        let through = BlockNumber(lost.end.0 - 1);
        let fetch = GapFetch {
            view: &self.view,
            others: Arc::clone(others),
            runtime: &self.runtime,
            after: Tip {
                height: Height(lost.first.0),
                hash,
            },
            through,
            anchor: archive.pruned_hash_before(reader, lost.end).map(|hash| Anchor {
                number: through,
                hash,
            }),
        };
        let mut restoration = archive.restore(lost, &hash);
        let fetched = fetch.run(|block| {
            if restoration.is_complete() {
                return Err(RepairError::Ended);
            }
            Ok(restoration.push(block)?)
        });
        if !restoration.is_complete() {
            fetched.map_err(RestoreError::Fetch)?;
        }
        Ok(restoration.finish(reader)?)
    }
}
