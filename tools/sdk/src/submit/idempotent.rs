//! Runs each idempotent submission's [`Attempt`] on shared streams (`docs/spec/idempotent.md`).

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use configtx::bft;
use futures_util::FutureExt as _;
use protos::idempotent::{Disposition, IdempotentRequest, IdempotentResponse, Position, QUERY};
use protos::status::Condition;
use protos::wire::common::HeaderType;
use protos::{Height, TxId};
use tokio::sync::{Mutex as AsyncMutex, MutexGuard, Semaphore, oneshot};
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, sleep, timeout};

use super::Prepared;
use super::attempt::{Attempt, Conclusion, Purpose};
use super::copies::{CopyStream, lost};
use super::link::lock;
use super::search::{self, Searches};
use crate::broadcast::status_name;
use crate::channel::{Channel, NodeError};
use crate::consensus::{CONFIG_TTL, Consensus};
use crate::{Backoff, Error};

/// Intervals between the ticks of an attempt.
const TICKS: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(1));
/// An older height is safe too, but the orderers might forget its blocks before a copy is resent.
const HEIGHT_AGE_MAX: Duration = Duration::from_secs(1);
/// Time before the client checks again whether it may read the config, or whether the orderers were upgraded.
const RECHECK_INTERVAL: Duration = Duration::from_mins(1);
/// The smallest BFT cluster that tolerates a faulty member.
pub const BFT_CONSENTERS_MIN: usize = 4;
/// Delay between a search of the blocks and the next copies.
const SEARCH_DELAY: Duration = Duration::from_millis(100);
const NO_GUARANTEE: &str =
    "the orderers lack idempotent submission, or the connection file lists too few members of a BFT channel";

fn no_guarantee() -> Error {
    Error::Unavailable {
        reason: NO_GUARANTEE.to_owned(),
    }
}

fn refused(response: IdempotentResponse) -> Error {
    Error::Refused {
        status: status_name(response.status),
        reason: response.info,
    }
}

fn header_type(needs_endorser: bool) -> HeaderType {
    if needs_endorser {
        HeaderType::EndorserTransaction
    } else {
        HeaderType::Message
    }
}

#[derive(Debug)]
pub(super) struct IdempotentSubmissions {
    channel: Arc<Channel>,
    orderers: Vec<OrdererStreams>,
    window: Semaphore,
    /// Locked by the submission that requests the config or the height, so that others can use its results.
    query: AsyncMutex<()>,
    /// Lets concurrent `prepare` calls share one query. A separate lock, because its holder may need `query`.
    preparing: AsyncMutex<()>,
    pub(super) searches: Searches,
    recent: Mutex<Recent>,
    /// Continues stalled submissions with the channel's successor.
    next: OnceLock<Box<Self>>,
}

#[derive(Debug)]
struct OrdererStreams {
    node: usize,
    copies: CopyStream,
    /// For a query that would otherwise wait for the blocks of earlier copies.
    queries: CopyStream,
}

#[derive(Clone, Copy, Debug)]
struct Cluster {
    /// See [`Attempt::new`].
    consenters: usize,
    /// Whether envelopes need the header type `ENDORSER_TRANSACTION`.
    needs_endorser: bool,
    expires: Instant,
}

/// The results of recent submissions.
#[derive(Debug, Default)]
struct Recent {
    cluster: Option<Cluster>,
    height: Option<(Height, Instant)>,
    orderer: Option<usize>,
    unsupported_at: Option<Instant>,
    /// Whether the orderers have rejected a header type, as only BFT members do.
    needs_endorser: bool,
    error: Option<String>,
}

impl IdempotentSubmissions {
    pub(super) fn new(channel: Arc<Channel>) -> Self {
        let streams = |node| OrdererStreams {
            node,
            copies: CopyStream::new(Arc::clone(&channel), node),
            queries: CopyStream::new(Arc::clone(&channel), node),
        };
        let orderers = channel.distinct_nodes().map(streams).collect();
        Self {
            orderers,
            window: Semaphore::new(channel.options.window()),
            query: AsyncMutex::default(),
            preparing: AsyncMutex::default(),
            searches: Searches::new(Arc::clone(&channel)),
            recent: Mutex::default(),
            next: OnceLock::new(),
            channel,
        }
    }

