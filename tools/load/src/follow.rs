//! Follows each channel of a run and searches its blocks for the sent envelopes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use protos::{BlockNumber, SealedBlock};
use sdk::blocks::{BlockSource, FailoverStream, ReadError, ReadErrors, Timeouts};
use sdk::deliver::{DeliverError, DeliverService, Position, Seek};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::tally::Tally;
use crate::{LoadError, LoadSpec};
use sdk::verify::{ChainVerifier, VerifyError};

/// Interval between checks for missing envelopes.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long to retry if there is no other orderer to continue with, or if no orderer orders the channel.
const RETRY_TIMEOUT: Duration = Duration::from_mins(2);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long to wait for the heights of the other orderers after the first response.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(1);

/// Statistics for one chain, or for all chains combined.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ChainStats {
    pub(crate) blocks: u64,
    /// Number of block entries submitted by other clients.
    pub(crate) foreign: u64,
    newest: Option<BlockNumber>,
}

pub(crate) struct FollowReport {
    pub(crate) seen: ChainStats,
    /// Whether all blocks were read, up to the newest one at the time of the last response.
    pub(crate) whole: bool,
    pub(crate) failures: Vec<String>,
}

/// The position in a channel at which following starts.
pub(crate) struct Start {
    orderers: BlockSource,
    blocks: FailoverStream,
    verifier: Option<ChainVerifier>,
}

/// Returns the starting position of each channel, which precedes all blocks of the run. If a verifier is provided, the
/// first channel starts at the verifier's position.
pub(crate) async fn starts(
    spec: &LoadSpec,
    mut verifier: Option<ChainVerifier>,
) -> Result<Vec<Start>, LoadError> {
    let (targets, retry) = match spec.targets.split_first() {
        None => return Err(LoadError::Empty),
        Some((_, others)) if spec.fail_over && !others.is_empty() => (&spec.targets[..], spec.patience),
        Some((first, _)) => (std::slice::from_ref(first), RETRY_TIMEOUT),
    };
    let timeouts = Timeouts {
        block: Duration::MAX,
        retry,
    };
    let mut starts = Vec::new();
    for signer in spec.channels() {
        let orderers = BlockSource::new(targets, signer.clone(), DeliverService::Orderer);
        let verifier = verifier.take();
        // Always requested, so that a missing channel or an unreachable node is reported immediately.
        let newest = newest(&orderers).await?;
        let first = verifier.as_ref().map_or(newest.next(), ChainVerifier::next);
        starts.push(Start {
            blocks: orderers.stream(Seek::follow(Position::Number(first)), timeouts),
            orderers,
            verifier,
        });
    }
    Ok(starts)
}

