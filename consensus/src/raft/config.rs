//! `RaftConsenter`: creates the raft chains of a node.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId};

use super::timing::Timing;
use super::{chain, opening};
use crate::chain::Chain;
use crate::consenter::{Consenter, ConsenterMetadata, HandleChainError, RemovedChain};
use crate::fabric::with_stored_block;
use crate::support::ConsenterSupport;
use crate::wal::{LogError, LogWrite, SharedWal};

/// Node-wide Raft settings.
#[derive(Clone, Debug)]
pub struct RaftNode {
    pub wal: SharedWal,
    /// Overrides the tick interval of all channels. `None` in production.
    pub tick_override: Option<Duration>,
    /// Time without a leader after which a member checks whether it was removed.
    pub eviction_suspicion: Duration,
    /// How long a submission waits for a leader. Default: one and a half election timeouts, 5 s at most.
    pub leader_wait: Option<Duration>,
}

/// Runs all channels of a node whose consensus type is `etcdraft`. It also retires and removes the logs of channels of other types.
#[derive(Clone, Debug)]
pub struct RaftConsenter {
    pub(crate) node: RaftNode,
}

impl RaftConsenter {
    pub fn new(node: RaftNode) -> Self {
        Self { node }
    }

    /// Stores the ledger's copy of the checkpoint's block, which a hand-back needs after the ledger is deleted.
    fn complete_checkpoint(
        &self,
        channel: &ChannelId,
        read_block: &dyn Fn(BlockNumber) -> Option<Block>,
    ) -> Result<(), LogError> {
        let log = &self.node.wal.log;
        let state = log.load(channel)?;
        let (Some(checkpoint), Some(retired)) = (state.checkpoint, state.retired) else {
            return Ok(());
        };
        let stored = read_block(checkpoint.block_number);
        let Some(checkpoint) = stored.and_then(|stored| with_stored_block(checkpoint, &stored)) else {
            return Ok(());
        };
        let write = LogWrite {
            checkpoint: Some(checkpoint),
            // Repeat the retirement, so that no checkpoint file takes space on a disk that may be full.
            retires: Some(Box::new(retired)),
            ..LogWrite::default()
        };
        log.write(&[(channel.clone(), write)])
    }
}

impl Consenter for RaftConsenter {
    fn handle_chain(
        &self,
        support: Arc<dyn ConsenterSupport>,
        metadata: ConsenterMetadata,
    ) -> Result<Arc<dyn Chain>, HandleChainError> {
        let settings = opening::StartSettings {
            tick_override: self.node.tick_override,
            eviction_suspicion: self.node.eviction_suspicion,
            seed: random(),
            incarnation: random(),
        };
        let start = opening::open(&*support, &metadata, &*self.node.wal.log, settings)?;
        let timing = Timing {
            options: start.config.options,
            tick_override: self.node.tick_override,
            leader_wait_override: self.node.leader_wait,
        };
        Ok(Arc::new(chain::open(support, start, &self.node.wal, timing)?))
    }

    fn runs_after_removal(&self, support: &dyn ConsenterSupport) -> bool {
        opening::removed_voter(support, &*self.node.wal.log).is_some()
    }

    fn hand_over_delay(&self, support: &dyn ConsenterSupport) -> Duration {
        let election_timeout = opening::active_config(support).map_or_default(|config| {
            let timing = Timing {
                options: config.options,
                tick_override: self.node.tick_override,
                leader_wait_override: None,
            };
            timing.election_timeout()
        });
        let batch_timeout = support.batch_config().timeout;
        batch_timeout.saturating_add(election_timeout * 2)
    }

    fn before_following(&self, channel: &ChannelId) -> Result<(), String> {
        opening::note_pulls(channel, None, &*self.node.wal.log).map_err(|error| error.to_string())
    }

    fn before_following_from(&self, channel: &ChannelId, newest: &Block) -> Result<(), String> {
        opening::note_pulls(channel, Some(newest), &*self.node.wal.log).map_err(|error| error.to_string())
    }

    fn channels(&self) -> Vec<ChannelId> {
        self.node.wal.log.channels()
    }

    fn retire_channel(&self, channel: &ChannelId, chain: RemovedChain) -> Result<(), String> {
        let retired = self.node.wal.log.retire(channel, chain.into());
        retired.map_err(|error| error.to_string())
    }

    fn retain_blocks(&self, channel: &ChannelId, read_block: &dyn Fn(BlockNumber) -> Option<Block>) {
        if let Err(error) = self.complete_checkpoint(channel, read_block) {
            tracing::warn!(%channel, %error, "cannot add the consenter IDs to the checkpoint of the removed channel");
        }
    }

    fn remove_channel(&self, channel: &ChannelId) -> Result<(), String> {
        let removed = self.node.wal.log.remove(channel);
        removed.map_err(|error| error.to_string())
    }
}

