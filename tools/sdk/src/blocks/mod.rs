//! Reads a channel's blocks from any of its nodes, delivering each block exactly once and in order.
//!
//! [`Blocks`] verifies the blocks, and is intended for applications. A background task reads ahead, so calls are cancel
//! safe. [`BlockSource`] is intended for tools that verify blocks themselves or read from peers.

mod check;
mod signers;
mod source;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use configtx::Bundle;
use configtx::block_verify::BlockVerifyError;
use configtx::chain_verify::ChainError;
use protos::block::{Hash, is_config_block};
use protos::{BlockNumber, SealedBlock};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::channel::{Channel, NodeError, Rotation, StaleReads};
use crate::connection::{Address, Connection};
use crate::consensus::{CONFIG_TTL, Trust, first_agreed};
use crate::cursor::CursorPosition;
use crate::deliver::{DeliverStream, Position, Resume, Seek};
use crate::{Backoff, Error};
use check::BlockVerifier;
#[doc(hidden)]
pub use signers::Signers;
pub use source::{BlockSource, FailoverStream, ReadError, ReadErrors, Timeouts, Tip};

/// Maximum number of blocks to read ahead. With typical settings, a block is at most 10 MB and usually far smaller.
const AHEAD_MAX: usize = 4;
/// Maximum wait for a block after a quorum has acknowledged one of its envelopes.
const BLOCK_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The first block to deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FirstBlock {
    /// The given block. The preceding block must exist.
    Number(BlockNumber),
    /// The same, but the caller verifies the blocks unless the channel uses BFT.
    Unverified(BlockNumber),
    /// The block that contains this cursor position.
    Cursor(CursorPosition),
    /// Like `Cursor`, but an orderer that lacks the block counts as unavailable.
    Existing(CursorPosition),
    /// The next new block.
    Next,
}

/// A stream that yields each of a channel's blocks exactly once, in order.
#[derive(Debug)]
pub struct Blocks {
    ahead: mpsc::Receiver<Result<SealedBlock, Error>>,
    channel: Arc<Channel>,
    is_stale: Arc<AtomicBool>,
    /// The config before the first block, if the verification has established it.
    first_config: Option<Arc<Bundle>>,
    _reader: JoinSet<()>,
}

impl Blocks {
    /// Finds an orderer that has the first block, and prepares the verification.
    pub(crate) async fn open(
        mut channel: Arc<Channel>,
        first: FirstBlock,
        stale_reads: StaleReads,
    ) -> Result<Self, Error> {
        let mut rotation = Rotation::new(&channel, stale_reads);
        let (connection, next, trust, check) = loop {
            if let Some(next) = channel.replacement() {
                (rotation, channel) = (Rotation::new(&next, stale_reads), next);
            }
            match begin(&channel, &rotation, &first).await {
                Ok(started) => break started,
                Err(error) => rotation.failed(&channel, error).await?,
            }
        };
        rotation.succeeded(&channel);
        let is_stale = Arc::new(AtomicBool::new(rotation.best_effort()));
        let mut connections = vec![None; channel.targets.len()];
        connections[rotation.node()] = Some(connection);
        let first_config = check.as_ref().and_then(|check| check.config_before(next));
        let reader = Reader {
            caller_verifies: matches!(first, FirstBlock::Unverified(_)),
            position: match first {
                FirstBlock::Cursor(position) | FirstBlock::Existing(position) => Some(position),
                FirstBlock::Number(_) | FirstBlock::Unverified(_) | FirstBlock::Next => None,
            },
            channel: channel.clone(),
            rotation,
            connections,
            next,
            check,
            previous: None,
            trust_expires: trust_expiry(&trust),
            stream: None,
            is_stale: is_stale.clone(),
            checked_at: Instant::now(),
            stale_reported_at: Instant::now(),
        };
        let (sender, ahead) = mpsc::channel(AHEAD_MAX);
        let mut task = JoinSet::new();
        task.spawn(reader.run(sender, stale_reads));
        Ok(Self {
            ahead,
            channel,
            is_stale,
            first_config,
            _reader: task,
        })
    }

    /// Waits for the next block. Cancel safe, and can be called again after an error. Returns `None` only when the
    /// runtime is shutting down.
    ///
    /// While no orderer is ordering the channel, returns the existing blocks first, and then [`Error::Unavailable`]
    /// each time [`Options::patience`](crate::Options::patience) elapses.
    pub async fn next(&mut self) -> Result<Option<SealedBlock>, Error> {
        let next = self.ahead.recv().await;
        if let Some(channel) = self.channel.replacement() {
            self.channel = channel;
        }
        next.transpose()
    }