    /// Returns the position of the envelope from `sign`. `saved` is the height of an envelope that may have been sent
    /// before. Otherwise, the first call of `sign` gets a height for the nonce. Returns `None` if the guarantee is absent
    /// and no copy will be ordered.
    pub(super) async fn submit(
        &self,
        saved: Option<Height>,
        tx_id: impl FnOnce() -> TxId,
        sign: impl Fn(HeaderType, Option<Height>) -> Result<Bytes, Error>,
    ) -> Result<Option<Position>, Error> {
        let mut attempt = saved.map(|height| self.new_attempt(1, height, Purpose::Saved));
        let mut current = self;
        let mut time_left = self.channel.options.patience;
        let mut search_failure = None;
        let mut reason = loop {
            let started_at = Instant::now();
            // One task may run thousands of submissions, and would poll them all again after each exhausted budget.
            let concluding = unconstrained(Self::conclude_or_move(&mut current, &mut attempt, &sign));
            let Ok(concluded) = timeout(time_left, concluding).await else {
                let ahead = attempt.as_ref().and_then(Attempt::ahead_reason);
                break ahead.unwrap_or_else(|| current.last_error());
            };
            time_left = time_left.saturating_sub(started_at.elapsed());
            let in_doubt = attempt.as_mut().filter(|attempt| attempt.is_in_doubt());
            let (attempt, refusal) = match (concluded, in_doubt) {
                (Ok(Conclusion::Ordered(position)), _) => return Ok(Some(position)),
                (
                    Ok(Conclusion::Rejected {
                        response,
                        may_be_ordered: false,
                    }),
                    _,
                ) => return Err(refused(response)),
                (concluded, None) => return concluded.map(|_| None),
                (Err(error), Some(_)) => break error.to_string(),
                (Ok(Conclusion::Rejected { response, .. }), Some(attempt)) => (attempt, Some(response)),
                (Ok(_), Some(attempt)) => (attempt, None),
            };
            let searched = Box::pin(current.search(attempt, &sign, &mut time_left)).await;
            search_failure = searched.as_ref().err().map(ToString::to_string);
            match (searched, refusal) {
                (Ok(Some(position)), _) => return Ok(Some(position)),
                (Ok(None), Some(response)) if attempt.is_ruled_out() => return Err(refused(response)),
                (Ok(None), _) if attempt.is_forgotten() => {}
                (Err(Error::Unavailable { .. }), _) => {}
                (Err(_), _) if attempt.search_failed() => {}
                (_, Some(response)) => {
                    break format!(
                        "an earlier copy may exist, and this one was {}",
                        refused(response)
                    );
                }
                (_, None) => break NO_GUARANTEE.to_owned(),
            }
            if time_left <= SEARCH_DELAY {
                break "timed out searching the blocks".to_owned();
            }
            time_left -= SEARCH_DELAY;
            sleep(SEARCH_DELAY).await;
        };
        if let Some(failure) = search_failure {
            reason = format!("{reason}; the blocks cannot be searched: {failure}");
        }
        if attempt.is_some_and(|attempt| attempt.may_be_ordered()) {
            return Err(Error::Unknown {
                tx_id: tx_id(),
                reason,
            });
        }
        Err(Error::Unavailable { reason })
    }

    fn last_error(&self) -> String {
        let error = lock(&self.recent).error.clone();
        error.unwrap_or_else(|| "timed out waiting for a response".to_owned())
    }

