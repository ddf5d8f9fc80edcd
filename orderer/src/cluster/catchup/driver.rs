//! Executes a [`Plan`]: sends requests to sources, verifies blocks on blocking threads and appends them in order.
//!
//! ```text
//! sources ──Read──> plan ──Verify──> blocking thread ──> Appender ──durable──> plan
//!                                                           └ active config ────> watcher ──> verified ──> plan
//! ```
//!
//! Blocks after a config block are not verified until that config is active and the [`Watcher`] has been notified.
//! Dropping the future of [`drive`] stops the fetch between two blocks.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use configtx::Bundle;
use configtx::chain_verify::ChainVerifier;
use consensus::WriteError;
use consensus::block_source::Fork;
use futures::future::{AbortHandle, Abortable, Aborted, BoxFuture};
use futures::stream::{FuturesOrdered, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _};
use logging::limiter::LogLimiter;
use protos::{BlockNumber, ChannelId, Height, SealedBlock};
use sdk::deliver::DeliverStream;
use sdk::history::Ancestry;
use tokio::time::Instant;

use super::endpoints::Endpoint;
use super::link::{self, Link};
use super::permits::{Permit, StreamKind};
use super::plan::{Action, Goal, Limits, Plan, SourceError, SourceId};
use super::puller::Puller;
use super::verifier::requires_quorum;
use super::verifier::{Anchor, Verdict, VerifiedBlock, Verifier};
use super::{Appender, fork, migration, report};

/// Maximum number of log lines per second about fetched blocks.
const BLOCK_LOGS_MAX: u32 = 5;
/// How often a fetch under Raft asks all sources whether the channel has migrated to BFT.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(10);

pub struct Job {
    pub puller: Arc<Puller>,
    /// The channel's ledger, with at least its genesis block.
    pub appender: Arc<dyn Appender>,
    pub goal: Goal,
    /// Fixed sources, or `None` to follow the current config.
    pub endpoints: Option<Vec<Endpoint>>,
    /// A block with a trusted header.
    pub anchor: Option<Anchor>,
    /// Whether the config at the anchor, or a later config, requires a signature quorum.
    pub has_quorum: bool,
}

pub trait Watcher: Send {
    /// Called when config block `number` is durable and `config` is active. Return false to stop the fetch.
    fn config_applied(&mut self, number: BlockNumber, config: &Arc<Bundle>) -> bool;

    /// Reports why no blocks are arriving. Called with `None` once blocks arrive again.
    fn report_error(&mut self, error: Option<String>);

    /// Whether this node only follows the channel. Fabric reserves streams for consenters, but not for followers.
    fn is_follower(&self) -> bool {
        false
    }

    /// Called with the greatest height that any source has reported.
    fn height_known(&mut self, _height: Height) {}

    /// Completes when the fetch should stop before reaching its goal.
    fn should_stop(&mut self) -> BoxFuture<'_, ()> {
        futures::future::pending().boxed()
    }

    /// Returns the time without a new block after which the fetch stops.
    fn stall_timeout(&self) -> Duration {
        Duration::MAX
    }

    /// Returns the number of pull timeouts that a block may initially take.
    fn timeout_factor(&self) -> u32 {
        1
    }

    /// Called when the fetch has reached its goal, with the factor for the next fetch.
    fn set_timeout_factor(&mut self, _factor: u32) {}
}

pub struct NoWatcher;

impl Watcher for NoWatcher {
    fn config_applied(&mut self, _number: BlockNumber, _config: &Arc<Bundle>) -> bool {
        true
    }

    fn report_error(&mut self, _error: Option<String>) {}
}

/// Fetches until the goal is reached and all blocks are durable, or the watcher stops the fetch. Never completes if the
/// ledger has no config to verify blocks against.
///
/// # Errors
/// Returns an error if the ledger cannot be read or written.
pub async fn drive(job: Job, watcher: &mut dyn Watcher) -> Result<(), WriteError> {
    let Some(bundle) = job.appender.bundle() else {
        return futures::future::pending().await;
    };
    let (tip, config) = (job.appender.tip(), job.appender.config_block()?);
    let newest = (tip.height.tip().unwrap_or_default(), tip.hash);
    let chain = ChainVerifier::after(newest, config, Arc::clone(&bundle));
    let mut verifier = Verifier::new(chain, job.anchor);
    let trusted = job.anchor.filter(|_| job.has_quorum);
    verifier.ancestry = trusted.map(|anchor| Ancestry::new((anchor.number, anchor.hash)));
    let driver = Driver::new(job, &bundle, verifier, watcher.timeout_factor());
    driver.run(watcher).await
}

