//! `RaftConsenter`: creates the raft chains of a node.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use protos::ChannelId;
use tokio::sync::watch;

use super::chain::{RaftChain, Timing};
use super::log::{RaftLog, RetiredLogOrigin};
use super::log_writer::{ChannelLog, LogWriter};
use super::opening;
use crate::chain::Chain;
use crate::consenter::{Consenter, ConsenterMetadata, HandleChainError, RemovedChain};
use crate::support::ConsenterSupport;

/// Upper limit for the default of [`RaftNode::leader_wait`].
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
/// Limits what a config may ask for, so that sums of several timeouts do not overflow.
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_hours(24 * 365);

/// Settings of the node, not of a channel.
#[derive(Clone)]
pub struct RaftNode {
    /// The logs of all its channels: [`EngineLog`](super::EngineLog), or [`BrokenLog`](super::BrokenLog) if that
    /// cannot be opened.
    pub log: Arc<dyn RaftLog>,
    /// Overrides the tick interval of all channels; none in production.
    pub tick_override: Option<Duration>,
    /// Time without a leader after which a member checks whether it was removed.
    pub eviction_suspicion: Duration,
    /// How long a submission waits for a leader. Default: one and a half election timeouts, 5 s at most.
    pub leader_wait: Option<Duration>,
}

/// Runs all channels of a node whose consensus type is `etcdraft`.
#[derive(Clone)]
pub struct RaftConsenter {
    node: RaftNode,
    writer: LogWriter,
    /// Chains start when this is true.
    serving: watch::Receiver<bool>,
}

impl RaftConsenter {
    /// Starts the thread that writes the log.
    pub fn new(node: RaftNode) -> Self {
        Self {
            writer: LogWriter::start(Arc::clone(&node.log)),
            node,
            serving: watch::channel(true).1,
        }
    }

    /// Delays the chains until `serving` is true, so that the process log has the end of the startup before the first
    /// leader (`docs/spec/dropin.md` §2).
    #[must_use]
    pub fn starting_with(mut self, serving: watch::Receiver<bool>) -> Self {
        self.serving = serving;
        self
    }
}

/// For other consenters, which keep their logs in the same place.
impl RaftConsenter {
    pub(crate) fn log(&self) -> &dyn RaftLog {
        &*self.node.log
    }

    /// A channel's way to the thread that writes the log, for one run of its chain.
    pub(crate) fn channel_log(&self, channel: ChannelId) -> ChannelLog {
        self.writer.channel(channel)
    }

    /// Chains start when this is true.
    pub(crate) fn serving(&self) -> watch::Receiver<bool> {
        self.serving.clone()
    }
}

impl Consenter for RaftConsenter {
    fn handle_chain(
        &self,
        support: Arc<dyn ConsenterSupport>,
        metadata: ConsenterMetadata,
    ) -> Result<Arc<dyn Chain>, HandleChainError> {
        let start = opening::open(&*support, &metadata, &self.node, [random(), random()])?;
        let tick = start.tick;
        let election_timeout = tick.saturating_mul(start.config.options.election_ticks);
        let election_timeout = election_timeout.min(ELECTION_TIMEOUT_MAX);
        let leader_wait = (election_timeout + election_timeout / 2).min(LEADER_WAIT_MAX);
        let timing = Timing {
            tick,
            is_overridden: self.node.tick_override.is_some(),
            election_timeout,
            leader_wait: self.node.leader_wait.unwrap_or(leader_wait),
        };
        let log = self.channel_log(support.channel_id().clone());
        Ok(Arc::new(RaftChain::new(
            support,
            start,
            log,
            timing,
            self.serving(),
        )?))
    }

    fn before_following(&self, channel: &ChannelId) -> Result<(), String> {
        opening::note_pulls(channel, &*self.node.log)
    }

    fn channels(&self) -> Vec<ChannelId> {
        self.node.log.channels()
    }

    fn retire_channel(&self, channel: &ChannelId, chain: RemovedChain) -> Result<(), String> {
        let RemovedChain {
            genesis,
            first,
            metadata,
        } = chain;
        let retired = RetiredLogOrigin {
            genesis,
            first,
            members: metadata,
        };
        let retired = self.node.log.retire(channel, retired);
        retired.map_err(|error| error.to_string())
    }

    fn remove_channel(&self, channel: &ChannelId) -> Result<(), String> {
        let removed = self.node.log.remove(channel);
        removed.map_err(|error| error.to_string())
    }
}

impl std::fmt::Debug for RaftConsenter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftConsenter").finish_non_exhaustive()
    }
}

/// Seed for election timeouts, and id of a chain's run.
fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}

#[cfg(test)]
mod tests {
    use protos::ConsenterId;

    use super::*;
    use crate::raft::EngineLog;
    use crate::raft::log::{Identity, LogWrite};

    #[tokio::test]
    async fn blocks_pulled_while_it_follows_are_no_lost_log() {
        let folder = tempfile::tempdir().unwrap();
        let log = EngineLog::open(&folder.path().join("wal"), &folder.path().join("snap")).unwrap();
        let log: Arc<dyn RaftLog> = Arc::new(log);
        let raft = RaftConsenter::new(RaftNode {
            log: Arc::clone(&log),
            tick_override: None,
            eviction_suspicion: Duration::from_mins(10),
            leader_wait: None,
        });
        let channel = ChannelId::parse("ch").unwrap();
        raft.before_following(&channel).unwrap();
        assert_eq!(log.load(&channel).unwrap().identity, None);
        let identity = Identity {
            id: ConsenterId(3),
            lost: None,
            votes_from: 7,
            pulled: 2,
        };
        let write = LogWrite {
            identity: Some(identity.clone()),
            ..LogWrite::default()
        };
        log.write(&[(channel.clone(), write)]).unwrap();
        for _ in 0..2 {
            raft.before_following(&channel).unwrap();
            let expected = Identity {
                pulled: u64::MAX,
                ..identity.clone()
            };
            assert_eq!(log.load(&channel).unwrap().identity, Some(expected));
        }
    }
}
