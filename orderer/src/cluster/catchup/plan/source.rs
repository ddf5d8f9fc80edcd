//! Per-source state of a plan: reported height, current activity and failure history.

use std::time::Duration;

use backoff::Backoff;
use protos::{BlockNumber, Height};

use crate::cause::{BoxedError, Cause, cause};

/// Backoff after a source's first failure; it doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// Maximum backoff for a misbehaving source.
const BAD_SOURCE_BACKOFF_MAX: Duration = Duration::from_mins(1);
/// Consecutive failures after which a source is assumed to have no blocks, if the first failure may be due to a stale
/// connection.
const FAILURES_MAX: u32 = 2;
/// Initial delay before a source without new blocks is probed again.
const INITIAL_PROBE_DELAY: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceId(pub usize);

/// An error attributed to a source.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SourceError {
    #[error("{0}")]
    Unreachable(#[source] Cause),
    /// A node's requests are well-formed, so the source has rejected their timestamp or their TLS binding.
    #[error(
        "the source returned BAD_REQUEST: the clocks of the two nodes differ by more than its \
         General.Authentication.TimeWindow, or a proxy between them terminates TLS; check both clocks"
    )]
    BadRequest,
    /// The source denies this node access.
    #[error("the source returned FORBIDDEN: this node is not authorized to read the channel")]
    Forbidden,
    /// The source does not serve the channel, or lacks the block.
    #[error("the source returned NOT_FOUND: it does not serve the channel, or has no such block")]
    NotFound,
    /// The source returned any other status.
    #[error("the source returned {0}")]
    Status(&'static str),
    #[error("{0}")]
    Broken(#[source] Cause),
    /// The stream ended before the last requested block.
    #[error("the source closed the stream early")]
    EndedEarly,
    /// The source was silent for this duration.
    #[error("no data received from the source for {} ms", .0.as_millis())]
    Stalled(Duration),
    #[error("the source is behind: it has {has} blocks, but another source has {other}")]
    Behind {
        /// Number of blocks that the source has sent.
        has: Height,
        /// Height that another source reports.
        other: Height,
    },
    /// The source's reported height decreased.
    #[error("the source reports height {current} after previously reporting {previous}")]
    HeightDecreased {
        /// The current height.
        current: Height,
        /// The previous height.
        previous: Height,
    },
    /// The source sent a block out of order.
    #[error("the source sent block {got}, expected block {expected}")]
    OutOfOrder {
        /// The expected block.
        expected: BlockNumber,
        /// The received block.
        got: BlockNumber,
    },
    /// The response is not a block, or the block is too large.
    #[error("the source sent an unusable block: {0}")]
    Malformed(#[source] Cause),
    /// The source sent an invalid block.
    #[error("{0}")]
    BadBlock(#[source] Cause),
    /// The source is this node.
    #[error("the source is this node")]
    IsSelf,
}

impl SourceError {
    pub(crate) fn bad_block(error: impl Into<BoxedError>) -> Self {
        Self::BadBlock(cause(error))
    }

    /// Returns true for faults that an honest orderer never causes.
    pub fn is_byzantine(&self) -> bool {
        matches!(
            self,
            Self::HeightDecreased { .. } | Self::OutOfOrder { .. } | Self::Malformed(_) | Self::BadBlock(_)
        )
    }

    /// True if a new connection may help.
    pub(super) fn is_connection_error(&self) -> bool {
        matches!(
            self,
            Self::Unreachable(_)
                | Self::Broken(_)
                | Self::Malformed(_)
                | Self::Stalled(_)
                | Self::Behind { .. }
        )
    }

    /// Returns true if the error may come from a stale connection to a restarted peer.
    fn may_be_stale_connection(&self) -> bool {
        matches!(self, Self::Broken(_) | Self::EndedEarly)
    }

    /// Returns whether both errors count as the same fault for logging.
    fn is_same_kind(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
}

/// A stream of blocks from a source.
#[derive(Clone, Debug)]
pub(super) struct Fetch {
    pub(super) next: BlockNumber,
    /// The last requested block, or `None` for the stream that follows the channel.
    pub(super) last: Option<BlockNumber>,
    /// Start time of the pending read, if any.
    pub(super) reading: Option<Duration>,
    /// Whether the stream waits for a permit. No timeout applies, because the source is not at fault.
    pub(super) is_queued: bool,
    /// The time when the stream's last block was received, or when the stream was requested.
    pub(super) progress: Duration,
    /// The time when the stream was requested.
    pub(super) opened: Duration,
    /// Whether another source was asked for these blocks first.
    pub(super) is_hedge: bool,
}

/// The current activity of a source.
#[derive(Clone, Debug)]
pub(super) enum State {
    /// Paused after a failure.
    BackingOff {
        until: Duration,
    },
    Idle,
    /// A height probe is in flight.
    Probing {
        until: Duration,
    },
    Fetching(Fetch),
}

#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) state: State,
    /// The reported height; 0 before the first probe and after a failure.
    pub(super) height: Height,
    /// The time when the height was reported.
    pub(super) height_at: Duration,
    /// The greatest height that the source has ever reported.
    height_max: Height,
    /// Time of the next probe, if the source is idle.
    pub(super) probe_at: Duration,
    /// The earliest time at which the tail may be opened at this source.
    pub(super) tail_at: Duration,
    /// How long the source took to send its last complete range.
    pub(super) range_time: Option<Duration>,
    /// Limits the ranges of a source that was overtaken. Doubles with each complete range.
    pub(super) range_blocks_max: u64,
    /// Multiplies the pull timeout for the blocks of a range. Only complete blocks are observable, so it doubles with
    /// each timeout, until a block that arrives slowly has enough time.
    pub(super) timeout_factor: u32,
    /// Number of failures since the source's last valid block.
    strikes: u32,
    /// Consecutive probes that found no new blocks.
    empty_probes: u32,
    last_error: Option<SourceError>,
}

impl Source {
    pub(super) fn new() -> Self {
        Self {
            state: State::Idle,
            height: Height::EMPTY,
            height_at: Duration::ZERO,
            height_max: Height::EMPTY,
            probe_at: Duration::ZERO,
            tail_at: Duration::ZERO,
            range_time: None,
            range_blocks_max: u64::MAX,
            timeout_factor: 1,
            strikes: 0,
            empty_probes: 0,
            last_error: None,
        }
    }

    /// Records a reported height. Returns an error if the height decreased.
    pub(super) fn record_height(&mut self, height: Height, now: Duration) -> Result<(), SourceError> {
        let previous = self.height_max;
        self.empty_probes = if height > previous {
            0
        } else {
            self.empty_probes + 1
        };
        self.state = State::Idle;
        self.height = height;
        self.height_at = now;
        self.height_max = height;
        if height < previous {
            return Err(SourceError::HeightDecreased {
                current: height,
                previous,
            });
        }
        Ok(())
    }

    /// Records that the source sent block `number`.
    pub(super) fn has_sent(&mut self, number: BlockNumber) {
        self.height = self.height.max(Height::of_tip(number));
        self.height_max = self.height_max.max(self.height);
        self.empty_probes = 0;
    }

    /// Records a valid block. Returns true if this clears a logged fault.
    pub(super) fn is_good(&mut self) -> bool {
        self.strikes = 0;
        self.last_error.take().is_some()
    }

    /// Records a failure. Returns true if the kind of fault changed.
    pub(super) fn fail(&mut self, error: SourceError, retry_backoff_max: Duration, now: Duration) -> bool {
        self.strikes = self.strikes.saturating_add(1);
        self.height = Height::EMPTY;
        self.probe_at = Duration::ZERO;
        let until = now.saturating_add(self.backoff(&error, retry_backoff_max));
        self.state = State::BackingOff { until };
        let is_new_fault = self
            .last_error
            .as_ref()
            .is_none_or(|logged| !logged.is_same_kind(&error));
        self.last_error = Some(error);
        is_new_fault
    }

    fn backoff(&self, error: &SourceError, retry_backoff_max: Duration) -> Duration {
        if matches!(error, SourceError::IsSelf) {
            return Duration::MAX;
        }
        let (first, max) = if error.is_byzantine() {
            (retry_backoff_max, BAD_SOURCE_BACKOFF_MAX)
        } else {
            (BACKOFF_MIN, retry_backoff_max)
        };
        Backoff::new(first, max).pause_after(self.strikes)
    }

    /// Schedules the next probe, backing off while probes find no new blocks.
    pub(super) fn plan_probe(&mut self, delay_max: Duration, now: Duration) {
        let delay =
            Backoff::new(INITIAL_PROBE_DELAY, delay_max).pause_after(self.empty_probes.saturating_add(1));
        self.probe_at = now.saturating_add(delay);
    }

    /// Returns whether the source's height or failures indicate that it cannot provide block `next` or later.
    pub(super) fn has_no_more(&self, next: BlockNumber) -> bool {
        if matches!(self.state, State::Fetching(_)) || self.height.0 > next.0 {
            return false;
        }
        let has_failed = match &self.last_error {
            None => false,
            Some(error) => self.strikes >= FAILURES_MAX || !error.may_be_stale_connection(),
        };
        has_failed || self.height > Height::EMPTY
    }

    /// Returns how long the source may take for its next block.
    pub(super) fn block_timeout(&self, pull_timeout: Duration) -> Duration {
        pull_timeout.saturating_mul(if self.is_tail() { 1 } else { self.timeout_factor })
    }

    pub(super) fn last_error(&self) -> Option<&SourceError> {
        self.last_error.as_ref()
    }

    pub(super) fn fetch(&self) -> Option<&Fetch> {
        match &self.state {
            State::Fetching(fetch) => Some(fetch),
            _ => None,
        }
    }

    pub(super) fn fetch_mut(&mut self) -> Option<&mut Fetch> {
        match &mut self.state {
            State::Fetching(fetch) => Some(fetch),
            _ => None,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
    }

    /// True for the stream that follows the channel.
    pub(super) fn is_tail(&self) -> bool {
        self.fetch().is_some_and(|fetch| fetch.last.is_none())
    }
}

impl Fetch {
    /// Returns true if this bounded stream has yet to deliver block `number`.
    pub(super) fn covers(&self, number: BlockNumber) -> bool {
        self.last
            .is_some_and(|last| self.next <= number && number <= last)
    }
}
