//! Options that a binary can set in addition to its member's settings.

use std::num::NonZeroUsize;
use std::time::Duration;

use payments::UnknownChannels;
use payments::arbitrator::Extensions;
use state::replica::history::Retention;

/// Options for [`Member::start_with`](super::Member::start_with).
#[derive(Clone, Default)]
pub struct MemberOptions {
    pub(super) unknown_channels: UnknownChannels,
    pub(super) arbitrator: Extensions,
    pub(super) retention: Retention,
    pub(super) guard_confirmations: Option<NonZeroUsize>,
    pub(super) silence_max: Option<Duration>,
}

impl MemberOptions {
    /// Sets how to handle payment channels that belong to the account but are missing from the member's records.
    #[must_use]
    pub fn with_unknown_channels(mut self, unknown_channels: UnknownChannels) -> Self {
        self.unknown_channels = unknown_channels;
        self
    }

    /// Sets how many of the member's remote guards must confirm each state. The default is one.
    #[must_use]
    pub fn with_guard_confirmations(mut self, confirmations: NonZeroUsize) -> Self {
        self.guard_confirmations = Some(confirmations);
        self
    }

    /// Sets how long payments continue while the orderers are silent. The default is two minutes.
    #[must_use]
    pub fn with_silence_max(mut self, silence_max: Duration) -> Self {
        self.silence_max = Some(silence_max);
        self
    }

    /// Sets how much history the replica keeps.
    #[must_use]
    pub fn with_retention(mut self, retention: Retention) -> Self {
        self.retention = retention;
        self
    }

    /// Sets custom resolvers and logs.
    #[must_use]
    pub fn with_arbitrator(mut self, extensions: Extensions) -> Self {
        self.arbitrator = extensions;
        self
    }
}
