//! The orderers of a channel, and how requests choose among them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use configtx::chain_verify::ChainError;
use protos::SealedBlock;
use protos::status::Condition;
use protos::wire::common::Status;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::broadcast::{BroadcastGroup, status_name};
use crate::connection::{ConnectError, Connection, Target};
use crate::consensus::{ChannelCache, Trust};
use crate::deliver::{
    BlockReader, DeliverError, DeliverService, DeliverStream, Position, Resume, Seek, explanation,
};
use crate::discovery::Discovery;
use crate::envelope::EnvelopeSigner;
use crate::history::HistoryError;
use crate::{Backoff, Error, Options};

/// Delays after rounds in which all orderers failed.
const ROUND_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// The addresses, identity and options used to access a channel.
#[derive(Debug)]
pub(crate) struct Channel {
    /// The orderers, beginning with those of the connection file. Never empty.
    pub(crate) targets: Vec<Target>,
    /// The same orderers, for broadcast streams to all of them.
    pub(crate) group: BroadcastGroup,
    pub(crate) signer: EnvelopeSigner,
    /// The genesis block specified in the connection file.
    pub(crate) genesis: Option<SealedBlock>,
    pub(crate) options: Options,
    pub(crate) learned: Arc<ChannelCache>,
    /// Changes when a quorum of a BFT channel has acknowledged an envelope.
    pub(crate) acknowledged: watch::Sender<()>,
    /// The orderer that most recently succeeded.
    pub(crate) preferred: AtomicUsize,
    /// The most recent error from any orderer.
    pub(crate) last_error: Mutex<String>,
    pub(crate) discovery: Arc<Discovery>,
    /// The contents of the certificate files when `signer` and `targets` were loaded.
    pub(crate) certificate_files: Vec<Vec<u8>>,
    pub(crate) successor: watch::Sender<Option<Arc<Self>>>,
}

/// An error from a request to one orderer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NodeError {
    /// A later request, or one to another orderer, may succeed.
    #[error("{0}")]
    Temporary(String),
    /// The orderer is not currently ordering the channel, and may lack the newest blocks.
    #[error("{0}")]
    NotOrdering(String),
    /// The orderer rejected the request permanently.
    #[error("{} {reason}", status_name(*status))]
    Refused { status: i32, reason: String },
    /// The orderer delivered blocks from a different chain.
    #[error("{0}")]
    Untrusted(String),
}

impl From<ConnectError> for NodeError {
    fn from(error: ConnectError) -> Self {
        Self::Temporary(error.to_string())
    }
}

impl NodeError {
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status, .. } if *status == Status::NotFound as i32)
    }
}

impl From<DeliverError> for NodeError {
    fn from(error: DeliverError) -> Self {
        match error {
            DeliverError::Refused { status } if status != Status::ServiceUnavailable as i32 => {
                Self::Refused {
                    status,
                    reason: explanation(status).trim_start_matches(": ").to_owned(),
                }
            }
            DeliverError::Refused { .. } => Self::NotOrdering(error.to_string()),
            DeliverError::Broken { .. } => Self::Temporary(error.to_string()),
            DeliverError::Malformed { .. } | DeliverError::OutOfTurn { .. } => {
                Self::Untrusted(error.to_string())
            }
        }
    }
}

impl From<ChainError> for NodeError {
    fn from(error: ChainError) -> Self {
        Self::Untrusted(error.to_string())
    }
}

impl From<HistoryError> for NodeError {
    fn from(error: HistoryError) -> Self {
        match error {
            HistoryError::Deliver(error) => error.into(),
            error => Self::Untrusted(error.to_string()),
        }
    }
}

impl From<NodeError> for Error {
    fn from(error: NodeError) -> Self {
        match error {
            NodeError::Temporary(reason) | NodeError::NotOrdering(reason) => Self::Unavailable { reason },
            NodeError::Refused { status, reason } => Self::Refused {
                status: status_name(status),
                reason,
            },
            NodeError::Untrusted(reason) => Self::Untrusted { reason },
        }
    }
}

