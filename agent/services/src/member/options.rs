//! Options that a binary can set in addition to its member's settings.

use payments::UnknownChannels;
use payments::arbitrator::Extensions;
use state::replica::history::Retention;

/// Options for [`Member::start_with`](super::Member::start_with).
#[derive(Clone, Default)]
pub struct MemberOptions {
    pub(super) unknown_channels: UnknownChannels,
    pub(super) arbitrator: Extensions,
    pub(super) retention: Retention,
}

impl MemberOptions {
    /// Sets how to handle payment channels that belong to the account but are missing from the member's records.
    #[must_use]
    pub fn with_unknown_channels(mut self, unknown_channels: UnknownChannels) -> Self {
        self.unknown_channels = unknown_channels;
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
