//! Client timeouts and queue limits.

use std::time::Duration;

/// Timeouts and limits for a [`Client`](crate::Client). The defaults match the default orderer settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Timeout for connecting to an orderer.
    pub connect: Duration,
    /// Maximum time without a response or a new block before another orderer is tried.
    pub silence: Duration,
    /// How long to search the blocks for a submission after its stream broke, before its outcome is reported as unknown.
    /// Applies only to orderers without idempotent submission. The channel's `BatchTimeout` is added to this duration.
    pub settle: Duration,
    /// Overall timeout for a call. Should be longer than [`settle`](Self::settle). Excludes the time in which a submission
    /// reads blocks that the orderers have forgotten, and the first call's search for endpoints, which lasts while it
    /// makes progress in verifying the channel's configs.
    pub patience: Duration,
    /// Maximum number of in-flight submissions, at least 1. Further submissions wait.
    pub in_flight_max: usize,
}

impl Options {
    pub(crate) fn window(&self) -> usize {
        self.in_flight_max.clamp(1, tokio::sync::Semaphore::MAX_PERMITS)
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(5),
            silence: Duration::from_secs(10),
            settle: Duration::from_secs(65),
            patience: Duration::from_mins(3),
            in_flight_max: 10_000,
        }
    }
}
