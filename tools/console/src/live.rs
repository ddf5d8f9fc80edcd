//! Follows the newest block for the page's events, and fills the index concurrently.
//!
//! When a stream fails or is idle for several seconds, both tasks reconnect to the node that has the most blocks.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use protos::{BlockNumber, SealedBlock};
use sdk::blocks::Tip;
use sdk::deliver::{Position, Resume, Seek};
use serde::Serialize;
use tokio::time::{sleep, timeout};
use transaction_index::{BlockSummary, FillError, IndexError, TransactionIndex, fill, open_for};

use crate::app::App;
use crate::credentials;
use crate::quorum::{self, Quorum};
use crate::refusal::Refusal;
use crate::view::block::BlockLine;

/// Time without a block after which the other nodes are asked.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Time after which a node that does not order the channel is replaced by another one.
const STALE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for comparing the newest block with a node's. Trying every silent node would delay the report of an outage.
const HEAD_TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time window over which the envelope rate is measured.
const RATE_TIME: Duration = Duration::from_mins(1);
/// Maximum number of blocks tracked in the time window.
const RATE_BLOCKS_MAX: usize = 10_000;

/// Live state that is streamed to the page.
#[derive(Clone, Debug, Default)]
pub(crate) struct LiveState {
    pub(crate) newest: Option<Arc<BlockLine>>,
    /// The channel height, or 0 until a node has responded.
    pub(crate) height: u64,
    /// Whether no node reports that it is ordering the channel.
    pub(crate) is_stale: bool,
    pub(crate) quorum: Quorum,
    /// The block source's error, while no blocks are available.
    pub(crate) error: Option<Refusal>,
    pub(crate) index: IndexProgress,
    /// Number of times that the chain has been replaced since startup.
    pub(crate) resets: u64,
}

impl LiveState {
    /// Whether the channel does not order, or the console may lack its newest blocks.
    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stale || self.quorum == Quorum::Lost
    }
}

/// The index contains the blocks in the half-open range `from..to`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct IndexProgress {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) height: u64,
    /// The reason why indexing has stalled.
    pub(crate) problem: Option<String>,
}

/// Counts the envelopes in the blocks received during the last minute.
#[derive(Debug)]
pub(crate) struct Rate {
    since: Instant,
    blocks: VecDeque<(Instant, u32)>,
}

impl Default for Rate {
    fn default() -> Self {
        Self {
            since: Instant::now(),
            blocks: VecDeque::new(),
        }
    }
}

impl Rate {
    fn add(&mut self, now: Instant, envelopes: u32) {
        if self.blocks.len() >= RATE_BLOCKS_MAX {
            let oldest = self.blocks.pop_front();
            self.since = oldest.map_or(now, |(at, _)| at);
        }
        self.blocks.push_back((now, envelopes));
    }

    /// Returns the envelopes per second and the number of blocks in the window, or `None` during the first second.
    pub(crate) fn per_second(&mut self, now: Instant) -> Option<(f64, usize)> {
        let is_old = |at: &Instant| now.duration_since(*at) > RATE_TIME;
        while self.blocks.front().is_some_and(|(at, _)| is_old(at)) {
            self.blocks.pop_front();
        }
        let seconds = now.duration_since(self.since).min(RATE_TIME).as_secs_f64();
        // An empty `sum` of floats is -0.0.
        let envelopes = self
            .blocks
            .iter()
            .fold(0.0, |sum, (_, envelopes)| sum + f64::from(*envelopes));
        (seconds >= 1.0).then(|| (envelopes / seconds, self.blocks.len()))
    }
}

/// Follows the channel and fills the index. Never returns.
pub(crate) async fn run(app: Arc<App>, cache: PathBuf) {
    tokio::join!(
        follow(&app),
        index(&app, &cache),
        quorum::watch(&app),
        credentials::watch(&app)
    );
}

