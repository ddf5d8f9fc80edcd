//! An in-process fake orderer that puts every envelope in its own block and injects configurable faults.
//!
//! It serves the wire protocol on its own port and does not depend on any client types. Blocks have correct links and
//! data hashes but no signatures, unless a test [supplies](FakeOrderer::start_with_blocks) signed blocks.

mod codec;
mod signed_chain;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{self, ChannelHeader};
use protos::wire::orderer::seek_info::SeekErrorResponse;
use protos::wire::orderer::{BroadcastResponse, DeliverResponse, SeekInfo, deliver_response, seek_position};
use protos::{BlockNumber, SealedBlock};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Response, Status, Streaming};

use codec::RawCodec;
pub use signed_chain::{SignedChain, recorded, unsigned_envelope};

#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// Rejects the envelope at this index of a stream.
    pub refuse_at: Option<u64>,
    /// Rejects with this status and text instead of FORBIDDEN.
    pub refuse_with: Option<(i32, &'static str)>,
    /// Breaks a broadcast stream at this index.
    pub break_at: Option<u64>,
    /// Orders the envelope at this index, then breaks the stream instead of responding.
    pub break_behind: Option<u64>,
    /// Breaks a stream with this gRPC code and message instead of `UNAVAILABLE`.
    pub break_with: Option<(i32, &'static str)>,
    /// Stops responding from this index on.
    pub silent_from: Option<u64>,
    /// Stops reading for this duration before the envelope at this index of a stream.
    pub stall_at: Option<(u64, Duration)>,
    pub respond_twice: bool,
    /// Acknowledges this envelope (counted across all streams) without ordering it.
    pub lose: Option<u64>,
    pub duplicate: Option<u64>,
    /// Breaks each deliver stream after this many blocks.
    pub break_deliver_after: Option<usize>,
    /// Responds to every deliver request with this status.
    pub deliver_status: Option<i32>,
    /// Serves at most this many blocks, regardless of the other orderers' heights.
    pub height_max: Option<usize>,
    /// Responds with `NOT_FOUND` to a deliver request that starts at this block.
    pub pruned: Option<u64>,
    /// Simulates pruning of the blocks from block 2 up to this block number.
    pub pruned_below: Option<u64>,
    /// Responds with `NOT_FOUND` unless a request starts at a config block, its predecessor or the newest block.
    pub keeps_only_configs: bool,
}

/// The server, which runs until the test's runtime shuts down.
pub struct FakeOrderer {
    faults: Faults,
    /// Number of empty blocks at the start of each chain.
    empty_blocks: u64,
    chains: Arc<Mutex<BTreeMap<String, Arc<Chain>>>>,
    received: AtomicU64,
    /// Simulates a lack of consensus: strict deliver requests get `SERVICE_UNAVAILABLE`.
    pub is_idle: AtomicBool,
    /// The number of further broadcast streams to close unread, as Fabric does at its concurrency limit.
    pub busy_streams: AtomicU64,
    /// The `x-acknowledge` request metadata from each broadcast stream.
    pub acknowledge: Mutex<Vec<Option<String>>>,
    /// The heights that clients have stated with their envelopes.
    pub heights: Mutex<Vec<protos::Height>>,
    /// Channel headers of deliver requests.
    pub seeks: Mutex<Vec<ChannelHeader>>,
}

/// The blocks of one channel, created on first use.
#[derive(Default)]
struct Chain {
    blocks: Mutex<Vec<SealedBlock>>,
    height: watch::Sender<usize>,
}

impl Chain {
    fn is_always_kept(&self, number: u64) -> bool {
        let blocks = self.blocks.lock();
        let mut pair = blocks.iter().skip(usize::try_from(number).unwrap()).take(2);
        let is_config =
            |block: &SealedBlock| protos::block::last_config(&block.decode().unwrap()) == Ok(block.number());
        pair.len() == 1 || pair.any(is_config)
    }

    fn append(&self, entries: Vec<Bytes>) {
        let mut blocks = self.blocks.lock();
        let previous = blocks.last().map_or_default(|block| *block.hash());
        let number = BlockNumber(blocks.len() as u64);
        let block = SealedBlock::seal(&protos::block::next(number, &previous, entries)).unwrap();
        // Append an unknown field, to check that readers preserve the exact bytes.
        let with_unknown = [&block.bytes()[..], &[0xfa, 0x01, 0x01, 0x7f]].concat();
        blocks.push(SealedBlock::from_bytes(with_unknown.into()).unwrap());
        self.height.send_replace(blocks.len());
    }
}

/// The default channel, used by the shorthand methods and by requests that do not specify a channel.
pub const CHANNEL: &str = "test";

impl FakeOrderer {
    /// Starts the orderer. Each chain begins with `empty_blocks` empty blocks. Pass at least 1.
    pub async fn start(
        faults: Faults,
        empty_blocks: u64,
        tls: Option<TlsAcceptor>,
    ) -> (Arc<Self>, SocketAddr) {
        Self::start_with(faults, empty_blocks, Arc::default(), tls).await
    }

    /// Starts another orderer that shares this orderer's chains.
    pub async fn start_replica(&self, faults: Faults) -> (Arc<Self>, SocketAddr) {
        Self::start_with(faults, self.empty_blocks, self.chains.clone(), None).await
    }

    /// Starts with these blocks as the chain of `channel`.
    pub async fn start_with_blocks(
        faults: Faults,
        channel: &str,
        blocks: Vec<SealedBlock>,
    ) -> (Arc<Self>, SocketAddr) {
        let chain = Arc::new(Chain::default());
        chain.height.send_replace(blocks.len());
        *chain.blocks.lock() = blocks;
        let chains = BTreeMap::from([(channel.to_owned(), chain)]);
        Self::start_with(faults, 1, Arc::new(Mutex::new(chains)), None).await
    }

    async fn start_with(
        faults: Faults,
        empty_blocks: u64,
        chains: Arc<Mutex<BTreeMap<String, Arc<Chain>>>>,
        tls: Option<TlsAcceptor>,
    ) -> (Arc<Self>, SocketAddr) {
        let orderer = Arc::new(Self {
            faults,
            empty_blocks,
            chains,
            received: AtomicU64::new(0),
            is_idle: AtomicBool::new(false),
            busy_streams: AtomicU64::new(0),
            acknowledge: Mutex::default(),
            heights: Mutex::default(),
            seeks: Mutex::default(),
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(orderer.clone().accept(listener, tls));
        (orderer, address)
    }

    fn chain(&self, channel: &str) -> Arc<Chain> {
        let mut chains = self.chains.lock();
        let new = || {
            let chain = Arc::new(Chain::default());
            (0..self.empty_blocks).for_each(|_| chain.append(vec![]));
            chain
        };
        chains.entry(channel.to_owned()).or_insert_with(new).clone()
    }

    fn lacks(&self, channel: &str, number: u64) -> bool {
        self.faults.pruned == Some(number)
            || (self.faults.keeps_only_configs && !self.chain(channel).is_always_kept(number))
    }

    /// Replaces the chain of `channel`.
    pub fn set_blocks(&self, channel: &str, blocks: &[SealedBlock]) {
        let chain = self.chain(channel);
        *chain.blocks.lock() = blocks.to_vec();
        chain.height.send_replace(blocks.len());
    }

    /// Returns the blocks of channel `test`.
    pub fn blocks(&self) -> Vec<SealedBlock> {
        self.blocks_of(CHANNEL)
    }

    pub fn blocks_of(&self, channel: &str) -> Vec<SealedBlock> {
        self.chain(channel).blocks.lock().clone()
    }

    /// Appends a block to channel `test`.
    pub fn append(&self, entries: Vec<Bytes>) {
        self.chain(CHANNEL).append(entries);
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, tls: Option<TlsAcceptor>) {
        while let Ok((socket, _)) = listener.accept().await {
            let (orderer, tls) = (self.clone(), tls.clone());
            tokio::spawn(async move {
                match tls {
                    None => orderer.serve(socket).await,
                    Some(tls) => {
                        if let Ok(socket) = tls.accept(socket).await {
                            orderer.serve(socket).await;
                        }
                    }
                }
            });
        }
    }

    async fn serve(self: Arc<Self>, socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) {
        let service = hyper::service::service_fn(move |request: http::Request<hyper::body::Incoming>| {
            let orderer = self.clone();
            async move {
                let mut grpc = tonic::server::Grpc::new(RawCodec);
                let response = match request.uri().path() {
                    "/orderer.AtomicBroadcast/Broadcast" => grpc.streaming(Broadcast(orderer), request).await,
                    "/orderer.AtomicBroadcast/Deliver" | "/protos.Deliver/Deliver" => {
                        grpc.streaming(Deliver(orderer), request).await
                    }
                    "/ordain.Proofs/SignStatement" | "/grpc.health.v1.Health/Check" => {
                        Status::unimplemented("as in Fabric").into_http()
                    }
                    path => panic!("no method {path}"),
                };
                Ok::<_, std::convert::Infallible>(response)
            }
        });
        let _ = http2::Builder::new(TokioExecutor::new())
            .serve_connection(TokioIo::new(socket), service)
            .await;
    }

    /// Returns the response to one envelope, or `None` to break the stream.
    fn order(&self, index: u64, envelope: Bytes) -> Option<BroadcastResponse> {
        if self.faults.break_at == Some(index) {
            return None;
        }
        if self.faults.refuse_at == Some(index) {
            let (status, info) = self.faults.refuse_with.unwrap_or((403, "permission denied"));
            return Some(response(status, info));
        }
        let opened = Opened::open(envelope.clone());
        let copy = opened.as_ref().ok().map(|opened| &opened.envelope);
        self.heights
            .lock()
            .extend(copy.and_then(protos::Envelope::absent_below));
        let envelope = copy.map_or(envelope, |copy| copy.entry().clone());
        let chain = self.chain(&opened.map_or(CHANNEL.to_owned(), |opened| opened.channel_header.channel_id));
        let count = self.received.fetch_add(1, Ordering::SeqCst);
        if self.faults.lose != Some(count) {
            chain.append(vec![envelope.clone()]);
        }
        if self.faults.duplicate == Some(count) {
            chain.append(vec![envelope]);
        }
        if self.faults.break_behind == Some(index) {
            return None;
        }
        Some(response(200, ""))
    }

    fn deliver(&self, channel: &str, seek: SeekInfo) -> impl Stream<Item = Result<Bytes, Status>> + use<> {
        let chain = self.chain(channel);
        let height_max = self.faults.height_max.unwrap_or(usize::MAX);
        let height = (*chain.height.borrow()).min(height_max) as u64;
        let resolve = |position: Option<seek_position::Type>| match position {
            Some(seek_position::Type::Oldest(_)) => 0,
            Some(seek_position::Type::Newest(_)) => height - 1,
            Some(seek_position::Type::Specified(at)) => at.number,
            _ => height,
        };
        let start = resolve(seek.start.and_then(|at| at.r#type));
        let stop = resolve(seek.stop.and_then(|at| at.r#type));
        let breaks = self.faults.break_deliver_after;
        let pruned_below = self.faults.pruned_below.unwrap_or_default();
        let heights = chain.height.subscribe();
        stream::unfold(
            (chain, heights, start, 0),
            move |(chain, mut heights, next, sent)| async move {
                if breaks == Some(sent) {
                    return Some((Err(Status::unavailable("broken")), (chain, heights, next, sent)));
                }
                if next > stop {
                    let message = (next == stop + 1).then(|| Ok(status(200)))?;
                    return Some((message, (chain, heights, u64::MAX, sent)));
                }
                if (2..pruned_below).contains(&next) {
                    let missing = status(common::Status::NotFound as i32);
                    return Some((Ok(missing), (chain, heights, next, sent)));
                }
                let at = usize::try_from(next).unwrap();
                heights
                    .wait_for(|height| (*height).min(height_max) > at)
                    .await
                    .ok()?;
                let block = chain.blocks.lock()[at].clone();
                let message = [&block.deliver_frame_head()[..], block.bytes()].concat();
                Some((Ok(message.into()), (chain, heights, next + 1, sent + 1)))
            },
        )
    }
}

fn response(status: i32, info: &str) -> BroadcastResponse {
    BroadcastResponse {
        status,
        info: info.to_owned(),
    }
}

fn status(status: i32) -> Bytes {
    let response = DeliverResponse {
        r#type: Some(deliver_response::Type::Status(status)),
    };
    response.encode_to_vec().into()
}

struct Broadcast(Arc<FakeOrderer>);

impl tonic::server::StreamingService<Bytes> for Broadcast {
    type Response = Bytes;
    type ResponseStream = BoxStream<Bytes>;
    type Future = std::future::Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        let busy = &self.0.busy_streams;
        if busy
            .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1))
            .is_ok()
        {
            return std::future::ready(Err(Status::resource_exhausted(TOO_MANY_STREAMS)));
        }
        if request.metadata().contains_key(protos::idempotent::METADATA) {
            // Like Fabric, which finds no payload in the first request.
            let rejection = Bytes::from(response(400, "envelope has no payload").encode_to_vec());
            let messages = request.into_inner().take(1).map(move |_| Ok(rejection.clone()));
            return std::future::ready(Ok(Response::new(Box::pin(messages) as Self::ResponseStream)));
        }
        let level = request.metadata().get("x-acknowledge");
        let level = level.map(|value| value.to_str().unwrap().to_owned());
        self.0.acknowledge.lock().push(level);
        let orderer = self.0.clone();
        let responses = request.into_inner().enumerate().then(move |(index, message)| {
            let (orderer, index) = (orderer.clone(), index as u64);
            async move {
                if orderer.faults.silent_from.is_some_and(|from| index >= from) {
                    std::future::pending::<()>().await;
                }
                if let Some((_, delay)) = orderer.faults.stall_at.filter(|(at, _)| *at == index) {
                    tokio::time::sleep(delay).await;
                }
                message.map(|envelope| orderer.order(index, envelope))
            }
        });
        let copies = if self.0.faults.respond_twice { 2 } else { 1 };
        let responses = responses.flat_map(move |response| stream::iter(vec![response; copies]));
        let mut over = false;
        let responses = responses.take_while(move |response| {
            let should_continue = !over;
            over |= matches!(response, Ok(Some(response)) if response.status != 200);
            std::future::ready(should_continue)
        });
        let (code, reason) = self
            .0
            .faults
            .break_with
            .unwrap_or((Code::Unavailable as i32, "broken"));
        let messages = responses.map(move |response| {
            response?
                .map(|response| Bytes::from(response.encode_to_vec()))
                .ok_or_else(|| Status::new(code.into(), reason))
        });
        std::future::ready(Ok(Response::new(Box::pin(messages) as Self::ResponseStream)))
    }
}

struct Deliver(Arc<FakeOrderer>);

impl tonic::server::StreamingService<Bytes> for Deliver {
    type Response = Bytes;
    type ResponseStream = BoxStream<Bytes>;
    type Future = tonic::codegen::BoxFuture<Response<Self::ResponseStream>, Status>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        let orderer = self.0.clone();
        Box::pin(async move {
            let message = request.into_inner().message().await?;
            let opened = Opened::open(message.ok_or_else(|| Status::cancelled("no request"))?).unwrap();
            let channel = opened.channel_header.channel_id.clone();
            orderer.seeks.lock().push(opened.channel_header);
            let seek = SeekInfo::decode(opened.data).unwrap();
            let is_strict = seek.error_response != SeekErrorResponse::BestEffort as i32;
            let is_refused = is_strict && orderer.is_idle.load(Ordering::SeqCst);
            let unavailable = common::Status::ServiceUnavailable as i32;
            let start = seek.start.as_ref().and_then(|start| start.r#type.as_ref());
            let is_pruned = matches!(start, Some(seek_position::Type::Specified(at)) if orderer.lacks(&channel, at.number));
            let fixed = orderer
                .faults
                .deliver_status
                .or(is_pruned.then_some(common::Status::NotFound as i32))
                .or(is_refused.then_some(unavailable));
            let messages: Self::ResponseStream = match fixed {
                Some(fixed) => Box::pin(stream::iter([Ok(status(fixed))])),
                None => Box::pin(orderer.deliver(&channel, seek)),
            };
            Ok(Response::new(messages))
        })
    }
}

/// Fabric's message for a stream above its concurrency limit.
pub const TOO_MANY_STREAMS: &str = "too many broadcast preauth streams, exceeding concurrency limit (64)";

/// The default status of a rejection.
pub const FORBIDDEN: i32 = common::Status::Forbidden as i32;
