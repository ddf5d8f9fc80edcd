//! One HTTP/2 connection: accepts calls, widens its windows on request, and pings an idle client.
//!
//! This module uses `h2` directly, because `hyper` cannot change the windows of an open connection.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use bytes::Bytes;
use futures::FutureExt as _;
use h2::server::Builder;
use h2::{Ping, PingPong};
use http::{Request, Response};
use hyper::body::Body;
use settings::Keepalive;

use super::Http2;
use super::call::{RequestBody, respond};
use crate::corked::Corked;
use crate::guarded::LimitedConnection;
use crate::tls::Connection;
use crate::window::{INITIAL, WIDE};

/// Largest HTTP/2 frame. Messages within one frame are not copied.
const FRAME_BYTES_MAX: u32 = 64 << 10;
const HEADER_BYTES_MAX: u32 = 16 << 10;
/// The number of response bytes buffered per stream before the handler must wait.
const SEND_BUFFER_BYTES: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error(transparent)]
    Http2(#[from] h2::Error),
    #[error("keepalive ping timed out")]
    PingTimeout,
    #[error("the peer has too many connections")]
    Closed,
}

/// Runs `handler` for each call, in a task of its own. After `stop`, accepts no new calls and returns when the running
/// ones have ended.
pub(super) async fn run<F, B>(
    connection: Connection,
    settings: &Http2,
    handler: impl Fn(Request<RequestBody>) -> F,
    stop: impl Future<Output = ()>,
) -> Result<(), ConnectionError>
where
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
{
    let window = connection.peer().window.clone();
    let io = LimitedConnection::new(Corked::new(connection), settings.client_limits.clone());
    let mut stop = pin!(stop.fuse());
    let mut connection = tokio::select! {
        connection = builder(settings).handshake(io) => connection?,
        () = &mut stop => return Ok(()),
    };
    let is_active = Arc::new(AtomicBool::new(false));
    let mut keepalive = pin!(ping_while_idle(
        connection.ping_pong(),
        &settings.keepalive,
        &is_active
    ));
    let mut widened = pin!(window.widened().fuse());
    let mut closed = pin!(window.closed());
    let mut must_widen = false;
    loop {
        let next_call = poll_fn(|context| {
            let next = connection.poll_accept(context);
            // This fails until the client has acknowledged the first SETTINGS frame, which wakes this task.
            if must_widen && next.is_pending() && connection.set_initial_window_size(WIDE.stream).is_ok() {
                must_widen = false;
                connection.set_target_window_size(WIDE.connection);
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            next
        });
        tokio::select! {
            next = next_call => {
                let Some((request, sender)) = next.transpose()? else {
                    return Ok(());
                };
                is_active.store(true, Ordering::Relaxed);
                let is_active = Arc::clone(&is_active);
                let request = request.map(|stream| RequestBody { stream, is_active });
                tokio::spawn(respond(handler(request), sender));
            }
            () = &mut widened => must_widen = true,
            () = &mut closed => return Err(ConnectionError::Closed),
            () = &mut stop => connection.graceful_shutdown(),
            error = &mut keepalive => return Err(error),
        }
    }
}

fn builder(settings: &Http2) -> Builder {
    let mut builder = Builder::new();
    builder
        .initial_window_size(INITIAL.stream)
        .initial_connection_window_size(INITIAL.connection)
        .max_concurrent_streams(settings.streams_max)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_send_buffer_size(SEND_BUFFER_BYTES);
    builder
}

/// Pings the client after each interval without input. Returns only if a ping fails.
async fn ping_while_idle(
    pings: Option<PingPong>,
    keepalive: &Keepalive,
    is_active: &AtomicBool,
) -> ConnectionError {
    let Some(mut pings) = pings else {
        return pending().await;
    };
    loop {
        tokio::time::sleep(keepalive.server_interval).await;
        if is_active.swap(false, Ordering::Relaxed) {
            continue;
        }
        match tokio::time::timeout(keepalive.server_timeout, pings.ping(Ping::opaque())).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return error.into(),
            Err(_) => return ConnectionError::PingTimeout,
        }
    }
}