/// The result of one request to a source.
enum Outcome {
    Height(Result<Height, SourceError>),
    Block(Result<(Box<DeliverStream>, SealedBlock), SourceError>),
    Reserved(Option<Permit>),
}

type Step = Pin<Box<dyn Future<Output = Result<(SourceId, Outcome), Aborted>> + Send>>;

/// The driver's state for one source.
struct Slot {
    link: Arc<Link>,
    /// Cancels the running step.
    abort: Option<AbortHandle>,
    /// The open stream, stored here between reads.
    stream: Option<Box<DeliverStream>>,
    /// Held by a follower from before it opens a stream until it closes that stream.
    permit: Option<Permit>,
    first: BlockNumber,
    last: Option<BlockNumber>,
}

/// A verified block that is being written.
struct WrittenBlock {
    number: BlockNumber,
    bytes: usize,
    config: Option<Arc<Bundle>>,
    result: Result<(), WriteError>,
}

struct Driver {
    job: Job,
    channel: ChannelId,
    block_log: LogLimiter<()>,
    started_at: Instant,
    /// When the fetch started, or the last block became durable.
    progress_at: Instant,
    plan: Plan,
    timeout_factor: u32,
    slots: Vec<Slot>,
    steps: FuturesUnordered<Step>,
    /// `None` while a verification is running.
    verifier: Option<Verifier>,
    verifying: Option<BoxFuture<'static, (Verifier, Verdict)>>,
    /// When to ask the sources again whether the channel has migrated to BFT.
    discovery_due: Instant,
    writes: FuturesOrdered<BoxFuture<'static, WrittenBlock>>,
    /// A verdict that ends with a config block. It is reported to the plan once that config is active.
    held: Option<(usize, Option<String>)>,
    /// The running check for a fork between a source and this node.
    comparing: Option<BoxFuture<'static, Option<Fork>>>,
}

impl Driver {
    fn new(job: Job, bundle: &Bundle, verifier: Verifier, timeout_factor: u32) -> Self {
        let channel = job.appender.channel().clone();
        let mut driver = Self {
            plan: Plan::new(job.puller.limits(), job.goal, job.appender.tip().height, 0),
            timeout_factor,
            job,
            channel,
            block_log: LogLimiter::new(BLOCK_LOGS_MAX, Duration::from_secs(1)),
            started_at: Instant::now(),
            progress_at: Instant::now(),
            slots: Vec::new(),
            steps: FuturesUnordered::new(),
            verifier: Some(verifier),
            verifying: None,
            discovery_due: Instant::now(),
            writes: FuturesOrdered::new(),
            held: None,
            comparing: None,
        };
        driver.take_sources(bundle);
        driver
    }

    /// Switches to the sources in `bundle` if they have changed. Must not be called while block writes are pending.
    fn take_sources(&mut self, bundle: &Bundle) {
        let fixed = self.job.endpoints.clone();
        let mut wanted = fixed.unwrap_or_else(|| self.job.puller.sources(bundle));
        // Start at a random source to spread the load.
        let turn = if wanted.is_empty() {
            0
        } else {
            rand::random_range(0..wanted.len())
        };
        let known = self.slots.iter().map(|slot| slot.link.endpoint());
        let limits = self.job.puller.limits_under(bundle);
        if self
            .slots
            .first()
            .is_some_and(|slot| slot.link.block_bytes_max == limits.block_bytes_max)
            && wanted.len() == self.slots.len()
            && known.clone().all(|one| wanted.contains(one))
        {
            return;
        }
        wanted.rotate_left(turn);
        let puller = &self.job.puller;
        let height = self.job.appender.tip().height;
        self.plan =
            Plan::new(limits, self.job.goal, height, wanted.len()).with_timeout_factor(self.timeout_factor);
        self.steps = FuturesUnordered::new();
        let slot = |endpoint| Slot {
            link: Arc::new(Link::new(Arc::clone(puller), endpoint, self.channel.clone()).under(bundle)),
            abort: None,
            stream: None,
            permit: None,
            first: BlockNumber::GENESIS,
            last: None,
        };
        self.slots = wanted.into_iter().map(slot).collect();
    }

    fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    async fn run(mut self, watcher: &mut dyn Watcher) -> Result<(), WriteError> {
        watcher.report_error(self.stall_reason());
        loop {
            let now = self.now();
            let actions = self.plan.poll(now);
            watcher.height_known(self.plan.height_claimed());
            self.execute(actions, watcher);
            if self.plan.is_done() && self.writes.is_empty() {
                watcher.set_timeout_factor(self.plan.next_timeout_factor());
                return Ok(());
            }
            let wake = self.started_at + self.plan.wake(now);
            let stall_timeout = watcher.stall_timeout().saturating_mul(self.plan.timeout_factor());
            let until_stalled = stall_timeout.saturating_sub(self.progress_at.elapsed());
            let is_idle = self.verifying.is_none() && self.comparing.is_none() && self.writes.is_empty();
            tokio::select! {
                Some(step) = self.steps.next() => self.stepped(step),
                verdict = finished(&mut self.verifying) => self.apply_verdict(verdict),
                fork = finished(&mut self.comparing) => {
                    if let Some(fork) = fork {
                        return Err(fork.stops(self.job.appender.tip().next()));
                    }
                }
                Some(written) = self.writes.next() => {
                    if !self.written(written, watcher)? {
                        return Ok(());
                    }
                }
                () = watcher.should_stop() => return self.finish().await,
                () = tokio::time::sleep(until_stalled), if is_idle => return Ok(()),
                () = tokio::time::sleep_until(wake) => {}
            }
        }
    }

    /// Stops fetching and waits until all submitted blocks are durable.
    async fn finish(mut self) -> Result<(), WriteError> {
        while let Some(written) = self.writes.next().await {
            written.result?;
        }
        Ok(())
    }

    fn execute(&mut self, actions: Vec<Action>, watcher: &mut dyn Watcher) {
        for action in actions {
            match action {
                Action::Probe(id) => self.probe(id),
                Action::Open { source, first, last } => {
                    let slot = &mut self.slots[source.0];
                    (slot.first, slot.last, slot.stream) = (first, last, None);
                }
                Action::Read(id) if watcher.is_follower() && self.slots[id.0].permit.is_none() => {
                    self.reserve(id);
                }
                Action::Read(id) => self.read(id),
                Action::Close(id) => self.slots[id.0].close(),
                Action::Redial(id) => self.slots[id.0].link.reset(),
                Action::Verify(run) => self.verify(run),
                Action::FindFork(id) => self.find_fork(id),
                Action::Report(id, error) => {
                    let link = &self.slots[id.0].link;
                    report::log(&self.channel, &link.endpoint().address, error.as_ref());
                    watcher.report_error(self.stall_reason());
                }
            }
        }
    }

    /// Explains to operators why no blocks are arriving. Returns `None` if any source works.
    fn stall_reason(&self) -> Option<String> {
        let mut texts = Vec::new();
        for (error, slot) in self.plan.source_errors().zip(&self.slots) {
            match error {
                None => return None,
                Some(SourceError::IsSelf) => {}
                Some(error) => texts.push(format!("{}: {error}", slot.link.endpoint().address)),
            }
        }
        if texts.is_empty() {
            return Some("the channel's config lists no other orderer".to_owned());
        }
        Some(format!(
            "cannot fetch blocks from any orderer: {}",
            texts.join("; ")
        ))
    }

    fn probe(&mut self, id: SourceId) {
        let link = Arc::clone(&self.slots[id.0].link);
        self.step(id, async move { Outcome::Height(link.height().await) });
    }

    fn reserve(&mut self, id: SourceId) {
        let slot = &self.slots[id.0];
        let link = Arc::clone(&slot.link);
        let kind = slot.last.map_or(StreamKind::Tail, |_| StreamKind::Range);
        self.plan.queued(id);
        self.step(id, async move { Outcome::Reserved(link.reserve(kind).await) });
    }

    fn read(&mut self, id: SourceId) {
        let slot = &mut self.slots[id.0];
        let (link, stream) = (Arc::clone(&slot.link), slot.stream.take());
        let (first, last) = (slot.first, slot.last);
        self.step(id, async move {
            Outcome::Block(read(&link, stream, first, last).await)
        });
    }

    fn links(&self) -> Vec<Arc<Link>> {
        self.slots.iter().map(|slot| Arc::clone(&slot.link)).collect()
    }

    /// Starts a fork search unless one is already running.
    fn find_fork(&mut self, id: SourceId) {
        let (link, ledger) = (Arc::clone(&self.slots[id.0].link), Arc::clone(&self.job.appender));
        let (sources, limits) = (self.links(), self.job.puller.limits());
        let compared = async move { fork::find(&link, &*ledger, &sources, limits).await.ok().flatten() };
        self.comparing.get_or_insert_with(|| compared.boxed());
    }

    fn step(&mut self, id: SourceId, work: impl Future<Output = Outcome> + Send + 'static) {
        let (handle, registration) = AbortHandle::new_pair();
        self.slots[id.0].abort = Some(handle);
        let work = work.map(move |outcome| (id, outcome));
        self.steps.push(Box::pin(Abortable::new(work, registration)));
    }

