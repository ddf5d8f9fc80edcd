//! Sends the messages of one lane over one connection, reopening the `Step` stream as needed.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::transport::MessageKind;
use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, SendStream};
use http::{HeaderMap, Method, Request, Uri, Version};
use ordain_tls::TlsSession;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

use super::LOGGER;
use super::backoff::StreamBackoff;
use super::lane::Lane;
use super::link::Shared;
use super::message::Outgoing;

/// Size of each write to HTTP/2, small enough to observe progress on a long message.
const SLICE_BYTES: usize = 128 << 10;

/// The connection accepts no more streams: it is broken or exhausted.
pub(super) struct StreamsExhausted;

/// A peer that has called within this time may soon accept a stream that it rejected.
const RECENT: Duration = Duration::from_secs(2);

/// A stream that stays open this long counts as accepted.
const STABLE_STREAM_AGE: Duration = Duration::from_secs(1);

enum CloseReason {
    Closed,
    Connection,
    ByPeer(Status),
    /// The peer has stopped reading.
    Stalled,
}

/// Serves `lane` until it is closed or the connection accepts no more streams.
pub(super) async fn serve(
    lane: Arc<Lane>,
    requests: SendRequest<Bytes>,
    session: TlsSession,
    link: Arc<Shared>,
) -> Result<(), StreamsExhausted> {
    let _working = lane.count_worker();
    let mut backoff = StreamBackoff::new();
    let mut stall_timeout = initial_stall_timeout(&lane, &link);
    loop {
        lane.wanted().await;
        if lane.is_closed() {
            link.set_refused(lane.channel(), false);
            return Ok(());
        }
        let started_at = Instant::now();
        let ended = run_stream(&lane, requests.clone(), &session, &link, stall_timeout).await;
        let reason = match ended {
            CloseReason::Closed => {
                link.set_refused(lane.channel(), false);
                return Ok(());
            }
            CloseReason::Connection => return Err(StreamsExhausted),
            CloseReason::ByPeer(status) => {
                link.set_refused(lane.channel(), true);
                format!("{} ({})", status.message(), status.code())
            }
            CloseReason::Stalled => {
                link.counters.count_stalled();
                let reason = format!("the peer has not read any data for {stall_timeout:?}");
                // Buffers on the path free their space in steps of megabytes, which can take longer on a slow link.
                stall_timeout = stall_timeout.saturating_mul(2);
                reason
            }
        };
        lane.ended(true);
        log_refusal(&lane, &link, &reason);
        back_off(&mut backoff, started_at.elapsed(), link.last_call()).await;
        lane.ready_again();
    }
}

/// Waits before reopening a stream that lasted `lived`. The delay is short if the peer has called recently, since it
/// may be joining the channel.
async fn back_off(
    backoff: &mut StreamBackoff,
    lived: Duration,
    mut last_call: watch::Receiver<Option<Instant>>,
) {
    let is_recent =
        |last_call: &Option<Instant>| last_call.is_some_and(|last_call| last_call.elapsed() < RECENT);
    let shortest = StreamBackoff::SHORTEST;
    tokio::time::sleep(shortest).await;
    let rest = backoff.next(lived).saturating_sub(shortest);
    tokio::select! {
        () = tokio::time::sleep(rest) => {}
        Ok(_) = last_call.wait_for(is_recent) => {}
    }
}

/// Logs a rejection. No action is needed if the peer does not know the channel yet, or no longer knows this node.
fn log_refusal(lane: &Lane, link: &Shared, reason: &str) {
    let text = format!(
        "Stream to consenter {} at {} ended: {reason} channel={}",
        lane.to(),
        link.target,
        lane.channel()
    );
    let now = std::time::Instant::now();
    if link.messages.admit(text.clone(), now).is_some() {
        tracing::info!(target: LOGGER, "{text}");
    } else {
        tracing::debug!(target: LOGGER, "{text}");
    }
}

async fn run_stream(
    lane: &Lane,
    requests: SendRequest<Bytes>,
    session: &TlsSession,
    link: &Shared,
    stall_timeout: Duration,
) -> CloseReason {
    let Ok(mut requests) = requests.ready().await else {
        return CloseReason::Connection;
    };
    let Some(opening) = lane.protocol().opening(lane.to(), lane.channel(), session) else {
        return CloseReason::Connection;
    };
    let request = request(&link.authority, lane.protocol().path());
    let Ok((response, mut body)) = requests.send_request(request, false) else {
        return CloseReason::Connection;
    };
    lane.opened();
    let _open = lane.stream_opened();
    tokio::select! {
        biased;
        ended = wait_for_close(response) => ended,
        ended = last(lane, link) => ended,
        ended = write(lane, opening, &mut body, stall_timeout) => {
            match ended {
                CloseReason::Stalled => body.send_reset(Reason::CANCEL),
                // Fails if the stream has ended.
                CloseReason::Closed => drop(body.send_data(Bytes::new(), true)),
                CloseReason::Connection | CloseReason::ByPeer(_) => {}
            }
            ended
        }
    }
}

