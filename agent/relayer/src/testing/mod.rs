//! Test fixtures: a channel with manually driven beats, and loopback servers.
//!
//! | file | contents |
//! |---|---|
//! | `channel` | the sessions, claims and challenges that the miner and the gateway need |
//! | `server` | the back end of a service |

mod channel;
mod server;

use std::net::SocketAddr;

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use services::AccountKey;
use services::wire::relay::{Request as Signing, SessionHeader};
use tokio::net::TcpSocket;
use tokio_util::sync::CancellationToken;

use crate::relay::{PayloadHash, RELAY, RelayRequest};
use crate::web::Body;
use crate::web::body::whole;
use crate::web::calls::{CallError, Caller, Timeouts};
use crate::web::reach::AllowedTargets;

pub(crate) use channel::{ASSET, BOND, OWNER, PRICE, SERVICE, TAG, TestChannel};
pub(crate) use server::{TestServer, WORDS, serving_nothing};

thread_local! {
    /// Each test has its own runtime, and therefore its own connections.
    static CALLER: Caller = Caller::new(Timeouts::default(), &[], AllowedTargets::Anywhere).unwrap();
}

/// Returns the key of the paying account.
pub(crate) fn application() -> AccountKey {
    AccountKey::from_seed([1; 32])
}

/// Returns the key of the serving account.
pub(crate) fn supplier() -> AccountKey {
    AccountKey::from_seed([2; 32])
}

/// Builds a request for the supplier, signed by the application.
pub(crate) fn sign(
    session: &SessionHeader,
    number: u64,
    (method, url): (&Method, &str),
    body: &[u8],
) -> RelayRequest {
    let mut hash = PayloadHash::of_request(method, &url.parse().unwrap());
    hash.add(body);
    let request = Signing {
        session: session.id.clone(),
        supplier: supplier().account().to_bytes(),
        number,
        payload_hash: Bytes::copy_from_slice(&hash.end()),
    };
    RelayRequest::sign(&application(), &TAG, request)
}

/// Sends an HTTP request, with the signed request in its header if one is given.
pub(crate) async fn send_request(
    (method, url): (&Method, &str),
    body: impl Into<Bytes>,
    signed: Option<&RelayRequest>,
) -> Result<Response<Incoming>, CallError> {
    let mut request = Request::new(whole(body));
    *request.method_mut() = method.clone();
    *request.uri_mut() = url.parse().unwrap();
    request.headers_mut().insert("te", "trailers".parse().unwrap());
    if let Some(signed) = signed {
        request.headers_mut().insert(&RELAY, signed.header());
    }
    send(request).await
}

pub(crate) async fn send(request: Request<Body>) -> Result<Response<Incoming>, CallError> {
    let is_sent = CancellationToken::new();
    is_sent.cancel();
    CALLER.with(Caller::clone).call(request, &is_sent).await
}

/// Reads the whole body. Returns `None` if it was aborted.
pub(crate) async fn read(response: Response<Incoming>) -> Option<Bytes> {
    let body = response.into_body().collect().await.ok()?;
    Some(body.to_bytes())
}

/// Reserves an address that refuses connections until the socket starts listening.
pub(crate) fn refusing() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

/// Advances the clock once a back end has received a request, so that its response timeout expires.
pub(crate) async fn advance_after_request(has_arrived: impl Fn() -> bool, time: std::time::Duration) {
    wait_until("the request arrives", async || has_arrived()).await;
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

/// Polls `is_so` until it returns `true`, with a timeout of a few seconds.
pub(crate) async fn wait_until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let polling = async {
        while !is_so().await {
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    };
    let limit = std::time::Duration::from_secs(30);
    let found = tokio::time::timeout(limit, polling).await;
    assert!(found.is_ok(), "{what}: not within {limit:?}");
}