    /// Searches the blocks from the attempt's height on, and raises that height. Time counts only if no block was read,
    /// because a new call would have to start from the saved height again.
    async fn search(
        &self,
        attempt: &mut Attempt,
        sign: impl Fn(HeaderType, Option<Height>) -> Result<Bytes, Error>,
        time_left: &mut Duration,
    ) -> Result<Option<Position>, Error> {
        let started_at = Instant::now();
        let mut transaction = Prepared::new(sign(HeaderType::Message, None)?, attempt.height())?;
        let end = async {
            if attempt.is_ruled_out() {
                search::covering_height(&self.channel, attempt.faulty()).await
            } else {
                search::reached_height(&self.channel, attempt.faulty()).await
            }
        };
        let found = self.searches.find(&mut transaction, end, *time_left).await;
        if transaction.height == attempt.height() {
            *time_left = time_left.saturating_sub(started_at.elapsed());
        }
        attempt.searched_to(transaction.height);
        found
    }

    /// Returns a height that the channel has reached, and the header type that it needs. `probe` signs an envelope for an
    /// identity that may not read. The real one must not leave the process before the application has saved it.
    pub(super) async fn height_and_type(
        &self,
        probe: impl Fn(HeaderType, Option<Height>) -> Result<Bytes, Error>,
    ) -> Result<(Height, HeaderType), Error> {
        let work = async {
            let _preparing = self.preparing.lock().await;
            let cluster = self.usable_cluster().await.ok_or_else(no_guarantee)?;
            let known = lock(&self.recent).fresh_height();
            let faulty = bft::faulty_max(cluster.consenters);
            let height = match known {
                Some(height) => height,
                None => self.learn_height(faulty, probe).await?,
            };
            let needs_endorser = cluster.needs_endorser || lock(&self.recent).needs_endorser;
            Ok((height, header_type(needs_endorser)))
        };
        let learned = timeout(self.channel.options.patience, work).await;
        learned.unwrap_or_else(|_| {
            Err(Error::Unavailable {
                reason: self.last_error(),
            })
        })
    }

    async fn learn_height(
        &self,
        faulty: usize,
        probe: impl Fn(HeaderType, Option<Height>) -> Result<Bytes, Error>,
    ) -> Result<Height, Error> {
        let mut backoff = TICKS;
        let height = loop {
            let channel = self
                .channel
                .replacement()
                .unwrap_or_else(|| Arc::clone(&self.channel));
            match search::reached_height(&channel, faulty).await {
                Ok(height) => break height,
                Err(Error::Unavailable { reason }) => lock(&self.recent).error = Some(reason),
                Err(_) => break self.query_height(probe).await?,
            }
            backoff.wait().await;
        };
        lock(&self.recent).height = Some((height, Instant::now()));
        Ok(height)
    }

    async fn query_height(
        &self,
        probe: impl Fn(HeaderType, Option<Height>) -> Result<Bytes, Error>,
    ) -> Result<Height, Error> {
        let mut attempt = Some(self.new_attempt(1, QUERY, Purpose::Height));
        match self.conclude(&mut attempt, probe).await? {
            Conclusion::Reached(height) => Ok(height),
            Conclusion::Ordered(position) => Ok(Height(position.block.0)),
            Conclusion::Rejected { response, .. } => Err(refused(response)),
            Conclusion::Unsupported => Err(no_guarantee()),
        }
    }

    /// Runs the attempt, and moves it to the channel's new orderers if it stalls.
    async fn conclude_or_move(
        current: &mut &Self,
        attempt: &mut Option<Attempt>,
        sign: impl Fn(HeaderType, Option<Height>) -> Result<Bytes, Error>,
    ) -> Result<Conclusion, Error> {
        loop {
            let this = *current;
            let stalled = async move {
                sleep(this.channel.options.connect).await;
                this.channel.replaced().await
            };
            let channel = tokio::select! {
                biased;
                concluded = this.conclude(attempt, &sign) => return concluded,
                channel = stalled => channel,
            };
            *current = this.next.get_or_init(|| Box::new(Self::new(channel)));
            if let Some(attempt) = attempt.as_mut() {
                attempt.replace_orderers(current.orderers.len());
            }
        }
    }

