//! Serves the HTTP/2 connections of gRPC listeners: one task for each, with limits, stopped together.

use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::{Body, Incoming as RequestBody};
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use metrics::grpc::OpenConnection;
use settings::Keepalive;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::corked::Corked;
use crate::ended;
use crate::guarded::{ClientLimits, LimitedConnection};
use crate::tls::{Connection, Incoming, Peer};

/// Flow control window of a stream. It limits the memory for a stream whose handler waits; with a round trip of 50 ms it
/// still allows 20 MiB/s.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// Flow control window of a connection. Larger than that of a stream, so that waiting handlers do not block other streams.
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;
/// Largest HTTP/2 frame. Messages within one frame are not copied.
const FRAME_BYTES_MAX: u32 = 64 << 10;
/// Bytes of replies buffered for one stream before its handler waits.
const SEND_BUFFER_BYTES: usize = 1 << 20;
/// Longest time for running calls after the listener was asked to stop.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(2);
/// Longest time to refuse a connection above the limit.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Handles the calls of a listener.
pub trait Serve: Clone + Send + Sync + 'static {
    type Body: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static;

    fn serve(
        &self,
        request: Request<RequestBody>,
        peer: &Peer,
    ) -> impl Future<Output = Response<Self::Body>> + Send;

    /// The answer to the first call of a connection above the limit.
    fn too_many_connections(&self) -> Response<Self::Body>;

    /// Counts a connection until the result is dropped.
    fn connected(&self) -> OpenConnection;
}

#[derive(Clone, Debug)]
pub struct Http2 {
    pub keepalive: Keepalive,
    /// Concurrent calls on one connection.
    pub streams_max: u32,
    pub client_limits: ClientLimits,
}

impl Http2 {
    fn builder(&self) -> Builder<TokioExecutor> {
        let mut builder = Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_concurrent_streams(self.streams_max)
            .max_frame_size(FRAME_BYTES_MAX)
            .max_send_buf_size(SEND_BUFFER_BYTES)
            .keep_alive_interval(self.keepalive.server_interval)
            .keep_alive_timeout(self.keepalive.server_timeout);
        builder
    }
}

/// Serves connections until `stop`, and then lets running calls finish for a short time. Each connection is a task of
/// `connections`. The listener is closed when this returns.
pub async fn serve(
    mut incoming: Incoming,
    http2: Http2,
    routes: impl Serve,
    connections: TaskTracker,
    stop: CancellationToken,
) {
    let builder = http2.builder();
    loop {
        tokio::select! {
            () = stop.cancelled() => break,
            next = incoming.accept() => match next {
                Some(connection) if connection.is_surplus() => {
                    let client_limits = http2.client_limits.clone();
                    connections.spawn(refuse_connection(connection, builder.clone(), client_limits, routes.clone()));
                }
                Some(connection) => {
                    let client_limits = http2.client_limits.clone();
                    let serving =
                        serve_connection(connection, builder.clone(), client_limits, routes.clone(), stop.clone());
                    connections.spawn(serving);
                }
                None => break,
            },
        }
    }
    drop(incoming);
    if !ended(&connections, DRAIN_TIME_MAX).await {
        tracing::info!("calls still under way were cut off after {DRAIN_TIME_MAX:?}");
    }
}

async fn serve_connection(
    connection: Connection,
    builder: Builder<TokioExecutor>,
    client_limits: ClientLimits,
    routes: impl Serve,
    stop: CancellationToken,
) {
    let _open = routes.connected();
    let peer = connection.peer().clone();
    let address = peer.remote_addr;
    // One reference count for each call, not several.
    let shared = Arc::new((routes, peer));
    let service = service_fn(move |request: Request<RequestBody>| {
        let shared = Arc::clone(&shared);
        async move {
            let (routes, peer) = &*shared;
            Ok::<_, Infallible>(routes.serve(request, peer).await)
        }
    });
    let guarded = TokioIo::new(LimitedConnection::new(Corked::new(connection), client_limits));
    let mut serving = std::pin::pin!(builder.serve_connection(guarded, service));
    let outcome = tokio::select! {
        outcome = serving.as_mut() => outcome,
        () = stop.cancelled() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = outcome {
        tracing::debug!("connection from {address} ended: {error}");
    }
}

/// Refuses the first call of a connection above the limit, and closes it. Clients retry, or use another node.
async fn refuse_connection(
    connection: Connection,
    builder: Builder<TokioExecutor>,
    client_limits: ClientLimits,
    routes: impl Serve,
) {
    tracing::debug!(
        "no room for the connection from {}",
        connection.peer().remote_addr
    );
    let answered = Arc::new(Notify::new());
    let answering = Arc::clone(&answered);
    let service = service_fn(move |_: Request<RequestBody>| {
        answering.notify_one();
        let refusal = routes.too_many_connections();
        async move { Ok::<_, Infallible>(refusal) }
    });
    let guarded = TokioIo::new(LimitedConnection::new(Corked::new(connection), client_limits));
    let mut serving = std::pin::pin!(builder.serve_connection(guarded, service));
    let told = async {
        tokio::select! {
            ended = serving.as_mut() => drop(ended),
            () = answered.notified() => {
                serving.as_mut().graceful_shutdown();
                // The connection is over, with or without an error.
                drop(serving.await);
            }
        }
    };
    // A client that sends no call needs no answer.
    let _ = tokio::time::timeout(REFUSAL_TIMEOUT, told).await;
}
