//! Fetches blocks that this node has lost in the middle of its chain.

use std::sync::Arc;
use std::time::Duration;

use configtx::Bundle;
use consensus::Requirements;
use protos::{BlockNumber, Height};
use tokio::sync::watch;

use super::{FetchError, genesis};
use crate::cluster::catchup::driver::{Job, Watcher, drive};
use crate::cluster::catchup::link::Link;
use crate::cluster::catchup::plan::Goal;
use crate::cluster::catchup::verifier::Anchor;
use crate::cluster::catchup::{Appender, Puller};

/// How long all sources may be failing before the fetch is aborted.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the next block while sources are responsive.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A range of missing blocks to fetch.
pub struct Gap {
    /// Receives the blocks. Its tip is the block before the gap, or it is empty if the gap starts at block 0.
    pub appender: Arc<dyn Appender>,
    /// The last missing block.
    pub through: BlockNumber,
    /// The hash of the last missing block, as recorded in its successor.
    pub anchor: Option<Anchor>,
    /// The current config, which lists the sources.
    pub config: Arc<Bundle>,
}

/// Fetches the blocks and verifies them as during catch-up. Fails if no source has them.
pub async fn fetch(puller: Arc<Puller>, gap: Gap) -> Result<(), FetchError> {
    let appender = Arc::clone(&gap.appender);
    if appender.tip().height == Height::EMPTY {
        fetch_genesis(&puller, &gap).await?;
    }
    if appender.tip().height > Height(gap.through.0) {
        return Ok(());
    }
    let job = Job {
        endpoints: Some(puller.sources(&gap.config)),
        puller,
        appender: gap.appender,
        goal: Goal::Through(gap.through),
        anchor: gap.anchor,
        has_quorum: Requirements::for_config(&gap.config).signature_quorum,
    };
    let (error_sender, seen) = watch::channel(None);
    let mut watcher = ErrorWatcher(error_sender);
    tokio::select! {
        fetched = drive(job, &mut watcher) => Ok(fetched?),
        error = wait_for_stall(&*appender, seen) => Err(error),
    }
}

/// Fetches block 0, which is unsigned and is verified through its successors.
async fn fetch_genesis(puller: &Arc<Puller>, gap: &Gap) -> Result<(), FetchError> {
    let channel = gap.appender.channel();
    let link = |endpoint| Link::new(Arc::clone(puller), endpoint, channel.clone());
    let links: Vec<_> = puller.sources(&gap.config).into_iter().map(link).collect();
    let round = genesis::query_sources(&links, channel, puller.limits().pull_timeout).await;
    let Some(genesis) = round.chosen else {
        let errors = round.errors.iter();
        let texts = errors.map(|(at, error)| format!("{}: {error}", links[*at].endpoint().address));
        let report = texts.collect::<Vec<_>>().join("; ");
        return Err(FetchError::NoGenesis { report });
    };
    let anchor = gap.anchor.filter(|anchor| anchor.number == BlockNumber::GENESIS);
    if anchor.is_some_and(|anchor| anchor.hash != *genesis.block.hash()) {
        return Err(FetchError::OtherGenesis);
    }
    let appended = gap.appender.append(genesis.block, Some(genesis.config));
    Ok(appended.await?)
}

struct ErrorWatcher(watch::Sender<Option<String>>);

impl Watcher for ErrorWatcher {
    fn config_applied(&mut self, _number: BlockNumber, _config: &Arc<Bundle>) -> bool {
        true
    }

    fn report_error(&mut self, error: Option<String>) {
        self.0.send_replace(error);
    }
}

/// Completes with the cause once the fetch has stalled.
async fn wait_for_stall(appender: &dyn Appender, last_error: watch::Receiver<Option<String>>) -> FetchError {
    let (mut idle, mut failing_for) = (Duration::ZERO, Duration::ZERO);
    loop {
        let tip = appender.tip();
        tokio::time::sleep(POLL_INTERVAL).await;
        let reason = last_error.borrow().clone();
        idle = if appender.tip() == tip {
            idle + POLL_INTERVAL
        } else {
            Duration::ZERO
        };
        failing_for = if reason.is_some() {
            failing_for + POLL_INTERVAL
        } else {
            Duration::ZERO
        };
        match reason {
            Some(report) if failing_for >= STALL_TIMEOUT => return FetchError::Stalled { report },
            _ if idle >= IDLE_TIMEOUT => return FetchError::NotSent(tip.next()),
            _ => {}
        }
    }
}
