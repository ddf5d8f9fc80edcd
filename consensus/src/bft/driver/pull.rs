//! Fetches blocks from other orderers, and reads them back from the ledger for the core.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use protos::wire::common::Block;
use protos::{BlockNumber, Height};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::bft::core::Event;
use crate::bft::opening::{OpenError, current_config, tip};
use crate::block_source::{BlockSource, read_pulled};
use crate::meter::BftStep;
use crate::support::{BlockReadError, ConsenterSupport, WriteError};

/// Idle timeout of a fetch that has already received blocks. The core sees the blocks only when the fetch ends, and an
/// unresponsive orderer would otherwise delay that until the pull timeout.
const IDLE_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs at most one fetch at a time.
pub(super) struct Pull {
    support: Arc<dyn ConsenterSupport>,
    source: Arc<dyn BlockSource>,
    /// The next block to report to the core.
    next: BlockNumber,
    running: Option<BoxFuture<'static, Step>>,
    /// Dropping this sender cancels the fetch.
    searching: Option<oneshot::Sender<()>>,
    /// Start time of the last fetch.
    started_at: Instant,
    /// The ledger's height, and the time at which it last changed.
    last_growth: (Height, Instant),
}

enum Step {
    Fetched(Result<(), WriteError>),
    /// A batch of fetched blocks, and the number of the next block.
    Read(Result<(Vec<Block>, BlockNumber), BlockReadError>),
}

impl Pull {
    pub(super) fn new(support: Arc<dyn ConsenterSupport>) -> Self {
        Self {
            source: Arc::clone(&support).block_source(),
            support,
            next: BlockNumber::GENESIS,
            running: None,
            searching: None,
            started_at: Instant::now(),
            last_growth: (Height::EMPTY, Instant::now()),
        }
    }

    pub(super) fn start(&mut self) {
        let height = self.support.height();
        self.next = height.next_number();
        self.started_at = Instant::now();
        self.last_growth = (height, self.started_at);
        let (searching, ended) = oneshot::channel();
        self.searching = Some(searching);
        let fetched = self.source.catch_up_to_newest(ended.map(drop).boxed());
        self.running = Some(fetched.map(Step::Fetched).boxed());
    }

    /// Cancels the fetch. Blocks that have already arrived are still reported.
    pub(super) fn end(&mut self) {
        self.searching = None;
    }

    /// Must be called on every tick.
    pub(super) fn end_if_idle(&mut self) {
        let (height, since) = self.last_growth;
        let current_height = self.support.height();
        if current_height != height {
            self.last_growth = (current_height, Instant::now());
        } else if height.next_number() > self.next && since.elapsed() >= IDLE_TIMEOUT {
            self.end();
        }
    }

    /// Returns the next events. Remains pending while no fetch is running.
    pub(super) async fn next(&mut self) -> Vec<Event> {
        let Some(running) = &mut self.running else {
            return std::future::pending().await;
        };
        let step = running.await;
        self.running = None;
        match step {
            Step::Fetched(Ok(())) => {
                self.support
                    .meter()
                    .bft_step(BftStep::Sync, self.started_at.elapsed());
                self.read_next()
            }
            Step::Fetched(Err(error)) => vec![Event::WriteFailed(error)],
            Step::Read(Ok((blocks, next))) => {
                self.next = next;
                let mut events: Vec<_> = blocks.into_iter().map(|block| Event::Pulled { block }).collect();
                events.extend(self.read_next());
                events
            }
            Step::Read(Err(error)) => vec![self.failed(error.to_string())],
        }
    }

    /// Reads the next blocks, or finishes the fetch.
    fn read_next(&mut self) -> Vec<Event> {
        if self.next >= self.support.height().next_number() {
            return vec![self.caught_up()];
        }
        let read = read_pulled(Arc::clone(&self.support), self.next);
        self.running = Some(read.map(Step::Read).boxed());
        Vec::new()
    }

    fn caught_up(&self) -> Event {
        let caught_up = current_config(&*self.support).and_then(|config| {
            let tip = tip(&*self.support, &config)?;
            Ok(Event::CaughtUp { tip, config })
        });
        match caught_up {
            Ok(event) => event,
            Err(OpenError::OtherType(_)) => Event::CaughtUpToOtherType,
            Err(error) => self.failed(error.to_string()),
        }
    }

    fn failed(&self, reason: String) -> Event {
        let number = self.next;
        Event::WriteFailed(WriteError { number, reason })
    }
}