    fn stepped(&mut self, step: Result<(SourceId, Outcome), Aborted>) {
        let Ok((id, outcome)) = step else {
            return;
        };
        let now = self.now();
        match outcome {
            Outcome::Height(Ok(height)) => self.plan.report_height(id, height, now),
            Outcome::Block(Ok((stream, block))) => {
                self.slots[id.0].stream = Some(stream);
                self.plan.block(id, block, now);
            }
            Outcome::Reserved(Some(permit)) => {
                self.slots[id.0].permit = Some(permit);
                self.plan.admitted(id, now);
            }
            Outcome::Reserved(None) => self.plan.tail_refused(id, now),
            Outcome::Height(Err(error)) | Outcome::Block(Err(error)) => {
                self.plan.failed(id, error, now);
            }
        }
    }

    fn verify(&mut self, run: Vec<SealedBlock>) {
        let Some(verifier) = self.verifier.take() else {
            return;
        };
        let limits = self.job.puller.limits();
        let discovers = Instant::now() >= self.discovery_due;
        if discovers {
            self.discovery_due = Instant::now() + DISCOVERY_INTERVAL;
        }
        self.verifying = Some(verify(verifier, run, self.links(), limits, discovers).boxed());
    }

    /// Submits valid blocks to the ledger and reports to the plan, unless a new config must be activated first.
    fn apply_verdict(&mut self, (verifier, verdict): (Verifier, Verdict)) {
        self.verifier = Some(verifier);
        let good = verdict.good.len();
        let fault = verdict.fault.map(|fault| fault.to_string());
        let has_config = verdict.good.last().is_some_and(|last| last.config.is_some());
        for VerifiedBlock {
            block,
            config,
            received_bytes: bytes,
        } in verdict.good
        {
            report::got(&self.channel, &block, &self.block_log);
            let number = block.number();
            let appended = self.job.appender.append(block, config.clone());
            self.writes.push_back(
                appended
                    .map(move |result| WrittenBlock {
                        number,
                        bytes,
                        config,
                        result,
                    })
                    .boxed(),
            );
        }
        if has_config {
            self.held = Some((good, fault));
        } else {
            let now = self.now();
            self.plan.verified(good, fault, now);
        }
    }

    /// Handles a block that has become durable. Returns false if the watcher stops the fetch.
    fn written(&mut self, written: WrittenBlock, watcher: &mut dyn Watcher) -> Result<bool, WriteError> {
        written.result?;
        self.progress_at = Instant::now();
        self.plan.durable(written.bytes);
        let Some(config) = written.config else {
            return Ok(true);
        };
        let should_continue = watcher.config_applied(written.number, &config);
        if let Some((good, fault)) = self.held.take() {
            let now = self.now();
            self.plan.verified(good, fault, now);
        }
        if should_continue {
            self.take_sources(&config);
            watcher.report_error(self.stall_reason());
        }
        Ok(should_continue)
    }
}

impl Slot {
    fn close(&mut self) {
        if let Some(abort) = self.abort.take() {
            abort.abort();
        }
        (self.stream, self.permit) = (None, None);
    }
}

/// Reads the next block from a source, opening a stream if necessary.
async fn read(
    link: &Link,
    stream: Option<Box<DeliverStream>>,
    first: BlockNumber,
    last: Option<BlockNumber>,
) -> Result<(Box<DeliverStream>, SealedBlock), SourceError> {
    let mut stream = match stream {
        Some(stream) => stream,
        None => Box::new(link.open(first, last).await?),
    };
    match link::next(&mut stream).await? {
        Some(block) => Ok((stream, block)),
        None => Err(SourceError::EndedEarly),
    }
}

/// Waits for `work` to complete and resets it to `None`. Never completes if `work` is `None`.
async fn finished<T>(work: &mut Option<BoxFuture<'static, T>>) -> T {
    let Some(running) = work else {
        return futures::future::pending().await;
    };
    let result = running.await;
    *work = None;
    result
}

/// Verifies `run` on a blocking thread. First fetches the proof required for blocks that precede a migration.
async fn verify(
    mut verifier: Verifier,
    run: Vec<SealedBlock>,
    links: Vec<Arc<Link>>,
    limits: Limits,
    discovers: bool,
) -> (Verifier, Verdict) {
    if !requires_quorum(&verifier.chain) {
        if discovers && verifier.ancestry.is_none() {
            verifier.ancestry = migration::discover(&links, &verifier.chain, limits).await;
        }
        if let Some(ancestry) = &mut verifier.ancestry {
            migration::trace(&links, ancestry, verifier.chain.next(), limits).await;
        }
    }
    let joined = tokio::task::spawn_blocking(move || {
        let verdict = verifier.run(run);
        (verifier, verdict)
    });
    match joined.await {
        Ok(done) => done,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down.
        Err(_) => futures::future::pending().await,
    }
}
