//! Serves one seek request, from the channel checks to the final status.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use identity::SigningIdentity;
use ledger::{Cursor, ReadError, SeekStatus, Step};
use logging::limiter::ClientErrorLimiter;
use protos::wire::common::Status as WireStatus;
use protos::wire::orderer::seek_info::{SeekContentType, SeekErrorResponse};
use protos::{BlockNumber, Height, SealedBlock};
use tokio::sync::watch;

use super::access::{Access, AccessDenied};
use super::chunk::Chunk;
use super::memory_budget::{ReadPermit, Reader};
use super::request::SeekRequest;
use super::source::Source;
use super::{Deliver, LOGGER, Method, RequestMetrics, message, statement};
use crate::codec::{ClientGone, ReplySink};
use crate::multichannel::error::RepairError;
use crate::tasks;
use crate::telemetry::Telemetry;

pub(super) struct Seek {
    request: SeekRequest,
    source: Arc<dyn Source>,
    client: SocketAddr,
    access: Access,
    cursor: Cursor,
    heights: watch::Receiver<Height>,
    rule_changes: watch::Receiver<()>,
    /// Set for requests that must fail when the chain is in an error state.
    errored: Option<watch::Receiver<bool>>,
    headers_only: bool,
    read_ahead: VecDeque<Chunk>,
    stopping: watch::Receiver<bool>,
    refusals: Arc<ClientErrorLimiter>,
    telemetry: Option<Telemetry>,
    metrics: RequestMetrics,
}

/// Why there is no block to send.
pub(super) enum NoBlock {
    Client(ClientGone),
    /// The final status of the request.
    Status(WireStatus),
}

impl From<ClientGone> for NoBlock {
    fn from(gone: ClientGone) -> Self {
        Self::Client(gone)
    }
}

impl From<WireStatus> for NoBlock {
    fn from(status: WireStatus) -> Self {
        Self::Status(status)
    }
}

/// Maximum number of read retries after a repair, since the disk may have failed permanently.
const REPAIRS_MAX: u32 = 3;

/// Sends blocks within the reader's share of the memory.
#[derive(Clone, Copy)]
pub(super) struct BlockSink<'a> {
    pub(super) replies: &'a ReplySink,
    pub(super) reader: &'a Reader,
}

impl Seek {
    /// Performs checks 5 to 9 of `docs/spec/behaviour.md` §2.2. On failure, returns the final status of the request.
    pub(super) fn begin(
        request: SeekRequest,
        source: Arc<dyn Source>,
        client: SocketAddr,
        service: &Deliver,
        method: Method,
    ) -> Result<Self, WireStatus> {
        let metrics = RequestMetrics::begin(&service.metrics, request.channel());
        let info = match method {
            Method::Deliver => request.seek_info().map_err(|_| WireStatus::BadRequest)?,
            Method::SignStatement => statement::seek_info(),
        };
        let strict = info.error_response != SeekErrorResponse::BestEffort as i32;
        let errored = strict.then(|| source.errored());
        if errored.as_ref().is_some_and(|errored| *errored.borrow()) {
            return Err(WireStatus::ServiceUnavailable);
        }
        let rule_changes = source.rule_changes();
        let mut access = Access::new(&request, service.no_expiration_checks);
        access
            .check(&request, &source.rules(), SystemTime::now())
            .map_err(|denied| forbidden(&request, client, &denied, &service.refusals))?;
        let heights = source.heights();
        let cursor = Cursor::new(&info, *heights.borrow()).map_err(wire_status)?;
        Ok(Self {
            headers_only: info.content_type == SeekContentType::HeaderWithSig as i32,
            request,
            source,
            client,
            access,
            cursor,
            heights,
            rule_changes,
            errored,
            read_ahead: VecDeque::new(),
            stopping: service.stopping.clone(),
            refusals: Arc::clone(&service.refusals),
            telemetry: service.telemetry.clone(),
            metrics,
        })
    }

    pub(super) fn channel(&self) -> &str {
        self.request.channel()
    }

    /// Sends the requested blocks and returns the final status.
    pub(super) async fn run(mut self, sink: BlockSink<'_>) -> Result<WireStatus, ClientGone> {
        let ended = self.send_blocks(sink).await;
        self.metrics.is_success = ended == Ok(WireStatus::Success);
        ended
    }

    /// Sends the signature of the requested statement and returns the final status.
    pub(super) async fn sign_statement(
        mut self,
        identity: Option<Arc<SigningIdentity>>,
        sink: BlockSink<'_>,
    ) -> Result<WireStatus, ClientGone> {
        let (Ok(request), Some(identity)) = (self.request.statement(), identity) else {
            return Ok(WireStatus::BadRequest);
        };
        let sent = statement::send(&mut self, request, identity, sink).await;
        self.metrics.is_success = sent.is_ok();
        match sent {
            Ok(()) => Ok(WireStatus::Success),
            Err(NoBlock::Status(status)) => Ok(status),
            Err(NoBlock::Client(gone)) => Err(gone),
        }
    }

