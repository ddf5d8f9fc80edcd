//! The follower of one channel.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use backoff::Backoff;
use configtx::Bundle;
use configtx::bundle::BundleError;
use consensus::{Requirements, WriteError};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use protos::block::SealError;
use protos::wire::common::Block;
use protos::{BlockNumber, Height, SealedBlock};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::genesis::{self, Genesis};
use super::{FollowDecision, FollowerEnd, FollowerState, FollowerStatus, Host, LOGGER};
use crate::cluster::catchup::driver::{Job, Watcher, drive};
use crate::cluster::catchup::link::Link;
use crate::cluster::catchup::plan::Goal;
use crate::cluster::catchup::report;
use crate::cluster::catchup::verifier::Anchor;
use crate::cluster::catchup::{Appender, Puller};
use crate::processor::verify_pool::panic_text;

/// Initial delay before block 0 is requested again from all sources; it doubles up to the retry timeout.
const INITIAL_GENESIS_DELAY: Duration = Duration::from_millis(100);

/// The block used to join a channel.
#[derive(Clone, Debug)]
pub struct JoinBlock {
    block: SealedBlock,
    config: Arc<Bundle>,
}

/// Why a block cannot be a [`JoinBlock`].
#[derive(Debug, thiserror::Error)]
pub enum JoinBlockError {
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The block has no valid config.
    #[error(transparent)]
    Bundle(#[from] BundleError),
}

impl JoinBlock {
    /// Parses a join block that was validated when the channel was joined.
    pub fn read(block: &Block) -> Result<Self, JoinBlockError> {
        Ok(Self {
            block: SealedBlock::seal(block)?,
            config: Arc::new(supervisor::block_in_place(|| Bundle::from_block(block))?),
        })
    }

    pub fn number(&self) -> BlockNumber {
        self.block.number()
    }

    pub fn block(&self) -> &SealedBlock {
        &self.block
    }

    pub fn config(&self) -> &Arc<Bundle> {
        &self.config
    }
}

/// The parameters of a follower.
pub struct FollowerSpec {
    pub puller: Arc<Puller>,
    /// The channel's ledger. It may be empty if there is a join block.
    pub appender: Arc<dyn Appender>,
    /// The join block, or `None` once it is in the ledger.
    pub join: Option<JoinBlock>,
    /// Decides after each config block whether to continue.
    pub host: Arc<dyn Host>,
}

/// Replicates a channel's blocks from other orderers until stopped or dropped.
pub struct Follower {
    appender: Arc<dyn Appender>,
    join: Option<BlockNumber>,
    last_error: Arc<Mutex<Option<String>>>,
    /// Highest height that a source has reported.
    known: Arc<AtomicU64>,
    stop: CancellationToken,
    end: watch::Receiver<Option<FollowerEnd>>,
}

impl Follower {
    /// Must be called within a `tokio` runtime.
    pub fn start(following: FollowerSpec) -> Self {
        let last_error = Arc::<Mutex<Option<String>>>::default();
        let stop = CancellationToken::new();
        let known = Arc::<AtomicU64>::default();
        let (ended, end) = watch::channel(None);
        let follower = Self {
            appender: Arc::clone(&following.appender),
            join: following.join.as_ref().map(JoinBlock::number),
            last_error: Arc::clone(&last_error),
            known: Arc::clone(&known),
            stop: stop.clone(),
            end,
        };
        tokio::spawn(async move {
            let work = FollowerTask {
                following,
                last_error,
                known,
                stopped_by_host: false,
            };
            let end = work.run_until(&stop).await;
            ended.send_replace(Some(end));
        });
        follower
    }

    /// Returns the follower's progress and current error.
    pub fn status(&self) -> FollowerStatus {
        let height = self.appender.tip().height;
        let is_onboarding = self.join.is_some_and(|join| height.0 <= join.0);
        FollowerStatus {
            state: if is_onboarding {
                FollowerState::Onboarding
            } else {
                FollowerState::Active
            },
            height,
            known: Height(self.known.load(Ordering::Relaxed)),
            last_error: self.last_error.lock().clone(),
        }
    }

    /// Stops the follower and waits until it appends no more blocks. Idempotent.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.ended().await;
    }

    /// Completes when the follower has exited.
    pub fn ended(&self) -> BoxFuture<'static, FollowerEnd> {
        let mut end = self.end.clone();
        async move {
            match end.wait_for(Option::is_some).await {
                Ok(end) => end.clone().unwrap_or(FollowerEnd::Stopped),
                // The runtime has dropped the task.
                Err(_) => FollowerEnd::Stopped,
            }
        }
        .boxed()
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

struct FollowerTask {
    following: FollowerSpec,
    last_error: Arc<Mutex<Option<String>>>,
    known: Arc<AtomicU64>,
    stopped_by_host: bool,
}

impl FollowerTask {
    async fn run_until(mut self, stop: &CancellationToken) -> FollowerEnd {
        let work = AssertUnwindSafe(self.run()).catch_unwind();
        let ended = tokio::select! {
            biased;
            () = stop.cancelled() => return FollowerEnd::Stopped,
            ended = work => ended,
        };
        match ended {
            Ok(Ok(end)) => end,
            Ok(Err(error)) => FollowerEnd::Failed(error),
            Err(panic) => FollowerEnd::Panicked(panic_text(&*panic)),
        }
    }

