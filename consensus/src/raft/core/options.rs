//! Applies the Raft options of a new config to the running member.

use std::time::Duration;

use configtx::consensus_metadata::RaftOptions;
use protos::ConsenterId;

use super::{ActiveConfig, RaftCore};
use crate::raft::Limits;
use crate::raft::node::Settings;

/// Upper limit for `MaxInflightBlocks`, because raft-rs allocates that many slots for each follower.
const APPENDS_MAX: usize = 1 << 16;

pub(super) fn settings(id: ConsenterId, seed: u64, limits: Limits, config: &ActiveConfig) -> Settings {
    let options = &config.options;
    Settings {
        id,
        seed,
        limits,
        election_ticks: options.election_ticks as usize,
        heartbeat_ticks: options.heartbeat_ticks as usize,
        append_bytes_max: config.batch.limits.preferred_max_bytes() as u64,
        appends_max: APPENDS_MAX.min(options.inflight_blocks_max as usize),
    }
}

impl RaftCore {
    /// The options of the current config.
    pub(crate) fn options(&self) -> RaftOptions {
        self.config.options
    }

    /// Records the interval at which the driver sends ticks from now on.
    pub(crate) fn set_tick_interval(&mut self, tick: Duration) {
        self.clock.tick = tick;
        self.convert_time_limits();
    }

    /// Applies all options except the tick interval, which the node's settings may override.
    pub(super) fn adopt_options(&mut self, config: &ActiveConfig) {
        self.config.options = config.options;
        self.settings = settings(self.settings.id, self.settings.seed, self.settings.limits, config);
        self.node.reconfigure(&self.settings);
        self.clock.election = config.options.election_ticks.into();
        self.clock.heartbeat = config.options.heartbeat_ticks.into();
        self.convert_time_limits();
    }

    fn convert_time_limits(&mut self) {
        let clock = &self.clock;
        self.halt.set_limit(clock.to_ticks(clock.halt_time));
        self.eviction
            .set_suspicion(clock.to_ticks(clock.eviction_suspicion), clock.election);
    }
}