    /// Waits until block `number` exists, and checks that the client may still read.
    pub(super) async fn until_readable(
        &mut self,
        number: BlockNumber,
        sink: BlockSink<'_>,
    ) -> Result<(), NoBlock> {
        while self.heights.borrow_and_update().next_number() <= number {
            if let Some(status) = self.wait(sink.replies).await? {
                return Err(status.into());
            }
        }
        Ok(self.check_access()?)
    }

    /// Reads an existing block, which the memory budget does not count.
    pub(super) async fn read_one(
        &self,
        number: BlockNumber,
        sink: BlockSink<'_>,
    ) -> Result<SealedBlock, NoBlock> {
        let (blocks, _permit) = self.read(number, number.next(), sink).await?;
        Ok(blocks.into_iter().next().ok_or(WireStatus::ServiceUnavailable)?)
    }

    async fn send_blocks(&mut self, sink: BlockSink<'_>) -> Result<WireStatus, ClientGone> {
        loop {
            let height = *self.heights.borrow_and_update();
            let number = match self.cursor.step(height) {
                Step::Send(number) => number,
                Step::Wait => match self.wait(sink.replies).await? {
                    Some(status) => return Ok(status),
                    None => continue,
                },
                Step::End(status) => return Ok(wire_status(status)),
            };
            if let Err(status) = self.check_access() {
                return Ok(status);
            }
            let chunk = match self.next_chunk(number, height, sink).await {
                Ok(chunk) => chunk,
                Err(NoBlock::Client(gone)) => return Err(gone),
                Err(NoBlock::Status(status)) => return Ok(status),
            };
            // No read passes the height or the stop position, so each step is a block.
            for _ in 1..chunk.count {
                let _ = self.cursor.step(height);
            }
            let numbers = (number.0..self.cursor.next().0).map(BlockNumber);
            let traced: Vec<_> = numbers
                .filter_map(|number| Some((number, self.tracing(number)?)))
                .collect();
            let since = SystemTime::now();
            self.send(number, chunk, sink).await?;
            for (number, telemetry) in traced {
                telemetry.delivered(self.channel(), number, since);
            }
        }
    }

    /// Returns the telemetry handle if this block may belong to a trace.
    fn tracing(&self, number: BlockNumber) -> Option<&Telemetry> {
        let telemetry = self.telemetry.as_ref()?;
        telemetry
            .awaits_delivery(self.channel(), number)
            .then_some(telemetry)
    }

    /// Waits for the next block or config. Returns a status if the request ends first.
    async fn wait(&mut self, sink: &ReplySink) -> Result<Option<WireStatus>, ClientGone> {
        let unavailable = Ok(Some(WireStatus::ServiceUnavailable));
        tokio::select! {
            biased;
            grown = self.heights.changed() => match grown {
                Ok(()) => Ok(None),
                Err(_) => unavailable, // the channel was removed
            },
            // A config becomes active after its block is readable, and a quiet channel has no further block.
            Ok(()) = self.rule_changes.changed() => Ok(self.check_access().err()),
            () = sink.closed() => Err(ClientGone),
            () = errored(&mut self.errored) => unavailable,
            () = tasks::stop_requested(&mut self.stopping) => unavailable,
        }
    }

    fn check_access(&mut self) -> Result<(), WireStatus> {
        let checked = self
            .access
            .check(&self.request, &self.source.rules(), SystemTime::now());
        checked.map_err(|denied| forbidden(&self.request, self.client, &denied, &self.refusals))
    }

    /// Returns the chunk that begins with block `number`, which is below `height`. Reads blocks in batches.
    async fn next_chunk(
        &mut self,
        number: BlockNumber,
        height: Height,
        sink: BlockSink<'_>,
    ) -> Result<Chunk, NoBlock> {
        if self.read_ahead.is_empty() {
            let end = self.read_limit(number, height);
            let (blocks, _permit) = self.read(number, end, sink).await?;
            let framed = blocks.iter().map(|block| self.framed(block));
            self.read_ahead = Chunk::from_blocks(framed, sink.reader);
        }
        let next = self.read_ahead.pop_front();
        next.ok_or(NoBlock::Status(WireStatus::ServiceUnavailable))
    }

