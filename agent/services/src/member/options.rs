//! What a program can choose beyond the settings of its member.

use payments::UnknownChannels;
use payments::arbitrator::Extensions;
use state::replica::history::Retention;

/// For [`Member::start_with`](super::Member::start_with).
#[derive(Clone, Default)]
pub struct MemberOptions {
    pub(super) unknown_channels: UnknownChannels,
    pub(super) arbitrator: Extensions,
    pub(super) retention: Retention,
}

impl MemberOptions {
    /// What becomes of payment channels of the member's account that it has no record of.
    #[must_use]
    pub fn with_unknown_channels(mut self, unknown_channels: UnknownChannels) -> Self {
        self.unknown_channels = unknown_channels;
        self
    }

    /// How much history the replica keeps.
    #[must_use]
    pub fn with_retention(mut self, retention: Retention) -> Self {
        self.retention = retention;
        self
    }

    /// Resolvers and logs of the program's own.
    #[must_use]
    pub fn with_arbitrator(mut self, extensions: Extensions) -> Self {
        self.arbitrator = extensions;
        self
    }
}
