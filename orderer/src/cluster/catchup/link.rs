//! Sends requests to one source and interprets its responses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use protos::wire::common::Status;
use protos::{BlockNumber, ChannelId, Height, SealedBlock};
use sdk::connection::Connection;
use sdk::deliver::{BlockReader, DeliverError, DeliverService, DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use sdk::history::HistoryError;
use tonic::Code;

use super::endpoints::Endpoint;
use super::permits::{Permit, StreamKind, is_ordain};
use super::plan::SourceError;
use super::puller::Puller;
use crate::cause::cause;

/// Ranges shorter than this use the shared connection, so that a consenter that lags by a few blocks does not wait for
/// a handshake.
const SHORT_RANGE_BLOCKS: u64 = 16;
/// Single blocks and headers are requested from all sources concurrently, and an organisation can add many endpoints. A
/// channel receives only one response above this size from them at a time.
const CONCURRENT_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub struct Link {
    puller: Arc<Puller>,
    endpoint: Endpoint,
    channel: ChannelId,
    pub(super) block_bytes_max: usize,
    concurrent_bytes_max: usize,
    /// Used for longer ranges of blocks.
    own: Mutex<Option<Connection>>,
}

impl Link {
    /// Creates a link that connects on first use.
    pub fn new(puller: Arc<Puller>, endpoint: Endpoint, channel: ChannelId) -> Self {
        Self {
            block_bytes_max: puller.limits().block_bytes_max,
            // A consenter never waits, because a faulty endpoint can keep the turn until all requests time out.
            concurrent_bytes_max: if endpoint.is_consenter {
                usize::MAX
            } else {
                CONCURRENT_BYTES_MAX
            },
            puller,
            endpoint,
            channel,
            own: Mutex::default(),
        }
    }

    /// Raises the size limit to the largest block that `config` allows.
    pub(crate) fn under(mut self, config: &configtx::Bundle) -> Self {
        self.block_bytes_max = self.puller.limits_under(config).block_bytes_max;
        self
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub fn channel(&self) -> &ChannelId {
        &self.channel
    }

    /// Returns a reader for [`sdk::history`] requests.
    pub async fn reader(&self) -> Result<BlockReader, SourceError> {
        let connection = self.own_connection().await?;
        Ok(BlockReader::new(
            connection.with_message_bytes_max(self.block_bytes_max),
            self.signer(),
            DeliverService::Orderer,
        ))
    }

    /// Returns the source's unverified height, derived from its newest header.
    pub async fn height(&self) -> Result<Height, SourceError> {
        self.newest().await.map(|newest| newest.height())
    }

    /// Returns the source's DER-encoded TLS certificate, or `None` if TLS is disabled.
    pub async fn certificate(&self) -> Result<Option<Bytes>, SourceError> {
        let connection = self.puller.connect_shared(&self.endpoint).await?;
        Ok(connection.server_certificate().cloned())
    }

    /// Returns the [`height`](Self::height) and the source's DER-encoded TLS certificate. The certificate is `None` if
    /// TLS is disabled.
    pub async fn height_and_certificate(&self) -> Result<(Height, Option<Bytes>), SourceError> {
        let certificate = self.certificate().await?;
        self.height().await.map(|height| (height, certificate))
    }

    /// Fetches the newest block, without its data if the source supports that.
    pub async fn newest(&self) -> Result<SealedBlock, SourceError> {
        self.fetch_header(Position::Newest).await
    }

    /// Response timeout for a source.
    pub fn pull_timeout(&self) -> Duration {
        self.puller.limits().pull_timeout
    }

    /// Fetches block `number`, without its data if the source supports that. The block is not verified.
    pub async fn header(&self, number: BlockNumber) -> Result<SealedBlock, SourceError> {
        self.fetch_header(Position::Number(number)).await
    }

    /// Fetches block `number` without verifying it.
    pub async fn block(&self, number: BlockNumber) -> Result<SealedBlock, SourceError> {
        let _permit = self.reserve(StreamKind::Single).await;
        self.fetch_one(Seek::one(Position::Number(number))).await
    }

    /// Waits until this node may open another stream of blocks at the source. Returns `None` if it may open no more tails.
    pub(super) async fn reserve(&self, kind: StreamKind) -> Option<Permit> {
        let check = async { Ok(is_ordain(&self.puller.connect_shared(&self.endpoint).await?).await) };
        let is_unlimited = async { with_timeout(self.pull_timeout(), check).await.unwrap_or(false) };
        let address = self.endpoint.address.to_string();
        self.puller
            .permits
            .acquire(address, kind, Box::pin(is_unlimited))
            .await
    }

    /// Opens a stream of blocks `first` to `last`, which must exist. Without `last`, the stream follows the channel.
    pub async fn open(
        &self,
        first: BlockNumber,
        last: Option<BlockNumber>,
    ) -> Result<DeliverStream, SourceError> {
        let is_short = last.is_some_and(|last| last.0.saturating_sub(first.0) < SHORT_RANGE_BLOCKS);
        let first = Position::Number(first);
        let Some(last) = last else {
            *self.own.lock() = None;
            let connection = self.puller.connect_to_follow(&self.endpoint).await?;
            return Ok(self.stream(&connection, Seek::follow(first)));
        };
        let connection = if is_short {
            self.puller.connect_shared(&self.endpoint).await?
        } else {
            self.own_connection().await?
        };
        let seek = Seek {
            fail_if_missing: true,
            ..Seek::range(first, Position::Number(last))
        };
        Ok(self.stream(&connection, seek))
    }

    /// Opens a stream of blocks `first` to `last`, without their data if the source supports that.
    pub async fn headers(&self, first: BlockNumber, last: BlockNumber) -> Result<DeliverStream, SourceError> {
        let seek = Seek {
            headers_only: true,
            fail_if_missing: true,
            ..Seek::range(Position::Number(first), Position::Number(last))
        };
        Ok(self.stream(&self.own_connection().await?, seek))
    }

    /// Discards the cached connections.
    pub fn reset(&self) {
        *self.own.lock() = None;
        self.puller.forget_shared(&self.endpoint);
    }

    async fn own_connection(&self) -> Result<Connection, SourceError> {
        let known = self.own.lock().clone();
        if let Some(connection) = known {
            return Ok(connection);
        }
        let connection = self.puller.connect(&self.endpoint).await?;
        *self.own.lock() = Some(connection.clone());
        Ok(connection)
    }

    fn signer(&self) -> EnvelopeSigner {
        EnvelopeSigner::new(Arc::clone(self.puller.identity()), self.channel.clone())
    }

    fn stream(&self, connection: &Connection, seek: Seek) -> DeliverStream {
        self.stream_within(connection, seek, self.block_bytes_max)
    }

    fn stream_within(&self, connection: &Connection, seek: Seek, bytes_max: usize) -> DeliverStream {
        // An orderer without a leader still serves its blocks.
        let seek = Seek {
            best_effort: true,
            ..seek
        };
        let connection = connection.clone().with_message_bytes_max(bytes_max);
        DeliverStream::new(&connection, self.signer(), seek, Resume::NEVER)
    }

    async fn fetch_header(&self, position: Position) -> Result<SealedBlock, SourceError> {
        let seek = Seek {
            headers_only: true,
            ..Seek::one(position)
        };
        self.fetch_one(seek).await
    }

    async fn fetch_one(&self, seek: Seek) -> Result<SealedBlock, SourceError> {
        let connection = self.puller.connect_shared(&self.endpoint).await?;
        let bytes_max = self.concurrent_bytes_max.min(self.block_bytes_max);
        let response = self.stream_within(&connection, seek, bytes_max).next().await;
        let is_large = matches!(&response, Err(DeliverError::Broken { source }) if is_too_large(source));
        if !is_large || bytes_max == self.block_bytes_max {
            return require_block(response);
        }
        let turn = self.puller.large_response_turn(&self.channel);
        let _receiving = turn.lock().await;
        let mut stream = self.stream(&connection, seek);
        require_block(stream.next().await)
    }
}

fn require_block(response: Result<Option<SealedBlock>, DeliverError>) -> Result<SealedBlock, SourceError> {
    let block = response.map_err(source_error)?;
    block.ok_or_else(|| SourceError::Broken(cause("the source closed the stream without sending a block")))
}

/// Returns how many of `sources` to use concurrently for the same work, so that at least one is neither faulty nor slow.
pub(crate) fn redundancy(sources: usize) -> usize {
    configtx::bft::faulty_max(sources).max(1) + 1
}

/// Awaits `request`, and reports a stall after `time`.
pub async fn with_timeout<T>(
    time: Duration,
    request: impl Future<Output = Result<T, SourceError>>,
) -> Result<T, SourceError> {
    match tokio::time::timeout(time, request).await {
        Ok(response) => response,
        Err(_) => Err(SourceError::Stalled(time)),
    }
}

/// Returns the next block of a stream, or `None` when the stream ends.
pub async fn next(stream: &mut DeliverStream) -> Result<Option<SealedBlock>, SourceError> {
    stream.next().await.map_err(source_error)
}

impl From<HistoryError> for SourceError {
    fn from(error: HistoryError) -> Self {
        match error {
            HistoryError::Deliver(error) => source_error(error),
            error => Self::bad_block(error),
        }
    }
}

fn source_error(error: DeliverError) -> SourceError {
    match &error {
        DeliverError::Refused { status } => match Status::try_from(*status) {
            Ok(Status::BadRequest) => SourceError::BadRequest,
            Ok(Status::Forbidden) => SourceError::Forbidden,
            Ok(Status::NotFound) => SourceError::NotFound,
            Ok(other) => SourceError::Status(other.as_str_name()),
            Err(_) => SourceError::Malformed(cause(format!("status {status}"))),
        },
        DeliverError::Broken { source } if is_too_large(source) => SourceError::Malformed(cause(error)),
        DeliverError::Broken { .. } => SourceError::Broken(cause(error)),
        DeliverError::Malformed { .. } => SourceError::Malformed(cause(error)),
        DeliverError::OutOfTurn { expected, got } => SourceError::OutOfOrder {
            expected: *expected,
            got: *got,
        },
    }
}

/// Returns true if `status` reports that a message exceeded the gRPC size limit.
fn is_too_large(status: &tonic::Status) -> bool {
    matches!(status.code(), Code::OutOfRange)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Fault, in_time, orderers, puller};
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn only_large_responses_wait_for_the_channels_turn() {
        let (chain, _orderers) = orderers(3, &[Fault::None]).await;
        let (puller, config) = (puller(crate::testing::orderer()), chain.bundle());
        let endpoint = puller.sources(&config).remove(0);
        let mut link = Link::new(Arc::clone(&puller), endpoint, config.channel_id().clone());
        link.concurrent_bytes_max = chain.genesis().bytes().len() / 2;
        let turn = puller.large_response_turn(config.channel_id());
        let held = turn.lock().await;
        assert_eq!(in_time(link.height()).await.unwrap(), Height(3));

        let first = BlockNumber::GENESIS;
        let large = tokio::spawn(async move { tokio::try_join!(link.header(first), link.block(first)) });
        crate::testing::until(|| Arc::strong_count(&turn) > 3).await;
        assert!(!large.is_finished());
        drop(held);
        let expected = (chain.genesis(), chain.genesis());
        assert_eq!(in_time(large).await.unwrap().unwrap(), expected);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn consenter_does_not_wait_for_the_channels_turn() {
        let (chain, _orderers) = orderers(1, &[Fault::None]).await;
        chain.append(vec![vec![0; CONCURRENT_BYTES_MAX].into()]);
        let (puller, config) = (puller(crate::testing::orderer()), chain.bundle());
        let endpoint = Endpoint {
            is_consenter: true,
            ..puller.sources(&config).remove(0)
        };
        let mut link = Link::new(Arc::clone(&puller), endpoint, config.channel_id().clone());
        link.block_bytes_max = 2 * CONCURRENT_BYTES_MAX;
        let turn = puller.large_response_turn(config.channel_id());
        let _held = turn.lock().await;
        let block = in_time(link.block(BlockNumber(1))).await.unwrap();
        assert_eq!(block.hash(), chain.blocks()[1].hash());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn followers_beyond_the_stream_limit_receive_blocks() {
        let (chain, _orderers) = orderers(2, &[Fault::None]).await;
        let (puller, config) = (puller(crate::testing::orderer()), chain.bundle());
        let endpoint = puller.sources(&config).remove(0);
        let link = Link::new(puller, endpoint, config.channel_id().clone());
        let mut streams = Vec::new();
        for _ in 0..1100 {
            streams.push(link.open(BlockNumber(1), None).await.unwrap());
        }
        for block in in_time(futures::future::join_all(streams.iter_mut().map(next))).await {
            assert_eq!(block.unwrap().unwrap().number(), BlockNumber(1));
        }
    }

    #[test]
    fn bad_request_names_the_clock() {
        let status = Status::BadRequest as i32;
        let reason = source_error(DeliverError::Refused { status }).to_string();
        assert!(reason.contains("clocks"), "{reason}");
    }
}