    /// Runs the attempt, and once more with another header type if the channel turns out to use BFT.
    async fn conclude(
        &self,
        attempt: &mut Option<Attempt>,
        sign: impl Fn(HeaderType, Option<Height>) -> Result<Bytes, Error>,
    ) -> Result<Conclusion, Error> {
        let _permit = self.window.acquire().await;
        loop {
            // A fair lock releases its waiters one by one, which would prevent batching under load.
            let is_fresh = lock(&self.recent).is_fresh();
            let query = if is_fresh {
                None
            } else {
                Some(self.query.lock().await)
            };
            // A started attempt has no fallback, so it checks for itself whether the orderers were upgraded.
            if attempt.is_none() && lock(&self.recent).is_unsupported() {
                return Ok(Conclusion::Unsupported);
            }
            let Some(cluster) = self.usable_cluster().await else {
                return Ok(Conclusion::Unsupported);
            };
            let mut reached = lock(&self.recent).fresh_height();
            if attempt.is_none() && reached.is_none() {
                reached = Box::pin(self.channel.group.reached_height(cluster.consenters)).await;
            }
            let attempt = attempt.get_or_insert_with(|| {
                let height = lock(&self.recent).fresh_height().unwrap_or(QUERY);
                self.new_attempt(cluster.consenters, height, Purpose::New)
            });
            attempt.restart(cluster.consenters);
            let querying = query.filter(|_| attempt.height() == QUERY);
            let envelope = sign(header_type(cluster.needs_endorser), reached)?;
            match self.run(attempt, &envelope, querying).await {
                Conclusion::Rejected { response, .. }
                    if !cluster.needs_endorser
                        && Condition::from_info(&response.info) == Condition::OnlyTransactions =>
                {
                    lock(&self.recent).needs_endorser = true;
                    self.channel.expire_config();
                }
                conclusion => return Ok(conclusion),
            }
        }
    }

    fn new_attempt(&self, consenters: usize, height: Height, purpose: Purpose) -> Attempt {
        let recent = lock(&self.recent);
        let preferred = self.channel.preferred.load(Ordering::Relaxed);
        let first = recent
            .orderer
            .or_else(|| self.orderers.iter().position(|one| one.node == preferred));
        Attempt::new(self.orderers.len(), consenters, first.unwrap_or(0), height).with_purpose(purpose)
    }

    /// Returns `None` if only the blocks can confirm a submission.
    async fn usable_cluster(&self) -> Option<Cluster> {
        let mut known = lock(&self.recent).fresh_cluster();
        if known.is_none() {
            known = Box::pin(self.find_cluster()).await;
            lock(&self.recent).cluster = known;
        }
        known.filter(|cluster| self.orderers.len() > 2 * bft::faulty_max(cluster.consenters))
    }

    async fn find_cluster(&self) -> Option<Cluster> {
        let needs_endorser = lock(&self.recent).needs_endorser;
        let listed = self.orderers.len();
        let mut backoff = TICKS;
        let (consenters, needs_endorser, lifetime) = loop {
            match self.channel.try_consensus().await {
                Ok(Consensus::Bft { consenters }) => break (consenters, true, CONFIG_TTL),
                Ok(Consensus::CrashTolerant) if !needs_endorser => break (1, false, CONFIG_TTL),
                // Without the current config, the listed orderers may be a BFT cluster.
                Ok(Consensus::CrashTolerant) | Err(NodeError::Refused { .. }) => {
                    let consenters = if needs_endorser {
                        listed.max(BFT_CONSENTERS_MIN)
                    } else {
                        listed
                    };
                    break (consenters, needs_endorser, RECHECK_INTERVAL);
                }
                Err(NodeError::Untrusted(_)) => return None,
                Err(error) => lock(&self.recent).error = Some(error.to_string()),
            }
            backoff.wait().await;
        };
        Some(Cluster {
            consenters,
            needs_endorser,
            expires: Instant::now() + lifetime,
        })
    }