async fn follow(app: &App) {
    loop {
        let height = app.live.borrow().height;
        let newest = match app.source.choose(height == 0).await {
            Ok(newest) => newest,
            Err(error) => {
                app.live.send_modify(|live| live.error = Some(error.into()));
                sleep(POLL_INTERVAL).await;
                continue;
            }
        };
        if is_replaced(app, newest).await {
            app.reset();
            continue;
        }
        app.live.send_modify(|live| {
            live.is_stale = !newest.is_fresh;
            live.error = None;
        });
        if !receive(app, height, newest).await {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Whether the best node lacks the newest known block, or has a different one.
async fn is_replaced(app: &App, node: Tip) -> bool {
    let Some(known) = app.live.borrow().newest.clone() else {
        return false;
    };
    if node.height <= known.number {
        // A node that does not order the channel may just be lagging.
        return node.is_fresh;
    }
    let head = timeout(HEAD_TIMEOUT, app.source.fetch_head(known.number)).await;
    matches!(head, Ok(Ok(head)) if hex::encode(head.hash()) != known.hash)
}

/// Receives new blocks until the stream ends. Returns true if it received a block or timed out.
async fn receive(app: &App, height: u64, newest: Tip) -> bool {
    // Skip missed blocks: the page fetches them itself.
    let start = height.max(newest.height.saturating_sub(1));
    let seek = Seek {
        best_effort: !newest.is_fresh,
        ..Seek::follow(Position::Number(BlockNumber(start)))
    };
    let Ok(reader) = app.source.reader().await else {
        return false;
    };
    let mut blocks = reader.stream(seek, Resume::NEVER);
    let (mut has_any, started_at) = (false, Instant::now());
    loop {
        let wait = if newest.is_fresh {
            SILENCE_MAX
        } else {
            STALE_TIMEOUT.saturating_sub(started_at.elapsed())
        };
        if wait.is_zero() {
            return true;
        }
        match timeout(wait, blocks.next()).await {
            Ok(Ok(Some(block))) => enter(app, &block),
            Ok(_) => return has_any,
            Err(_) => return true,
        }
        has_any = true;
    }
}

fn enter(app: &App, block: &SealedBlock) {
    let (summary, _) = BlockSummary::read(block);
    let newest = Arc::new(BlockLine::from(&summary));
    let is_parent = |known: &BlockLine| known.number + 1 == newest.number;
    let known = app.live.borrow().newest.clone();
    if known.is_some_and(|known| is_parent(&known) && known.hash != newest.previous_hash) {
        app.reset();
    }
    app.source.keep(block);
    // The first block received was created earlier, so it does not count towards the rate.
    if app.live.borrow().height > 0 {
        app.rate.lock().add(Instant::now(), summary.envelopes);
    }
    app.live.send_modify(|live| {
        live.height = block.height().0;
        live.index.height = live.height;
        live.newest = Some(newest);
    });
}

async fn index(app: &App, cache: &Path) {
    loop {
        let mut live = app.live.subscribe();
        let resets = live.borrow().resets;
        let outcome = tokio::select! {
            biased;
            _ = live.wait_for(|live| live.resets != resets) => continue,
            outcome = fill_index(app, cache) => outcome,
        };
        match outcome {
            Ok(()) | Err(FillError::Silent) => {}
            Err(FillError::Emptied) => app.live.send_modify(|live| live.index.to = live.index.from),
            Err(error) => {
                // The database rejects all calls after a failed write, until it is opened again.
                if matches!(error, FillError::Index(IndexError::Database(_))) {
                    *app.index.write() = None;
                }
                let problem = Some(error.to_string());
                app.live.send_modify(|live| live.index.problem = problem);
                sleep(POLL_INTERVAL).await;
            }
        }
    }
}

async fn fill_index(app: &App, cache: &Path) -> Result<(), FillError> {
    let has_height = |live: &LiveState| live.height > 0;
    // The sender lives as long as the app.
    drop(app.live.subscribe().wait_for(has_height).await);
    let Ok(reader) = app.source.reader().await else {
        sleep(POLL_INTERVAL).await;
        return Ok(());
    };
    let index = match app.index() {
        Some(index) => index,
        None => Arc::new(open_for(&reader, cache).await?),
    };
    *app.index.write() = Some(Arc::clone(&index));
    fill(&index, &reader, None, |to| drop(report(app, &index, to))).await
}

fn report(app: &App, index: &TransactionIndex, to: u64) -> Result<(), FillError> {
    let from = index.range()?.map_or(to, |(from, _)| from);
    app.live.send_modify(|live| {
        live.index = IndexProgress {
            from,
            to,
            height: live.height,
            problem: None,
        };
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_covers_last_minute() {
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        let mut rate = Rate {
            since: begin,
            blocks: VecDeque::new(),
        };
        assert_eq!(rate.per_second(begin), None);
        rate.add(at(1), 50);
        rate.add(at(2), 50);
        assert_eq!(rate.per_second(at(10)), Some((10.0, 2)));
        assert_eq!(rate.per_second(at(62)), Some((50.0 / 60.0, 1)));
        assert_eq!(rate.per_second(at(200)), Some((0.0, 0)));
        assert!(rate.per_second(at(200)).unwrap().0.is_sign_positive());
    }
}