/// Returns the number of the newest block on the orderers that are ordering the channel. Waits if a leader election is
/// in progress.
async fn newest(orderers: &BlockSource) -> Result<BlockNumber, LoadError> {
    let started_at = Instant::now();
    loop {
        let error = match orderers.best_tip(RETRY_TIMEOUT, STRAGGLER_TIMEOUT).await {
            Ok((tip, _)) if tip.is_fresh => return Ok(BlockNumber(tip.height.saturating_sub(1))),
            Ok(_) => Some(DeliverError::Refused { status: 503 }.into()),
            Err(errors) => errors.into_iter().map(|(_, error)| error).max_by_key(is_awaited),
        };
        match error.ok_or(LoadError::Empty)? {
            error if is_awaited(&error) && started_at.elapsed() < RETRY_TIMEOUT => {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            ReadError::Connect(error) => return Err(error.into()),
            ReadError::Deliver(source) => {
                let channel = orderers.channel().to_string();
                return Err(LoadError::Deliver { channel, source });
            }
        }
    }
}

/// Whether to retry after this error. Connection errors are not retried, so that an unreachable orderer is reported
/// immediately.
fn is_awaited(error: &ReadError) -> bool {
    error.is_transient() && !matches!(error, ReadError::Connect(_))
}

/// One follower per channel.
pub(crate) struct Followers(Vec<Follower>);

impl Followers {
    pub(crate) fn start(starts: Vec<Start>, tally: &Arc<Tally>) -> Self {
        let start = |(channel, start_at)| Follower::start(start_at, channel, tally.clone());
        Self(starts.into_iter().enumerate().map(start).collect())
    }

    /// Waits until the first channel has been read up to `tip`. Returns false if no block arrives within `timeout`.
    pub(crate) async fn reach(&mut self, tip: BlockNumber, timeout: Duration) -> bool {
        let Some(first) = self.0.first_mut() else {
            return false;
        };
        matches!(
            first.wait(timeout, move |_, seen| reached(seen, tip)).await,
            WaitOutcome::Done
        )
    }

    /// Follows each channel to its end.
    pub(crate) async fn finish(self, timeout: Duration) -> FollowReport {
        let mut all = FollowReport {
            seen: ChainStats::default(),
            whole: true,
            failures: Vec::new(),
        };
        for one in join_all(self.0.into_iter().map(|follower| follower.finish(timeout))).await {
            all.seen.blocks += one.seen.blocks;
            all.seen.foreign += one.seen.foreign;
            all.whole &= one.whole;
            all.failures.extend(one.failures);
        }
        all
    }
}

struct Follower {
    orderers: BlockSource,
    channel: usize,
    tally: Arc<Tally>,
    latest: watch::Receiver<ChainStats>,
    task: JoinHandle<FollowError>,
}

#[derive(Debug, thiserror::Error)]
enum FollowError {
    #[error("{}", .0.iter().map(|(_, error)| error.to_string()).collect::<Vec<_>>().join("; "))]
    Read(ReadErrors),
    #[error("block {number} failed verification: {source}")]
    Verify {
        number: BlockNumber,
        source: VerifyError,
    },
}

impl Follower {
    fn start(start_at: Start, channel: usize, tally: Arc<Tally>) -> Self {
        let Start {
            orderers,
            blocks,
            verifier,
        } = start_at;
        let (updates, latest) = watch::channel(ChainStats::default());
        let notes = Notes {
            channel,
            tally: tally.clone(),
            updates,
        };
        Self {
            orderers,
            channel,
            tally,
            latest,
            task: tokio::spawn(follow(blocks, verifier, notes)),
        }
    }

    /// Waits for missing envelopes while blocks keep arriving, then reads up to the current newest block, because a
    /// duplicate may follow an envelope's first copy.
    async fn finish(mut self, timeout: Duration) -> FollowReport {
        let failure = self.read_to_end(timeout).await;
        self.task.abort();
        let channel = self.orderers.channel();
        FollowReport {
            seen: *self.latest.borrow(),
            whole: failure.is_none(),
            failures: failure
                .map(|failure| format!("channel {channel}: {failure}"))
                .into_iter()
                .collect(),
        }
    }

    /// Reads to the end of the channel. Returns the error, if any.
    async fn read_to_end(&mut self, timeout: Duration) -> Option<String> {
        let channel = self.channel;
        let complete = move |tally: &Tally, _: &ChainStats| tally.is_complete(channel);
        if let WaitOutcome::Ended(error) = self.wait(timeout, complete).await {
            return Some(error);
        }
        let tip = match tokio::time::timeout(timeout, newest(&self.orderers)).await {
            Ok(Ok(tip)) => tip,
            Ok(Err(error)) => return Some(error.to_string()),
            Err(_) => return Some(format!("timed out after {timeout:?} fetching the newest block")),
        };
        match self.wait(timeout, move |_, seen| reached(seen, tip)).await {
            WaitOutcome::Done => None,
            WaitOutcome::Idle => Some(format!("timed out after {timeout:?} waiting for the next block")),
            WaitOutcome::Ended(error) => Some(error),
        }
    }

    /// Waits until `done`, until no block has arrived for `timeout`, or until the stream ends.
    async fn wait(&mut self, timeout: Duration, done: impl Fn(&Tally, &ChainStats) -> bool) -> WaitOutcome {
        let mut idle = Duration::ZERO;
        loop {
            let seen = *self.latest.borrow_and_update();
            if done(&self.tally, &seen) {
                return WaitOutcome::Done;
            }
            if idle >= timeout {
                return WaitOutcome::Idle;
            }
            tokio::select! {
                ended = &mut self.task => {
                    return WaitOutcome::Ended(ended.map_or_else(|e| e.to_string(), |e| e.to_string()));
                }
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
            let moved = self.latest.has_changed().unwrap_or(false);
            idle = if moved {
                Duration::ZERO
            } else {
                idle + POLL_INTERVAL
            };
        }
    }
}

enum WaitOutcome {
    Done,
    Idle,
    Ended(String),
}

/// Whether the chain has been read up to `tip`. Also true if no block has been read, because following then began after
/// `tip`.
fn reached(seen: &ChainStats, tip: BlockNumber) -> bool {
    seen.newest.is_none_or(|newest| newest >= tip)
}

/// State shared with the follower's task.
struct Notes {
    channel: usize,
    tally: Arc<Tally>,
    updates: watch::Sender<ChainStats>,
}

async fn follow(
    mut blocks: FailoverStream,
    mut verifier: Option<ChainVerifier>,
    notes: Notes,
) -> FollowError {
    loop {
        let block = match blocks.next().await {
            Ok(block) => block,
            Err(errors) => return FollowError::Read(errors),
        };
        if let Err(source) = verifier
            .as_mut()
            .map_or(Ok(()), |verifier| verifier.check(&block))
        {
            let number = block.number();
            return FollowError::Verify { number, source };
        }
        notes.take(&block);
    }
}

impl Notes {
    fn take(&self, block: &SealedBlock) {
        let now = self.tally.now();
        let data = block.decode().ok().and_then(|block| block.data);
        let entries = data.iter().flat_map(|data| &data.data);
        let foreign = entries.filter(|entry| !self.tally.delivered(self.channel, entry, now));
        let foreign = foreign.count() as u64;
        self.updates.send_modify(|seen| {
            seen.blocks += 1;
            seen.foreign += foreign;
            seen.newest = Some(block.number());
        });
    }
}
