//! The plan's state of one source: what it reports, what it is doing, and how far it is trusted.

use std::time::Duration;

use protos::{BlockNumber, Height};
use sdk::Backoff;

use crate::cause::{BoxedError, Cause, cause};

/// Pause after the first failure of a source; it doubles with each further one.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// Longest pause of a source that has lied.
const BAD_SOURCE_BACKOFF_MAX: Duration = Duration::from_mins(1);
/// Failures in a row after which a source counts as one without blocks, if the first may be that of an old connection.
const VAIN_TRIES: u32 = 2;
/// First pause before a source without new blocks is asked for its height again.
const PROBE_PAUSE_FIRST: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceId(pub usize);

/// The fault of a source.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SourceError {
    #[error("{0}")]
    Unreachable(#[source] Cause),
    /// It refuses to serve this node.
    #[error("it answers FORBIDDEN: this node may not read the channel")]
    Forbidden,
    /// It does not serve the channel, or lacks the block.
    #[error("it answers NOT_FOUND: it does not serve the channel, or has no such block")]
    NotFound,
    /// It answered with another status.
    #[error("it answers {0}")]
    Status(&'static str),
    #[error("{0}")]
    Broken(#[source] Cause),
    /// It ended a stream before the last requested block.
    #[error("it ended the stream early")]
    EndedEarly,
    /// It sent nothing for this time.
    #[error("it sent nothing for {} ms", .0.as_millis())]
    Stalled(Duration),
    #[error("it has {has} blocks where another has {other}")]
    Behind {
        /// Blocks that it has sent.
        has: Height,
        /// Height that another source reports.
        other: Height,
    },
    /// It reports fewer blocks than before.
    #[error("it says that it has {says} blocks and said {said} before")]
    WentBack {
        /// Now.
        says: Height,
        /// Before.
        said: Height,
    },
    /// It sent another block than the next one.
    #[error("it sent block {got} where block {due} was due")]
    OutOfTurn {
        /// The expected block.
        due: BlockNumber,
        /// The received block.
        got: BlockNumber,
    },
    /// It sent something else than a block, or too large a block.
    #[error("it sent no usable block: {0}")]
    Malformed(#[source] Cause),
    /// It sent an invalid block.
    #[error("{0}")]
    BadBlock(#[source] Cause),
    /// It is this node.
    #[error("it is this node")]
    Itself,
}

impl SourceError {
    pub(crate) fn bad_block(error: impl Into<BoxedError>) -> Self {
        Self::BadBlock(cause(error))
    }

    /// True for faults that no honest orderer has.
    pub fn is_lie(&self) -> bool {
        matches!(
            self,
            Self::WentBack { .. } | Self::OutOfTurn { .. } | Self::Malformed(_) | Self::BadBlock(_)
        )
    }

    /// True if a new connection may help.
    pub(super) fn is_of_connection(&self) -> bool {
        matches!(
            self,
            Self::Unreachable(_)
                | Self::Broken(_)
                | Self::Malformed(_)
                | Self::Stalled(_)
                | Self::Behind { .. }
        )
    }

    /// True if the process at the other end may have ended since the connection was made, so that a new one works.
    fn may_be_of_old_connection(&self) -> bool {
        matches!(self, Self::Broken(_) | Self::EndedEarly)
    }

    /// Whether both are the same fault for a reader of the log.
    fn is_same_kind(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
}

/// A stream of blocks from a source.
#[derive(Clone, Debug)]
pub(super) struct Fetch {
    pub(super) next: BlockNumber,
    /// The last requested block; none for the stream that follows the channel.
    pub(super) last: Option<BlockNumber>,
    /// Since when the next block is awaited; none while nothing is read.
    pub(super) reading: Option<Duration>,
    /// When its last block was received, or when it was requested.
    pub(super) progress: Duration,
}

/// What a source is doing.
#[derive(Clone, Debug)]
pub(super) enum State {
    /// Paused after a failure.
    Resting {
        until: Duration,
    },
    Idle,
    /// Reporting its height.
    Probing {
        until: Duration,
    },
    Fetching(Fetch),
}

#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) state: State,
    /// The height that it reports; 0 before it was asked and after a failure.
    pub(super) height: Height,
    /// When it was reported.
    pub(super) height_at: Duration,
    /// The highest height that it ever reported.
    height_max: Height,
    /// When it is asked again, if it is idle then.
    pub(super) probe_at: Duration,
    /// Failures since its last valid block.
    strikes: u32,
    /// Probes in a row without new blocks.
    vain_probes: u32,
    trouble: Option<SourceError>,
}

impl Source {
    pub(super) fn new() -> Self {
        Self {
            state: State::Idle,
            height: Height::EMPTY,
            height_at: Duration::ZERO,
            height_max: Height::EMPTY,
            probe_at: Duration::ZERO,
            strikes: 0,
            vain_probes: 0,
            trouble: None,
        }
    }

    /// Notes a reported height; false if it was higher before.
    pub(super) fn says(&mut self, height: Height, now: Duration) -> Result<(), SourceError> {
        let said = self.height_max;
        self.vain_probes = if height > said { 0 } else { self.vain_probes + 1 };
        self.state = State::Idle;
        self.height = height;
        self.height_at = now;
        self.height_max = height;
        if height < said {
            return Err(SourceError::WentBack { says: height, said });
        }
        Ok(())
    }

    /// Notes that it has sent block `number`.
    pub(super) fn has_sent(&mut self, number: BlockNumber) {
        self.height = self.height.max(Height::of_tip(number));
        self.height_max = self.height_max.max(self.height);
        self.vain_probes = 0;
    }

    /// Notes a valid block. True if that ends a logged fault.
    pub(super) fn is_good(&mut self) -> bool {
        self.strikes = 0;
        self.trouble.take().is_some()
    }

    /// Notes a failure. True if the fault is a new one.
    pub(super) fn fail(&mut self, trouble: SourceError, retry_pause: Duration, now: Duration) -> bool {
        self.strikes = self.strikes.saturating_add(1);
        self.height = Height::EMPTY;
        self.probe_at = Duration::ZERO;
        let until = now.saturating_add(self.rest(&trouble, retry_pause));
        self.state = State::Resting { until };
        let is_news = self
            .trouble
            .as_ref()
            .is_none_or(|told| !told.is_same_kind(&trouble));
        self.trouble = Some(trouble);
        is_news
    }

    fn rest(&self, trouble: &SourceError, retry_pause: Duration) -> Duration {
        if matches!(trouble, SourceError::Itself) {
            return Duration::MAX;
        }
        let (first, max) = if trouble.is_lie() {
            (retry_pause, BAD_SOURCE_BACKOFF_MAX)
        } else {
            (BACKOFF_MIN, retry_pause)
        };
        Backoff::new(first, max).pause_after(self.strikes)
    }

    /// Plans the next probe after the one that is sent now: the sooner, the more the last ones brought.
    pub(super) fn plan_probe(&mut self, pause_max: Duration, now: Duration) {
        let pause =
            Backoff::new(PROBE_PAUSE_FIRST, pause_max).pause_after(self.vain_probes.saturating_add(1));
        self.probe_at = now.saturating_add(pause);
    }

    /// Whether it has said, or shown by its failures, that it has nothing from block `next` on.
    pub(super) fn has_no_more(&self, next: BlockNumber) -> bool {
        if matches!(self.state, State::Fetching(_)) || self.height.0 > next.0 {
            return false;
        }
        let has_failed = match &self.trouble {
            None => false,
            Some(trouble) => self.strikes >= VAIN_TRIES || !trouble.may_be_of_old_connection(),
        };
        has_failed || self.height > Height::EMPTY
    }

    pub(super) fn trouble(&self) -> Option<&SourceError> {
        self.trouble.as_ref()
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
    /// True while `number` is still to come on this stream, which has an end.
    pub(super) fn covers(&self, number: BlockNumber) -> bool {
        self.last
            .is_some_and(|last| self.next <= number && number <= last)
    }
}