    /// Reads blocks starting at `first`, once most of the previous batch has been sent. Waits for a corrupt block to be
    /// repaired. The permit is held until the blocks are counted in the memory budget.
    async fn read(
        &self,
        first: BlockNumber,
        end: BlockNumber,
        sink: BlockSink<'_>,
    ) -> Result<(Vec<SealedBlock>, Option<ReadPermit>), NoBlock> {
        let reader = sink.reader;
        sink.unless_gone(reader.ready()).await?;
        // Do not read ahead when memory is low.
        let end = if reader.is_short() { first.next() } else { end };
        let recent = self.source.recent(first, end);
        if !recent.is_empty() {
            return Ok((recent, None));
        }
        let mut repairs = 0;
        loop {
            let permit = sink.unless_gone(reader.read_permit()).await?;
            // The permit is held until the read ends, even if the client disconnects.
            let error = match self.source.read(first, end).await {
                Ok(blocks) => return Ok((blocks, permit)),
                Err(error) => error,
            };
            drop(permit);
            if let ReadError::Pruned { .. } = error {
                let blocks = sink.unless_gone(self.source.archived(first, end)).await?;
                // Return `NOT_FOUND` even if the archive is unavailable: peers and orderers would misinterpret any
                // other status.
                if blocks.is_empty() {
                    return Err(NoBlock::Status(WireStatus::NotFound));
                }
                return Ok((blocks, None));
            }
            let channel = self.request.channel();
            let Some(damaged) = error.block() else {
                tracing::error!(target: LOGGER, "channel {channel}: cannot deliver block {first}: {error}");
                return Err(NoBlock::Status(WireStatus::ServiceUnavailable));
            };
            let repaired = sink.unless_gone(self.source.repaired(damaged)).await?;
            repairs += 1;
            let exhausted = (repairs > REPAIRS_MAX).then(|| RepairError::StillUnreadable.into());
            if let Some(reason) = repaired.err().or(exhausted) {
                tracing::error!(target: LOGGER, "channel {channel}: cannot deliver block {first}: {error}; {reason}");
                return Err(NoBlock::Status(WireStatus::InternalServerError));
            }
        }
    }

    /// Returns the exclusive upper bound for reads: the block after the stop position, or the height.
    fn read_limit(&self, number: BlockNumber, height: Height) -> BlockNumber {
        let stop = self.cursor.stop().next();
        let end = height.next_number();
        // A request that starts beyond its stop position never ends.
        if stop > number { stop.min(end) } else { end }
    }

    /// Returns the frame prefix and the bytes of a block in the requested format.
    fn framed(&self, block: &SealedBlock) -> [Bytes; 2] {
        if self.headers_only {
            message::header_with_signatures(block)
        } else {
            message::block(block)
        }
    }

    async fn send(
        &self,
        number: BlockNumber,
        mut chunk: Chunk,
        sink: BlockSink<'_>,
    ) -> Result<(), ClientGone> {
        let count = chunk.count;
        loop {
            for bytes in [chunk.head, chunk.bytes] {
                if !bytes.is_empty() {
                    sink.replies.send_framed(bytes).await?;
                }
            }
            let Some(from) = chunk.next else { break };
            chunk = self.next_part(number, from, sink).await?;
        }
        sink.replies.count_sent(count);
        self.metrics.blocks_sent(count);
        Ok(())
    }

    /// Rereads a block and returns the part starting at offset `from`.
    async fn next_part(
        &self,
        number: BlockNumber,
        from: usize,
        sink: BlockSink<'_>,
    ) -> Result<Chunk, ClientGone> {
        // Part of the message was already sent, so the stream must be aborted if the rest cannot be read.
        let read = self.read(number, number.next(), sink).await;
        let (blocks, _permit) = read.map_err(|_| ClientGone)?;
        let block = blocks.first().ok_or(ClientGone)?;
        let [_, bytes] = self.framed(block);
        Ok(Chunk::part(Bytes::new(), &bytes, from, sink.reader))
    }
}

impl BlockSink<'_> {
    /// Runs `work` unless the client disconnects first.
    pub(super) async fn unless_gone<T>(self, work: impl Future<Output = T>) -> Result<T, ClientGone> {
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = self.replies.closed() => Err(ClientGone),
        }
    }
}

/// Completes when the chain enters an error state. Never completes for best-effort requests.
async fn errored(errored: &mut Option<watch::Receiver<bool>>) {
    match errored {
        // A closed channel means that the chain is gone.
        Some(errored) => drop(errored.wait_for(|errored| *errored).await),
        None => std::future::pending().await,
    }
}

fn wire_status(status: SeekStatus) -> WireStatus {
    match status {
        SeekStatus::Success => WireStatus::Success,
        SeekStatus::BadRequest => WireStatus::BadRequest,
        SeekStatus::NotFound => WireStatus::NotFound,
    }
}

fn forbidden(
    request: &SeekRequest,
    client: SocketAddr,
    denied: &AccessDenied,
    log: &ClientErrorLimiter,
) -> WireStatus {
    let channel = request.channel();
    let kind = match denied {
        AccessDenied::Expired { .. } => "expired",
        AccessDenied::Policy(_) => "policy",
    };
    if let Some(more) = log.admit(channel, kind) {
        tracing::warn!(target: LOGGER, "client {client} is not authorized to read channel '{channel}': {denied}{more}");
    }
    WireStatus::Forbidden
}