impl Channel {
    pub(crate) async fn connect(&self, node: usize) -> Result<Connection, NodeError> {
        let target = &self.targets[node];
        let connected = timeout(self.options.connect, target.connect()).await;
        let error = match connected {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("timed out connecting to {}", target.address),
        };
        Err(NodeError::Temporary(
            error + self.discovery.failover_error().as_str(),
        ))
    }

    /// Returns the index of each orderer, skipping duplicate addresses.
    pub(crate) fn distinct_nodes(&self) -> impl Iterator<Item = usize> {
        (0..self.targets.len()).filter(|&node| {
            let mut earlier = self.targets[..node].iter();
            earlier.all(|target| target.address != self.targets[node].address)
        })
    }

    /// Returns the most recent error from any orderer.
    pub(crate) fn last_error(&self) -> String {
        self.last_error
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub(crate) fn reader(&self, connection: &Connection) -> BlockReader {
        BlockReader::new(connection.clone(), self.signer.clone(), DeliverService::Orderer)
    }

    /// Fetches one block, if it exists.
    pub(crate) async fn block(&self, connection: &Connection, seek: Seek) -> Result<SealedBlock, NodeError> {
        let mut stream = DeliverStream::new(connection, self.signer.clone(), seek, Resume::NEVER);
        let late = || NodeError::Temporary("timed out waiting for a block".to_owned());
        let response = timeout(self.options.silence, stream.next()).await;
        let block = response.map_err(|_| late())??;
        block.ok_or_else(|| NodeError::Untrusted("the orderer sent no block".to_owned()))
    }

    /// Fetches an orderer's newest block without its data. With `best_effort`, succeeds even if the orderer is not
    /// ordering the channel.
    pub(crate) async fn newest(
        &self,
        connection: &Connection,
        best_effort: bool,
    ) -> Result<SealedBlock, NodeError> {
        let seek = Seek {
            headers_only: true,
            best_effort,
            ..Seek::one(Position::Newest)
        };
        self.block(connection, seek).await
    }

    /// Returns an orderer's height. With `trust`, the newest block is verified.
    pub(crate) async fn height(
        &self,
        node: usize,
        best_effort: bool,
        trust: Option<&Trust>,
    ) -> Result<u64, NodeError> {
        let connection = self.connect(node).await?;
        let newest = self.newest(&connection, best_effort).await?.number();
        if let Some(mut chain) = trust.and_then(|trust| trust.before(newest.next())).cloned() {
            let proven = timeout(
                self.options.silence,
                self.advance(&mut chain, newest, &connection),
            )
            .await;
            proven.map_err(|_| NodeError::Temporary("timed out verifying the newest block".to_owned()))??;
        }
        Ok(newest.next().0)
    }
}

/// Whether blocks may be read from orderers that are not currently ordering the channel, when no other orderer delivers
/// any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StaleReads {
    Allowed,
    /// Also gives up a block that an orderer has pruned and no other delivers, without waiting for unavailable ones.
    AllowedUntilPruned,
    Never,
}

/// Selects the orderer for a request that any of them can serve, advancing after each failure.
///
/// If stale reads are allowed and a round finds no orderer that is ordering the channel, the next round is best-effort.
#[derive(Debug)]
pub(crate) struct Rotation {
    stale_reads: StaleReads,
    /// Whether this round is best-effort.
    best_effort: bool,
    /// Whether an orderer in this round responded but is not ordering the channel.
    has_idle: bool,
    /// Whether an orderer lacked the block since the last success.
    has_pruned: bool,
    /// Whether maintenance mode caused the last denial of read access.
    was_in_maintenance: bool,
    node: usize,
    /// The number of failed requests since the last success.
    failures: usize,
    /// The number of permanent failures in this round.
    refusals: usize,
    /// Time of the first failure.
    since: Instant,
}

