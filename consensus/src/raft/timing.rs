//! The timing of a chain, which follows from the channel's options and the node's settings.

use std::time::Duration;

use configtx::consensus_metadata::RaftOptions;

/// Upper limit for the default of [`Timing::leader_wait`].
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
/// Upper limit for the configured election timeout, so that sums of timeouts do not overflow.
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_hours(24 * 365);

#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    pub(super) options: RaftOptions,
    pub(super) tick_override: Option<Duration>,
    pub(super) leader_wait_override: Option<Duration>,
}

impl Timing {
    pub(super) fn tick(&self) -> Duration {
        self.tick_override.unwrap_or(self.options.tick_interval)
    }

    pub(super) fn election_timeout(&self) -> Duration {
        ELECTION_TIMEOUT_MAX.min(self.tick().saturating_mul(self.options.election_ticks))
    }

    /// How long a submission waits for a leader.
    pub(super) fn leader_wait(&self) -> Duration {
        let default = LEADER_WAIT_MAX.min(self.election_timeout() * 3 / 2);
        self.leader_wait_override.unwrap_or(default)
    }
}