    async fn run(&mut self) -> Result<FollowerEnd, WriteError> {
        if let Some(join) = self.following.join.clone()
            && self.following.appender.tip().height.0 <= join.number().0
        {
            self.onboard(&join).await?;
        }
        while !self.stopped_by_host {
            self.fetch(Goal::Follow, None).await?;
        }
        Ok(FollowerEnd::Consenter)
    }

    /// Fetches the blocks up to the join block.
    async fn onboard(&mut self, join: &JoinBlock) -> Result<(), WriteError> {
        let (channel, number) = (self.following.appender.channel().clone(), join.number());
        let height = self.following.appender.tip().height;
        tracing::info!(target: LOGGER, %channel, "Onboarding from block [{height}] to the join block [{number}]");
        if height.tip().is_none() {
            let genesis = self.genesis(join).await;
            let config = Arc::clone(&genesis.config);
            let appended = self
                .following
                .appender
                .append(genesis.block, Some(genesis.config));
            appended.await?;
            if number == BlockNumber::GENESIS {
                self.config_applied(number, &config);
            }
        }
        if self.following.appender.tip().height.0 <= number.0 {
            self.fetch(Goal::Through(number), Some(join)).await?;
        }
        tracing::info!(target: LOGGER, %channel, "Onboarding has reached the join block [{number}]");
        Ok(())
    }

    /// Returns block 0, either the join block itself or fetched from the other orderers.
    async fn genesis(&mut self, join: &JoinBlock) -> Genesis {
        if join.number() == BlockNumber::GENESIS {
            return Genesis {
                block: join.block.clone(),
                config: Arc::clone(&join.config),
            };
        }
        let puller = &self.following.puller;
        let channel = self.following.appender.channel();
        let links: Vec<_> = puller
            .sources(&join.config)
            .into_iter()
            .map(|endpoint| Link::new(Arc::clone(puller), endpoint, channel.clone()))
            .collect();
        let mut backoff = Backoff::new(INITIAL_GENESIS_DELAY, puller.limits().retry_backoff_max);
        let mut known = vec![None; links.len()];
        loop {
            let round = genesis::query_sources(&links, channel, puller.limits().pull_timeout).await;
            let mut texts = Vec::new();
            for (at, error) in round.errors {
                let address = &links[at].endpoint().address;
                links[at].reset();
                let text = error.to_string();
                texts.push(format!("{address}: {text}"));
                if known[at].as_ref() != Some(&text) {
                    report::log(channel, address, Some(&error));
                    known[at] = Some(text);
                }
            }
            if let Some(genesis) = round.chosen {
                *self.last_error.lock() = None;
                return genesis;
            }
            *self.last_error.lock() = Some(format!(
                "cannot fetch block 0 from any orderer: {}",
                texts.join("; ")
            ));
            backoff.wait().await;
        }
    }

    /// Fetches up to `goal`. If `join` is given, fetches up to the join block from the orderers that it lists.
    async fn fetch(&mut self, goal: Goal, join: Option<&JoinBlock>) -> Result<(), WriteError> {
        let job = Job {
            puller: Arc::clone(&self.following.puller),
            appender: Arc::clone(&self.following.appender),
            goal,
            endpoints: join.map(|join| self.following.puller.sources(&join.config)),
            anchor: join.map(|join| Anchor {
                number: join.number(),
                hash: *join.block.hash(),
            }),
            has_quorum: join.is_some_and(|join| Requirements::for_config(&join.config).signature_quorum),
        };
        drive(job, self).await
    }
}

impl Watcher for FollowerTask {
    fn config_applied(&mut self, number: BlockNumber, config: &Arc<Bundle>) -> bool {
        let is_old = self
            .following
            .join
            .as_ref()
            .is_some_and(|join| number < join.number());
        if !is_old && self.following.host.config_applied(number, config) == FollowDecision::Stop {
            self.stopped_by_host = true;
        }
        !self.stopped_by_host
    }

    fn report_error(&mut self, error: Option<String>) {
        *self.last_error.lock() = error;
    }

    fn is_follower(&self) -> bool {
        true
    }

    fn height_known(&mut self, height: Height) {
        self.known.store(height.0, Ordering::Relaxed);
    }
}