    /// Returns a tracker that must enter every block of this stream. Not part of the API.
    #[doc(hidden)]
    pub fn signers(&self) -> Signers {
        Signers::new(Arc::clone(&self.channel), self.first_config.clone())
    }

    pub(crate) fn channel(&self) -> &Arc<Channel> {
        &self.channel
    }

    /// The orderer that the client used last.
    pub fn orderer(&self) -> &Address {
        &self.channel.targets[self.channel.preferred.load(Ordering::Relaxed)].address
    }

    /// Whether newer blocks may exist, because neither the source orderer nor any other is currently ordering the
    /// channel.
    pub fn may_be_stale(&self) -> bool {
        self.is_stale.load(Ordering::Relaxed)
    }
}

async fn begin(
    channel: &Arc<Channel>,
    rotation: &Rotation,
    first: &FirstBlock,
) -> Result<(Connection, BlockNumber, Trust, Option<BlockVerifier>), NodeError> {
    let connection = channel.connect(rotation.node()).await?;
    let number = match first {
        FirstBlock::Number(number) | FirstBlock::Unverified(number) => *number,
        FirstBlock::Cursor(position) => BlockNumber(position.block),
        FirstBlock::Existing(position) => {
            let number = BlockNumber(position.block);
            let newest = channel.newest(&connection, rotation.best_effort()).await?;
            if newest.number() < number {
                let reason = format!(
                    "the available orderers lack block {number}: they lag, or the channel was restored"
                );
                return Err(NodeError::Temporary(reason));
            }
            number
        }
        FirstBlock::Next => {
            let newest = channel.newest(&connection, rotation.best_effort()).await?;
            newest.number().next()
        }
    };
    let trust = channel.trust().await?;
    if matches!(first, FirstBlock::Unverified(_)) && !trust.has_signature_quorum() {
        return Ok((connection, number, trust, None));
    }
    // Apply a timeout, because a Byzantine orderer can claim any height and a config in every block. A correct orderer
    // has only a few config blocks after the latest known config.
    let is_claimed = *first == FirstBlock::Next && trust.has_signature_quorum();
    let time_limit = if is_claimed {
        channel.options.silence
    } else {
        Duration::MAX
    };
    let check = timeout(
        time_limit,
        BlockVerifier::before(number, &trust, channel, &connection),
    )
    .await;
    let check =
        check.map_err(|_| NodeError::Temporary("timed out verifying the newest block".to_owned()))??;
    Ok((connection, number, trust, check))
}

/// Returns when to check again for a migration to BFT, or `None` if the channel is already BFT.
fn trust_expiry(trust: &Trust) -> Option<Instant> {
    (!trust.has_signature_quorum()).then(|| Instant::now() + CONFIG_TTL)
}

/// Finds another orderer that has the next block, if that block is overdue after a quorum has acknowledged an envelope.
async fn other_source(channel: &Arc<Channel>, own: usize, next: BlockNumber) -> usize {
    let mut acknowledged = channel.acknowledged.subscribe();
    let _ = acknowledged.changed().await; // the channel keeps the sender alive
    let count = channel.targets.len();
    let has_next = |node| {
        let channel = Arc::clone(channel);
        async move {
            let connection = channel.group.connection(node).await.ok()?;
            let newest = channel.newest(&connection, false).await.ok()?;
            (newest.number() >= next).then_some(())
        }
    };
    let mut backoff = Backoff::new(BLOCK_TIMEOUT, channel.options.silence);
    loop {
        backoff.wait().await;
        let others = (1..count).map(|step| (own + step) % count);
        if let Some((node, ())) = first_agreed(others, 0, has_next).await {
            return node;
        }
    }
}

enum StreamEvent {
    Block(SealedBlock),
    /// No block arrived in time; the other orderers should be checked.
    Silence,
    /// No block yet, but another orderer has the next one.
    OtherSource,
    /// The next block belongs to another history of the channel.
    Fork,
}

struct Reader {
    channel: Arc<Channel>,
    rotation: Rotation,
    /// Open connections by orderer.
    connections: Vec<Option<Connection>>,
    next: BlockNumber,
    /// The position where an earlier run stopped. Cleared once that block is verified.
    position: Option<CursorPosition>,
    check: Option<BlockVerifier>,
    /// Whether the caller verifies Raft blocks. Only the caller can then distinguish a fork from an invalid block.
    caller_verifies: bool,
    /// Header hash of the last delivered block.
    previous: Option<Hash>,
    trust_expires: Option<Instant>,
    stream: Option<DeliverStream>,
    is_stale: Arc<AtomicBool>,
    /// When the other orderers were last checked.
    checked_at: Instant,
    /// When the channel stopped ordering, or when that was last reported to the caller.
    stale_reported_at: Instant,
}

