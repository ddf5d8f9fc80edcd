//! Reads a channel's blocks from any of its nodes, delivering each block exactly once and in order.
//!
//! [`Blocks`] verifies the blocks, and is intended for applications. A background task reads ahead, so calls are cancel
//! safe. [`BlockSource`] is intended for tools that verify blocks themselves or read from peers.

mod check;
mod queue;
mod signers;
mod source;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use configtx::Bundle;
use configtx::block_verify::BlockVerifyError;
use configtx::chain_verify::ChainError;
use protos::block::{Hash, is_config_block};
use protos::{BlockNumber, SealedBlock};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::channel::{Channel, NodeError, Rotation, StaleReads};
use crate::connection::{Address, Connection};
use crate::consensus::{CONFIG_TTL, Trust, first_agreed};
use crate::cursor::CursorPosition;
use crate::deliver::{DeliverStream, Position, Resume, Seek, memory_bytes};
use crate::{Backoff, Error};
use check::BlockVerifier;
#[doc(hidden)]
pub use signers::{OpenedBlock, OpenedEntry, Signers};
pub use source::{BlockSource, FailoverStream, ReadError, ReadErrors, Timeouts, Tip};

/// Blocks that arrive together are verified together, up to this size. That takes a few milliseconds.
const RUN_BYTES_MAX: usize = 1 << 20;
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

/// The blocks whose signatures a stream verifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signatures {
    /// For a reader that may store the blocks, or pass them on.
    OfEachBlock,
    /// Config blocks, and the last of the data blocks that arrive together. Its hash links prove the others' content.
    OfLastBlock,
}

/// A stream that yields each of a channel's blocks exactly once, in order.
#[derive(Debug)]
pub struct Blocks {
    ahead: queue::Receiver,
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
        signatures: Signatures,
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
            signatures,
            previous: None,
            trust_expires: trust_expiry(&trust),
            stream: None,
            received: VecDeque::new(),
            is_stale: is_stale.clone(),
            checked_at: Instant::now(),
            stale_reported_at: Instant::now(),
        };
        let (sender, ahead) = queue::queue();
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
        let next = self.ahead.next().await;
        if let Some(channel) = self.channel.replacement() {
            self.channel = channel;
        }
        next
    }

    /// Like [`next`](Self::next), but adds the blocks that are ready until they reach `bytes_max`. Not part of the API.
    #[doc(hidden)]
    pub async fn next_batch(&mut self, bytes_max: usize) -> Result<Option<Vec<SealedBlock>>, Error> {
        let Some(first) = self.next().await? else {
            return Ok(None);
        };
        let (mut bytes, mut batch) = (memory_bytes(&first), vec![first]);
        while bytes < bytes_max
            && let Some(block) = self.ahead.next_ready()
        {
            bytes += memory_bytes(&block);
            batch.push(block);
        }
        Ok(Some(batch))
    }

    /// Returns a tracker that must open every block of this stream. Not part of the API.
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
    Blocks(Vec<SealedBlock>),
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
    signatures: Signatures,
    /// Whether the caller verifies Raft blocks. Only the caller can then distinguish a fork from an invalid block.
    caller_verifies: bool,
    /// Header hash of the last delivered block.
    previous: Option<Hash>,
    trust_expires: Option<Instant>,
    stream: Option<DeliverStream>,
    /// The blocks of `stream` that are not verified yet.
    received: VecDeque<SealedBlock>,
    is_stale: Arc<AtomicBool>,
    /// When the other orderers were last checked.
    checked_at: Instant,
    /// When the channel stopped ordering, or when that was last reported to the caller.
    stale_reported_at: Instant,
}

impl Reader {
    async fn run(mut self, blocks: queue::Sender, stale_reads: StaleReads) {
        loop {
            if let Some(next) = self.channel.replacement() {
                self.leave();
                self.connections = vec![None; next.targets.len()];
                (self.rotation, self.channel) = (Rotation::new(&next, stale_reads), next);
            }
            let next = match self.next_event().await {
                Ok(StreamEvent::Blocks(blocks)) => Ok(blocks),
                Ok(StreamEvent::OtherSource) => continue,
                // Another orderer could continue the stream, but only the operators know which history is kept.
                Ok(StreamEvent::Fork) => {
                    self.leave();
                    while blocks.send(Err(self.fork_error())).await {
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
            if !blocks.send(next).await {
                return;
            }
            if has_failed {
                sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn next_event(&mut self) -> Result<StreamEvent, NodeError> {
        if self.received.is_empty() {
            match self.receive().await? {
                StreamEvent::Blocks(blocks) => self.received = blocks.into(),
                event => return Ok(event),
            }
        }
        let first = self.received[0].clone();
        let connection = self.connection(self.rotation.node()).await?;
        self.renew_trust(&connection).await?;
        if self.is_fork(&first) {
            return Ok(StreamEvent::Fork);
        }
        let count = self.verify(&first, &connection).await?;
        if self.contradicts_cursor(&first) {
            return Ok(StreamEvent::Fork);
        }
        let last = &self.received[count - 1];
        (self.previous, self.next) = (Some(*last.hash()), last.number().next());
        self.position = None;
        self.rotation.succeeded(&self.channel);
        Ok(StreamEvent::Blocks(self.received.drain(..count).collect()))
    }

    /// Returns at least one unverified block, or another event.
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
            response = timeout(wait_max, stream.next_run(RUN_BYTES_MAX)) => response,
            node = other_source(&self.channel, self.rotation.node(), self.next) => {
                self.leave();
                self.rotation.switch_to(node, false);
                return Ok(StreamEvent::OtherSource);
            }
        };
        let blocks = response.ok().transpose()?;
        if blocks.as_ref().is_some_and(Vec::is_empty) {
            let reason = "the orderer closed the deliver stream";
            return Err(NodeError::Temporary(reason.to_owned()));
        }
        self.set_stale(self.rotation.best_effort());
        Ok(blocks.map_or(StreamEvent::Silence, StreamEvent::Blocks))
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

    /// Verifies `block`, which is the first received one, and possibly more. Returns their number.
    async fn verify(&mut self, block: &SealedBlock, connection: &Connection) -> Result<usize, NodeError> {
        let Some(check) = &mut self.check else {
            // A config block may migrate the channel, which a stream without a verifier would not otherwise detect.
            if self.previous.is_some() && block.decode().is_ok_and(|block| is_config_block(&block)) {
                self.channel.expire_config();
                self.trust_expires = Some(Instant::now());
            }
            return Ok(1);
        };
        // A renewed verifier has no record of previously delivered blocks.
        if self
            .previous
            .is_some_and(|previous| block.previous_hash() != previous)
        {
            let number = block.number();
            return Err(ChainError::from(BlockVerifyError::PreviousHash { number }).into());
        }
        if self.signatures == Signatures::OfLastBlock
            && let count @ 1.. = check.run(self.received.make_contiguous(), &self.channel).await?
        {
            return Ok(count);
        }
        check.next(block, &self.channel, connection).await.map(|()| 1)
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
        self.received.clear();
    }
}