    async fn run(
        &self,
        attempt: &mut Attempt,
        envelope: &Bytes,
        mut querying: Option<MutexGuard<'_, ()>>,
    ) -> Conclusion {
        let mut copies = Vec::new();
        let mut ticks = TICKS;
        let mut responder = None;
        let mut tick = pin!(sleep(ticks.next_pause()));
        loop {
            let height = attempt.height();
            let mut request = None;
            while let Some(to) = attempt.next_recipient() {
                let stated = attempt.height_for(to);
                let wrap = || IdempotentRequest::wrap(envelope.clone(), stated);
                let request = if stated == height {
                    request.get_or_insert_with(wrap).clone()
                } else {
                    wrap()
                };
                copies.push(self.send(to, stated, request));
            }
            if let Some(_unlocked_afterwards) = querying.take_if(|_| height != QUERY) {
                let mut recent = lock(&self.recent);
                (recent.height, recent.orderer) = (Some((height, Instant::now())), responder);
            }
            let conclusion = tokio::select! {
                biased;
                (copy, response) = poll_fn(|context| poll_copies(&mut copies, context)) => {
                    if !matches!(response.disposition(), Disposition::Ordered | Disposition::Stale) {
                        lock(&self.recent).error = Some(response.info.clone());
                    }
                    responder = Some(copy.to);
                    attempt.receive(copy.to, copy.stated, response)
                }
                () = &mut tick => {
                    tick.set(sleep(ticks.next_pause()));
                    attempt.tick()
                }
            };
            if let Some(conclusion) = conclusion {
                lock(&self.recent).record(&conclusion, responder, attempt.purpose());
                return conclusion;
            }
        }
    }

    fn send(&self, to: usize, stated: Height, request: Bytes) -> SentCopy {
        let OrdererStreams { copies, queries, .. } = &self.orderers[to];
        let stream = if stated == QUERY && copies.is_busy() {
            queries
        } else {
            copies
        };
        SentCopy {
            to,
            stated,
            response: stream.send(request),
        }
    }
}

struct SentCopy {
    to: usize,
    stated: Height,
    response: oneshot::Receiver<IdempotentResponse>,
}

/// Removes a copy that has a response. `FuturesUnordered` would yield after each new copy, which prevents batching.
fn poll_copies(
    copies: &mut Vec<SentCopy>,
    context: &mut Context<'_>,
) -> Poll<(SentCopy, IdempotentResponse)> {
    for index in 0..copies.len() {
        if let Poll::Ready(response) = copies[index].response.poll_unpin(context) {
            let response = response.unwrap_or_else(|_| lost("the runtime is shutting down".to_owned()));
            return Poll::Ready((copies.swap_remove(index), response));
        }
    }
    Poll::Pending
}

impl Recent {
    fn fresh_cluster(&self) -> Option<Cluster> {
        self.cluster
            .filter(|known| Instant::now() < known.expires && (known.needs_endorser || !self.needs_endorser))
    }

    fn fresh_height(&self) -> Option<Height> {
        let (height, at) = self.height?;
        (at.elapsed() < HEIGHT_AGE_MAX).then_some(height)
    }

    fn is_unsupported(&self) -> bool {
        self.unsupported_at
            .is_some_and(|at| at.elapsed() < RECHECK_INTERVAL)
    }

    fn is_fresh(&self) -> bool {
        self.is_unsupported() || (self.fresh_cluster().is_some() && self.fresh_height().is_some())
    }

    fn record(&mut self, conclusion: &Conclusion, responder: Option<usize>, purpose: Purpose) {
        match conclusion {
            // The position may be days old.
            Conclusion::Ordered(_) if purpose == Purpose::Saved => {
                (self.orderer, self.error) = (responder, None);
            }
            Conclusion::Ordered(position) => {
                self.height = self
                    .height
                    .max(Some((Height(position.block.0.saturating_add(1)), Instant::now())));
                (self.orderer, self.error) = (responder, None);
            }
            Conclusion::Unsupported => self.unsupported_at = Some(Instant::now()),
            Conclusion::Rejected { .. } | Conclusion::Reached(_) => {}
        }
    }
}