/// Returns a random number, used to seed election timeouts and to identify a run of a chain.
fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message as _;
    use protos::wire::etcdraft::BlockMetadata;
    use protos::{ConsenterId, block};

    use super::*;
    use crate::raft::block_metadata::{first_block_metadata, read_block_metadata, wrap};
    use crate::raft::ledger_only::detect_loss;
    use crate::wal::EngineLog;
    use crate::wal::{EntryKind, Identity, LogEntry, Wal};

    fn consenter(folder: &tempfile::TempDir) -> (RaftConsenter, Arc<dyn Wal>) {
        let log = EngineLog::open(&folder.path().join("wal"), &folder.path().join("snap")).unwrap();
        let log: Arc<dyn Wal> = Arc::new(log);
        let raft = RaftConsenter::new(RaftNode {
            wal: SharedWal::new(Arc::clone(&log)),
            tick_override: None,
            eviction_suspicion: Duration::from_mins(10),
            leader_wait: None,
        });
        (raft, log)
    }

    /// Returns the block that the log entry `index` contains.
    fn block_at(index: u64) -> Block {
        let metadata = BlockMetadata {
            raft_index: index,
            ..first_block_metadata(3)
        };
        let metadata = wrap(ConsenterMetadata(metadata.encode_to_vec().into()));
        let value = block::orderer_metadata_value(BlockNumber::GENESIS, metadata.0);
        let mut block = block::next(BlockNumber(index), &[1; 32], vec![Bytes::from_static(b"x")]);
        block::set_signatures(&mut block, BlockNumber::GENESIS, value, Vec::new());
        block
    }

    fn log_with_one_entry(identity: Identity) -> LogWrite {
        LogWrite {
            identity: Some(identity),
            entries: vec![LogEntry {
                index: 1,
                term: 1,
                kind: EntryKind::Normal,
                data: block_at(1).encode_to_vec().into(),
            }],
            ..LogWrite::default()
        }
    }

    #[tokio::test]
    async fn accepting_a_copy_after_following_keeps_truncation_visible() {
        let folder = tempfile::tempdir().unwrap();
        let (raft, log) = consenter(&folder);
        for (name, newest, is_lost) in [("intact", 1, false), ("truncated", 2, true)] {
            let channel = ChannelId::parse(name).unwrap();
            let write = log_with_one_entry(Identity::new(ConsenterId(2)).copied().unwrap());
            log.write(&[(channel.clone(), write)]).unwrap();
            raft.before_following_from(&channel, &block_at(newest)).unwrap();
            let mut state = log.load(&channel).unwrap();
            state.identity = Some(state.identity.unwrap().accepted().unwrap());
            let metadata = read_block_metadata(&block_at(9)).unwrap().unwrap();
            let loss = detect_loss(&state, block_at(9), metadata);
            assert_eq!(loss.is_some(), is_lost, "{name}: {loss:?}");
        }
    }

    #[tokio::test]
    async fn truncated_copy_stays_lost_after_rejoining() {
        let folder = tempfile::tempdir().unwrap();
        let (raft, log) = consenter(&folder);
        let channel = ChannelId::parse("truncated").unwrap();
        let write = log_with_one_entry(Identity::new(ConsenterId(2)).copied().unwrap());
        log.write(&[(channel.clone(), write)]).unwrap();
        raft.before_following_from(&channel, &block_at(2)).unwrap();
        raft.before_following(&channel).unwrap(); // joined again with an empty ledger
        let mut state = log.load(&channel).unwrap();
        state.identity = Some(state.identity.unwrap().accepted().unwrap());
        let metadata = read_block_metadata(&block_at(9)).unwrap().unwrap();
        assert!(detect_loss(&state, block_at(9), metadata).is_some());
    }

    #[tokio::test]
    async fn log_behind_ledger_is_marked_lost_before_following() {
        let folder = tempfile::tempdir().unwrap();
        let (raft, log) = consenter(&folder);
        for (name, newest, pulled, is_lost) in [
            ("intact", 1, 0, false),
            ("fetched", 2, 2, false),
            ("truncated", 2, 0, true),
        ] {
            let channel = ChannelId::parse(name).unwrap();
            let write = log_with_one_entry(Identity {
                pulled,
                ..Identity::new(ConsenterId(2))
            });
            log.write(&[(channel.clone(), write)]).unwrap();
            // The follower restarts after it has fetched more blocks.
            for newest in [newest, 9] {
                raft.before_following_from(&channel, &block_at(newest)).unwrap();
                let identity = log.load(&channel).unwrap().identity.unwrap();
                assert_eq!(identity.lost.is_some(), is_lost, "{name}: {identity:?}");
            }
        }
    }

    #[tokio::test]
    async fn blocks_pulled_as_follower_are_not_log_loss() {
        let folder = tempfile::tempdir().unwrap();
        let (raft, log) = consenter(&folder);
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