/// Clears the rejected flag once the stream is stable. Never completes.
async fn last(lane: &Lane, link: &Shared) -> CloseReason {
    tokio::time::sleep(STABLE_STREAM_AGE).await;
    link.set_refused(lane.channel(), false);
    std::future::pending().await
}

/// Returns the initial stall timeout. Submit streams have none: a leader that cannot order stops reading envelopes, and closing
/// the stream would lose those in flight. Raft and the connection detect a dead leader.
fn initial_stall_timeout(lane: &Lane, link: &Shared) -> Duration {
    match lane.kind() {
        MessageKind::Submit => Duration::MAX,
        MessageKind::Heartbeat | MessageKind::Append => link.settings.rpc_timeout,
    }
}

pub(super) fn request(authority: &Uri, path: &'static str) -> Request<()> {
    let mut request = Request::new(());
    *request.method_mut() = Method::POST;
    *request.version_mut() = Version::HTTP_2;
    let mut parts = authority.clone().into_parts();
    parts.path_and_query = Some(http::uri::PathAndQuery::from_static(path));
    if let Ok(uri) = Uri::from_parts(parts) {
        *request.uri_mut() = uri;
    }
    let headers = request.headers_mut();
    headers.insert(
        http::header::CONTENT_TYPE,
        http::HeaderValue::from_static("application/grpc"),
    );
    headers.insert(http::header::TE, http::HeaderValue::from_static("trailers"));
    request
}

/// Completes when the peer closes the stream. The peer sends nothing else on it.
async fn wait_for_close(response: ResponseFuture) -> CloseReason {
    match read_response(response).await {
        Ok(status) => CloseReason::ByPeer(status),
        Err(error) if error.is_io() || error.is_go_away() => CloseReason::Connection,
        Err(error) => CloseReason::ByPeer(Status::cancelled(error.to_string())),
    }
}

async fn read_response(response: ResponseFuture) -> Result<Status, h2::Error> {
    let response = response.await?;
    let http_status = response.status();
    if let Some(status) = status_in(response.headers()) {
        return Ok(status);
    }
    let mut body = response.into_body();
    while let Some(chunk) = body.data().await {
        let taken = chunk?.len();
        body.flow_control().release_capacity(taken)?;
    }
    let trailers = body.trailers().await?;
    Ok(trailers.as_ref().and_then(status_in).unwrap_or_else(|| {
        Status::unknown(format!(
            "stream ended without a gRPC status (HTTP status {http_status})"
        ))
    }))
}

fn status_in(headers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(headers)
}

/// Sends `opening`, followed by the lane's messages.
async fn write(lane: &Lane, opening: Bytes, body: &mut SendStream<Bytes>, timeout: Duration) -> CloseReason {
    if let Err(ended) = send(body, opening, timeout).await {
        return ended;
    }
    let mut outgoing = Outgoing::default();
    loop {
        if !lane.take(&mut outgoing).await {
            return CloseReason::Closed;
        }
        let (count, started_at) = (outgoing.count(), Instant::now());
        for piece in outgoing.take() {
            if let Err(ended) = send(body, piece, timeout).await {
                return ended;
            }
        }
        lane.sent(count, started_at.elapsed());
    }
}

/// Writes `piece` as flow control permits. `timeout` applies to each write, not to the total.
async fn send(body: &mut SendStream<Bytes>, mut piece: Bytes, timeout: Duration) -> Result<(), CloseReason> {
    while !piece.is_empty() {
        body.reserve_capacity(piece.len().min(SLICE_BYTES));
        if body.capacity() == 0 {
            let capacity = poll_fn(|context| body.poll_capacity(context));
            match tokio::time::timeout(timeout, capacity).await {
                Ok(Some(Ok(_))) => continue,
                // The concurrently awaited response reports the cause.
                Ok(Some(Err(_)) | None) => std::future::pending().await,
                Err(_) => return Err(CloseReason::Stalled),
            }
        }
        let slice = piece.split_to(body.capacity().min(piece.len()));
        if body.send_data(slice, false).is_err() {
            std::future::pending::<()>().await;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use http::header::USER_AGENT;

    use super::*;
    use crate::cluster::STEP;

    /// Otherwise peers would treat this node as another implementation and never resend envelopes to it.
    #[test]
    fn request_has_no_user_agent() {
        let request = request(&Uri::from_static("https://o1:7050/"), STEP);
        assert!(!request.headers().contains_key(USER_AGENT));
    }
}