impl Reader {
    async fn run(mut self, blocks: mpsc::Sender<Result<SealedBlock, Error>>, stale_reads: StaleReads) {
        loop {
            if let Some(next) = self.channel.replacement() {
                self.leave();
                self.connections = vec![None; next.targets.len()];
                (self.rotation, self.channel) = (Rotation::new(&next, stale_reads), next);
            }
            let next = match self.receive().await {
                Ok(StreamEvent::Block(block)) => Ok(block),
                Ok(StreamEvent::OtherSource) => continue,
                // Another orderer could continue the stream, but only the operators know which history is kept.
                Ok(StreamEvent::Fork) => {
                    self.leave();
                    while blocks.send(Err(self.fork_error())).await.is_ok() {
                        sleep(RETRY_DELAY).await;
                    }
                    return;
                }
                Ok(StreamEvent::Silence) => {
                    self.try_other_orderer().await;
                    match self.overdue() {
                        Some(error) => Err(error),
                        None => continue,
                    }
                }
                Err(error) => {
                    self.connections[self.rotation.node()] = None;
                    self.leave();
                    match self.rotation.failed(&self.channel, error).await {
                        Ok(()) => continue,
                        Err(_) if self.channel.await_renewal().await => continue,
                        Err(error) => Err(error),
                    }
                }
            };
            let has_failed = next.is_err();
            if blocks.send(next).await.is_err() {
                return;
            }
            if has_failed {
                sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn receive(&mut self) -> Result<StreamEvent, NodeError> {
        let mut wait_max = self.channel.options.silence;
        if self.stream.is_none() {
            self.open_stream().await?;
        } else if self.rotation.best_effort() {
            // Check periodically even if blocks keep arriving: another orderer may have resumed ordering.
            wait_max = wait_max.saturating_sub(self.checked_at.elapsed());
        }
        let Some(stream) = &mut self.stream else {
            return Ok(StreamEvent::Silence);
        };
        let response = tokio::select! {
            biased;
            response = timeout(wait_max, stream.next()) => response,
            node = other_source(&self.channel, self.rotation.node(), self.next) => {
                self.leave();
                self.rotation.switch_to(node, false);
                return Ok(StreamEvent::OtherSource);
            }
        };
        let ended = || NodeError::Temporary("the orderer closed the deliver stream".to_owned());
        let block = response
            .ok()
            .transpose()?
            .map(|block| block.ok_or_else(ended))
            .transpose()?;
        self.set_stale(self.rotation.best_effort());
        let Some(block) = block else {
            return Ok(StreamEvent::Silence);
        };
        let connection = self.connection(self.rotation.node()).await?;
        self.renew_trust(&connection).await?;
        if self.is_fork(&block) {
            return Ok(StreamEvent::Fork);
        }
        self.verify(&block, &connection).await?;
        if self.contradicts_cursor(&block) {
            return Ok(StreamEvent::Fork);
        }
        self.previous = Some(*block.hash());
        self.position = None;
        self.next = block.number().next();
        self.rotation.succeeded(&self.channel);
        Ok(StreamEvent::Block(block))
    }

    fn fork_error(&self) -> Error {
        match self.position {
            Some(_) => Error::PositionLost {
                reason: format!("block {} has another hash", self.next),
            },
            None => crate::verify::fork_error(self.next),
        }
    }

    fn contradicts_cursor(&self, block: &SealedBlock) -> bool {
        let channel = self.channel.signer.channel();
        self.position
            .as_ref()
            .is_some_and(|position| !position.is_in(channel, block))
    }

    fn is_fork(&self, block: &SealedBlock) -> bool {
        let diverges = self
            .previous
            .is_some_and(|previous| block.previous_hash() != previous);
        // A single BFT member must not be able to stop a client.
        let has_signature_quorum = self.trust_expires.is_none();
        (diverges || self.contradicts_cursor(block))
            && !has_signature_quorum
            && !self.caller_verifies
            && self.check.as_ref().is_none_or(|check| check.proves_fork(block))
    }

    async fn verify(&mut self, block: &SealedBlock, connection: &Connection) -> Result<(), NodeError> {
        let Some(check) = &mut self.check else {
            // A config block may migrate the channel, which a stream without a verifier would not otherwise detect.
            if self.previous.is_some() && block.decode().is_ok_and(|block| is_config_block(&block)) {
                self.channel.expire_config();
                self.trust_expires = Some(Instant::now());
            }
            return Ok(());
        };
        // A renewed verifier has no record of previously delivered blocks.
        if self
            .previous
            .is_some_and(|previous| block.previous_hash() != previous)
        {
            let number = block.number();
            return Err(ChainError::from(BlockVerifyError::PreviousHash { number }).into());
        }
        check.next(block, &self.channel, connection).await
    }

    /// Switches to BFT verification if the channel has migrated. The orderer serving this stream could otherwise hide
    /// the migration.
    async fn renew_trust(&mut self, connection: &Connection) -> Result<(), NodeError> {
        if self.trust_expires.is_none_or(|expires| Instant::now() < expires) {
            return Ok(());
        }
        let trust = self.channel.trust().await?;
        if trust.has_signature_quorum() {
            self.check = BlockVerifier::before(self.next, &trust, &self.channel, connection).await?;
        }
        self.trust_expires = trust_expiry(&trust);
        Ok(())
    }

    async fn open_stream(&mut self) -> Result<(), NodeError> {
        let connection = self.connection(self.rotation.node()).await?;
        let seek = Seek {
            best_effort: self.rotation.best_effort(),
            ..Seek::follow(Position::Number(self.next))
        };
        let signer = self.channel.signer.clone();
        self.stream = Some(DeliverStream::new(&connection, signer, seek, Resume::NEVER));
        self.checked_at = Instant::now();
        if seek.best_effort {
            self.set_stale(true);
        }
        Ok(())
    }

    fn set_stale(&mut self, is_stale: bool) {
        if !self.is_stale.swap(is_stale, Ordering::Relaxed) {
            self.stale_reported_at = Instant::now();
        }
    }

    /// Returns an error if no orderer has been ordering the channel for too long.
    fn overdue(&mut self) -> Option<Error> {
        let is_due =
            self.rotation.best_effort() && self.stale_reported_at.elapsed() >= self.channel.options.patience;
        is_due.then(|| {
            self.stale_reported_at = Instant::now();
            let reason = "no orderer is currently ordering the channel; all available blocks have been read";
            Error::Unavailable {
                reason: reason.to_owned(),
            }
        })
    }

    async fn connection(&mut self, node: usize) -> Result<Connection, NodeError> {
        if let Some(connection) = &self.connections[node] {
            return Ok(connection.clone());
        }
        let connection = self.channel.connect(node).await?;
        self.connections[node] = Some(connection.clone());
        Ok(connection)
    }

    /// Switches to another orderer that has the next block, in case the current orderer has stalled. If the stream is
    /// best-effort, first looks for an orderer that is ordering the channel, which may be the current orderer if it has
    /// recovered.
    async fn try_other_orderer(&mut self) {
        let (own, count) = (self.rotation.node(), self.channel.targets.len());
        let nodes = |first: usize| (first..count).map(move |step| (own + step) % count);
        let best_effort = self.rotation.best_effort();
        let last = BlockNumber(self.next.0.saturating_sub(1));
        if !best_effort || !self.switch_to_first(nodes(0), false, last).await {
            self.switch_to_first(nodes(1), best_effort, self.next).await;
        }
        self.drop_dead_connection().await;
        self.checked_at = Instant::now();
    }

    /// Checks the connection of a silent stream, which a proxy or NAT may have dropped without a reset.
    async fn drop_dead_connection(&mut self) {
        let node = self.rotation.node();
        let Some(connection) = self.connections[node].clone().filter(|_| self.stream.is_some()) else {
            return;
        };
        let response = timeout(
            self.channel.options.connect,
            self.channel.newest(&connection, true),
        )
        .await;
        if response.is_err() || matches!(response, Ok(Err(NodeError::Temporary(_)))) {
            self.connections[node] = None;
            self.leave();
        }
    }

    /// Switches to the first of these orderers that has block `number`. Returns false if none has it.
    async fn switch_to_first(
        &mut self,
        nodes: impl Iterator<Item = usize>,
        best_effort: bool,
        number: BlockNumber,
    ) -> bool {
        for node in nodes {
            let Ok(connection) = self.connection(node).await else {
                continue;
            };
            match self.channel.newest(&connection, best_effort).await {
                Ok(newest) if newest.number() >= number => {
                    self.leave();
                    self.rotation.switch_to(node, best_effort);
                    self.set_stale(best_effort);
                    return true;
                }
                Ok(_) | Err(NodeError::NotOrdering(_)) => {}
                Err(_) => self.connections[node] = None,
            }
        }
        false
    }

    fn leave(&mut self) {
        self.stream = None;
    }
}
