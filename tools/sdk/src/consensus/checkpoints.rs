//! Remembers how far a channel's configs are verified, so that no orderer, client or process repeats that work.
//!
//! A checkpoint is used with an orderer only if that orderer has the same block. It therefore saves work, but never
//! selects a chain: after a restore or a forced recovery, the verification starts at the genesis block again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use configtx::chain_verify::ChainVerifier;
use protos::block::Hash;
use protos::{BlockNumber, ChannelId, SealedBlock};
use tokio::time::timeout;

use super::ChannelCache;
use super::config::ChannelConfig;
use crate::ConnectionFile;
use crate::channel::{Channel, NodeError};
use crate::deliver::{BlockReader, DeliverError};
use crate::history::{Checkpoint, Milestones, Progress, header};
use crate::saved_file::SavedFile;

/// The format's name and version.
const FORMAT: &str = "ordain-checkpoint 1";
/// For fewer new blocks, waiting for another orderer's result would take longer than verifying them twice.
const TURN_BLOCKS_MIN: u64 = 16;
/// How long the other orderers wait for one that makes no progress.
const TURN_IDLE_MAX: Duration = Duration::from_secs(2);

/// The genesis file and its hash, the channel, and the listed orderers, whose number decides what is confirmed.
type Key = (PathBuf, Hash, String, BTreeSet<String>);

/// The configs that the clients of one command have verified. Not part of the API.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct SharedHistory {
    progress: Arc<Progress>,
    channels: Mutex<BTreeMap<Key, Arc<Checkpoints>>>,
}

impl SharedHistory {
    /// During a long verification, `observer` regularly receives the numbers of updates that were found and verified.
    pub fn new(observer: fn(&ChannelId, usize, usize)) -> Self {
        Self {
            progress: Arc::new(Progress::observed_by(observer)),
            channels: Mutex::default(),
        }
    }

    /// Awaits `work`. Returns `None` once `limit` has passed in which no client has made progress in a config history.
    pub async fn timeout<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        self.progress.timeout(limit, work).await
    }

    pub(crate) fn cache(&self, file: &ConnectionFile, genesis: Option<&SealedBlock>) -> ChannelCache {
        let checkpoints = file.genesis.as_deref().zip(genesis).map(|(path, block)| {
            let listed = file.orderers.iter().map(|node| node.address.clone()).collect();
            let key = (path.to_owned(), *block.hash(), file.channel.clone(), listed);
            let new = || Checkpoints::in_file(SavedFile::beside((path, block), "verified", FORMAT));
            let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(channels.entry(key).or_insert_with(new))
        });
        ChannelCache {
            checkpoints: checkpoints.unwrap_or_default(),
            progress: Arc::clone(&self.progress),
            ..ChannelCache::default()
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    file: Option<SavedFile>,
    state: Mutex<State>,
    turn: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// The result of the last survey.
    chosen: Option<ChannelConfig>,
    /// The checkpoint of that result, or else of the file.
    saved: Option<Checkpoint>,
    /// The checkpoint that was reached last, with any orderer.
    latest: Option<Checkpoint>,
}

impl Checkpoints {
    fn in_file(file: SavedFile) -> Arc<Self> {
        let state = State {
            saved: file.read().and_then(|body| Checkpoint::from_bytes(&body)),
            ..State::default()
        };
        Arc::new(Self {
            file: Some(file),
            state: Mutex::new(state),
            turn: tokio::sync::Mutex::default(),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn chosen(&self) -> Option<ChannelConfig> {
        self.state().chosen.clone()
    }

    pub(super) fn reached(&self, config: &ChannelConfig) {
        if config.checkpoint.is_some() {
            self.state().latest.clone_from(&config.checkpoint);
        }
    }

    /// Records the result of a survey. If the file cannot be written, only the next process has more work.
    pub(super) fn choose(&self, config: &ChannelConfig) {
        let mut state = self.state();
        state.chosen = Some(config.clone());
        let Some(new) = &config.checkpoint else { return };
        let old = state.saved.replace(new.clone());
        drop(state);
        if old.is_none_or(|old| (old.block(), old.successor) != (new.block(), new.successor))
            && let Some((file, body)) = self.file.as_ref().zip(new.to_bytes())
        {
            let _ = file
                .create()
                .and_then(|output| output.write(&file.content(&body)));
        }
    }

    /// Returns the distinct checkpoints, newest first.
    fn all(&self) -> Vec<Checkpoint> {
        let state = self.state();
        let mut all: Vec<_> = state.latest.iter().chain(&state.saved).cloned().collect();
        all.sort_by_key(|checkpoint| std::cmp::Reverse(checkpoint.block()));
        all.dedup_by_key(|checkpoint| checkpoint.block());
        all
    }

    fn is_far_behind(&self, config: BlockNumber) -> bool {
        let known = self.all().iter().map(|checkpoint| checkpoint.successor.0).max();
        config.0.saturating_sub(known.unwrap_or(0)) >= TURN_BLOCKS_MIN
    }
}

impl Channel {
    /// Lets one orderer at a time deliver a long history up to block `config`, so that the others only confirm it. A
    /// faulty orderer delays them by at most [`Options::silence`](crate::Options::silence).
    pub(super) async fn take_turn(&self, config: BlockNumber) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        let checkpoints = &self.learned.checkpoints;
        if !checkpoints.is_far_behind(config) {
            return None;
        }
        let turn = self.progress().timeout(TURN_IDLE_MAX, checkpoints.turn.lock());
        let turn = timeout(self.options.silence, turn).await.ok()?;
        turn.filter(|_| checkpoints.is_far_behind(config))
    }

    /// Moves `chain` forward to the newest checkpoint up to block `last` that the orderer has, if there is one.
    pub(crate) async fn resume(
        &self,
        chain: &mut ChainVerifier,
        last: BlockNumber,
        reader: &BlockReader,
    ) -> Result<Milestones, NodeError> {
        for checkpoint in self.learned.checkpoints.all() {
            let (number, hash) = checkpoint.block();
            let hides_migration = chain.has_signature_quorum() && !checkpoint.config.has_signature_quorum();
            if hides_migration || !(chain.next()..=last).contains(&number) {
                continue;
            }
            match reader.one(header(number), self.options.silence).await {
                Ok(block) if *block.hash() == hash => return Ok(checkpoint.resume(chain)),
                Ok(_) | Err(DeliverError::Refused { status: 404 }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Milestones::default())
    }

    /// Like [`history::advance`](crate::history::advance), from a checkpoint if possible.
    pub(crate) async fn advance_unconfirmed(
        &self,
        chain: &mut ChainVerifier,
        last: BlockNumber,
        reader: &BlockReader,
    ) -> Result<Milestones, NodeError> {
        let passed = self.resume(chain, last, reader).await?;
        let advanced = passed.advance(chain, last, reader, self.options.silence, Some(self.progress()));
        Ok(advanced.await?)
    }

    pub(crate) fn progress(&self) -> &Progress {
        &self.learned.progress
    }
}
