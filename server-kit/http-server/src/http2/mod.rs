//! Serves the HTTP/2 connections of gRPC listeners, each in its own task, with limits and a common shutdown.

mod call;
mod connection;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::Body;
use metrics::grpc::OpenConnection;
use settings::Keepalive;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::ended;
use crate::guarded::ClientLimits;
use crate::tls::{Connection, Incoming, Peer};

pub use call::RequestBody;

/// Grace period for in-flight calls during shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for rejecting a connection that exceeds the limit.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Handles the calls of a listener.
pub trait Serve: Clone + Send + Sync + 'static {
    type Body: Body<Data = Bytes> + Send + 'static;

    fn serve(
        &self,
        request: Request<RequestBody>,
        peer: &Peer,
    ) -> impl Future<Output = Response<Self::Body>> + Send;

    /// Returns the response to the first call on a connection that exceeds the limit.
    fn too_many_connections(&self) -> Response<Self::Body>;

    /// Whether a connection from `peer` is served even if it exceeds the limit.
    fn is_essential(&self, _peer: &Peer) -> bool {
        false
    }

    /// Counts a connection as open until the returned guard is dropped.
    fn connected(&self) -> OpenConnection;
}

#[derive(Clone, Debug)]
pub struct Http2 {
    pub keepalive: Keepalive,
    /// Maximum number of concurrent calls per connection.
    pub streams_max: u32,
    pub client_limits: ClientLimits,
}

/// Serves connections until `stop` is cancelled, and then gives running calls a short time to finish. Each connection
/// runs as a task in `connections`. The listener is closed when this function returns.
pub async fn serve(
    mut incoming: Incoming,
    http2: Http2,
    routes: impl Serve,
    connections: TaskTracker,
    stop: CancellationToken,
) {
    loop {
        tokio::select! {
            () = stop.cancelled() => break,
            next = incoming.accept() => match next {
                Some(connection) if connection.is_surplus() && !routes.is_essential(connection.peer()) => {
                    connections.spawn(refuse_connection(connection, http2.clone(), routes.clone()));
                }
                Some(connection) => {
                    connections.spawn(serve_connection(connection, http2.clone(), routes.clone(), stop.clone()));
                }
                None => break,
            },
        }
    }
    drop(incoming);
    if !ended(&connections, DRAIN_TIMEOUT).await {
        tracing::info!("aborted in-flight calls after {DRAIN_TIMEOUT:?}");
    }
}

async fn serve_connection(
    connection: Connection,
    settings: Http2,
    routes: impl Serve,
    stop: CancellationToken,
) {
    let _open = routes.connected();
    let peer = connection.peer().clone();
    let address = peer.remote_addr;
    // Use a single `Arc`, so that each call updates only one reference count.
    let shared = Arc::new((routes, peer));
    let handler = move |request| {
        let shared = Arc::clone(&shared);
        async move { shared.0.serve(request, &shared.1).await }
    };
    if let Err(error) = connection::run(connection, &settings, handler, stop.cancelled()).await {
        tracing::debug!("connection from {address} ended: {error}");
    }
}

/// Rejects the first call on a connection that exceeds the limit, and closes the connection. Clients then retry or use
/// another node.
async fn refuse_connection(connection: Connection, settings: Http2, routes: impl Serve) {
    let address = connection.peer().remote_addr;
    tracing::debug!("refusing the connection from {address}: too many connections");
    let refused = Notify::new();
    let handler = |_| {
        refused.notify_one();
        std::future::ready(routes.too_many_connections())
    };
    let refusing = connection::run(connection, &settings, handler, refused.notified());
    // A client that sends no call needs no response.
    let _ = tokio::time::timeout(REFUSAL_TIMEOUT, refusing).await;
}