impl Rotation {
    pub(crate) fn new(channel: &Channel, stale_reads: StaleReads) -> Self {
        Self {
            stale_reads,
            best_effort: false,
            has_idle: false,
            has_pruned: false,
            was_in_maintenance: false,
            node: channel.preferred.load(Ordering::Relaxed),
            failures: 0,
            refusals: 0,
            since: Instant::now(),
        }
    }

    pub(crate) fn node(&self) -> usize {
        self.node
    }

    /// Whether to request blocks even if the orderer is not ordering the channel.
    pub(crate) fn best_effort(&self) -> bool {
        self.best_effort
    }

    /// Records a success, so that other requests start with this orderer.
    pub(crate) fn succeeded(&mut self, channel: &Channel) {
        channel.preferred.store(self.node, Ordering::Relaxed);
        (self.failures, self.refusals, self.has_idle, self.has_pruned) = (0, 0, false, false);
    }

    pub(crate) fn switch_to(&mut self, node: usize, best_effort: bool) {
        (self.node, self.best_effort) = (node, best_effort);
    }

    /// Advances to the next orderer, backing off each time all orderers have been tried.
    ///
    /// # Errors
    /// Returns an error if all orderers reject the request, or requests have failed for too long. The failure count is
    /// then reset.
    pub(crate) async fn failed(&mut self, channel: &Channel, error: NodeError) -> Result<(), Error> {
        let error = self.unless_in_maintenance(channel, error).await;
        if self.failures == 0 {
            (self.since, self.best_effort) = (Instant::now(), false);
        }
        let count = channel.targets.len();
        self.node = (self.node + 1) % count;
        self.failures += 1;
        let is_refusal = matches!(error, NodeError::Refused { .. } | NodeError::Untrusted(_));
        self.refusals += usize::from(is_refusal);
        self.has_idle |= matches!(error, NodeError::NotOrdering(_));
        self.has_pruned |= error.is_not_found();
        *channel.last_error.lock().unwrap_or_else(PoisonError::into_inner) = error.to_string();
        let is_round = self.failures.is_multiple_of(count);
        if is_round && self.may_query_idle() {
            (self.best_effort, self.has_idle, self.refusals) = (true, false, 0);
            return Ok(());
        }
        if is_round && self.has_pruned && self.stale_reads == StaleReads::AllowedUntilPruned {
            return Err(Error::Refused {
                status: Status::NotFound.as_str_name().to_owned(),
                reason: "the block is pruned".to_owned(),
            });
        }
        let is_permanent = is_round && self.refusals == count;
        if is_permanent || self.since.elapsed() >= channel.options.patience {
            (self.failures, self.refusals) = (0, 0);
            return Err(error.into());
        }
        if is_round {
            (self.best_effort, self.has_idle, self.refusals) = (false, false, 0);
            let rounds = u32::try_from(self.failures / count).unwrap_or(u32::MAX);
            sleep(ROUND_BACKOFF.pause_after(rounds)).await;
        }
        Ok(())
    }

    /// Makes a denial of read access temporary if maintenance mode has caused it.
    async fn unless_in_maintenance(&mut self, channel: &Channel, error: NodeError) -> NodeError {
        if !matches!(error, NodeError::Refused { status, .. } if status == Status::Forbidden as i32) {
            return error;
        }
        let condition = Box::pin(channel.probe_broadcast(self.node)).await;
        if condition == Some(Condition::StreamClosed) {
            return NodeError::Temporary(format!("{error}; the orderer is too busy to report its mode"));
        }
        let is_in_maintenance = condition == Some(Condition::Maintenance);
        // The mode may have ended between the denial and the probe.
        if std::mem::replace(&mut self.was_in_maintenance, is_in_maintenance) || is_in_maintenance {
            return NodeError::Temporary("the channel is in maintenance mode".to_owned());
        }
        error
    }

    fn may_query_idle(&self) -> bool {
        self.stale_reads != StaleReads::Never && self.has_idle && !self.best_effort
    }
}
