//! Tests that send requests over loopback to a fake registrar.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::ClusterStatus;
use futures::FutureExt;
use futures::future::BoxFuture;
use http_server::http1::serve;
use node_api::participation::recent::TrustedBlock;
use node_api::participation::{Relation, Status};
use parking_lot::Mutex;
use prost::Message;
use protos::wire::common::{Block, BlockData, BlockHeader};
use protos::{BlockNumber, ChannelId, ConsenterId, Height, SealedBlock};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::cause::cause;
use crate::config::Listen;
use crate::multichannel::error::{JoinError, RemoveError, UpdateError};
use crate::multichannel::retention::{Acceptance, PruneError, PruneReport, PruneRequest};
use crate::tls::testing::{Authority, Files, client};
use crate::tls::{Acceptor, Incoming, bind};

mod changes;
mod reads;

const LIMIT: Duration = Duration::from_secs(5);
const BODY_BYTES_MAX: usize = 4_096;
const UPDATE: &[u8] = b"an update";

/// A registrar whose channels and errors are set by the test.
#[derive(Default)]
struct Fake {
    channels: Mutex<Vec<ChannelInfo>>,
    join_error: Option<JoinError>,
    fetch_error: Option<FetchError>,
    update_error: Option<UpdateError>,
    fetched: Mutex<Option<BlockChoice>>,
}

fn block() -> Block {
    Block {
        header: Some(BlockHeader {
            number: 3,
            ..BlockHeader::default()
        }),
        data: Some(BlockData::default()),
        metadata: None,
    }
}

fn channel(name: &str) -> ChannelInfo {
    ChannelInfo {
        name: ChannelId::parse(name).expect("a name"),
        relation: Relation::Consenter,
        status: Status::Active,
        height: Height(1),
        consensus: None,
        reason: None,
        retention: None,
    }
}

impl Registrar for Fake {
    fn prune(
        &self,
        _: &ChannelId,
        _: PruneRequest,
    ) -> Option<BoxFuture<'_, Result<PruneReport, PruneError>>> {
        None
    }

    fn rebuild_archive(&self, _: &ChannelId) -> Option<BoxFuture<'_, Result<Acceptance, PruneError>>> {
        None
    }

    fn accept_archive(
        &self,
        _: &ChannelId,
        _: bool,
    ) -> Option<BoxFuture<'_, Result<Acceptance, PruneError>>> {
        None
    }

    fn channels(&self) -> Vec<ChannelId> {
        self.channels
            .lock()
            .iter()
            .map(|channel| channel.name.clone())
            .collect()
    }

    fn channel(&self, name: &ChannelId) -> Option<ChannelInfo> {
        self.channels
            .lock()
            .iter()
            .find(|channel| channel.name == *name)
            .cloned()
    }

    fn join(&self, received: Block) -> BoxFuture<'_, Result<ChannelInfo, JoinError>> {
        assert_eq!(received, block());
        let outcome = self.join_error.clone().map_or_else(|| Ok(channel("ch1")), Err);
        async move { outcome }.boxed()
    }

    fn join_recent(
        &self,
        received: Block,
        _: Option<TrustedBlock>,
    ) -> BoxFuture<'_, Result<ChannelInfo, JoinError>> {
        self.join(received)
    }

    fn update(&self, envelope: Bytes) -> BoxFuture<'_, Result<ChannelInfo, UpdateError>> {
        assert_eq!(envelope, UPDATE);
        let outcome = self.update_error.clone().map_or_else(|| Ok(channel("ch1")), Err);
        async move { outcome }.boxed()
    }

    fn remove<'a>(
        &'a self,
        channel: &'a ChannelId,
        _: crate::multichannel::saved::OnRemoval,
    ) -> BoxFuture<'a, Result<(), RemoveError>> {
        let mut channels = self.channels.lock();
        let before = channels.len();
        channels.retain(|info| info.name != *channel);
        let removed = match (before > channels.len(), channel.as_str()) {
            (true, "stuck") => Err(RemoveError::Failed(cause("disk"))),
            (true, "going") => Err(RemoveError::Pending),
            (true, _) => Ok(()),
            (false, _) => Err(RemoveError::NoChannel),
        };
        async move { removed }.boxed()
    }

    fn block<'a>(
        &'a self,
        _: &'a ChannelId,
        choice: BlockChoice,
    ) -> BoxFuture<'a, Result<SealedBlock, FetchError>> {
        *self.fetched.lock() = Some(choice);
        let sealed = SealedBlock::seal(&block()).expect("a block");
        let outcome = self.fetch_error.clone().map_or(Ok(sealed), Err);
        async move { outcome }.boxed()
    }
}

/// A parsed HTTP response.
struct Reply {
    status: u16,
    head: String,
    body: Vec<u8>,
}

impl Reply {
    fn header(&self, name: &str) -> Option<&str> {
        let lines = self.head.lines().skip(1).filter_map(|line| line.split_once(": "));
        lines
            .into_iter()
            .find(|(found, _)| found.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }

    fn text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("text")
    }
}

async fn loopback() -> tokio::net::TcpListener {
    let any = Listen {
        host: "127.0.0.1".to_owned(),
        port: 0,
    };
    bind(&any).await.expect("a port")
}

async fn start(fake: Fake) -> (SocketAddr, Arc<Fake>) {
    let registrar = Arc::new(fake);
    let plain = Acceptor::for_http(None, LIMIT).expect("plain");
    let incoming = Incoming::new(loopback().await, plain).expect("a listener");
    let addr = incoming.local_addr();
    let router = router(Arc::clone(&registrar), BODY_BYTES_MAX);
    tokio::spawn(serve(incoming, router, CancellationToken::new()));
    (addr, registrar)
}

struct NoKeys;

impl super::keys::NodeKeys for NoKeys {
    fn status(&self) -> Result<node_api::participation::keys::KeyStatus, super::keys::KeyError> {
        Err(super::keys::KeyError::Stopping)
    }

    fn switch_tls(
        &self,
        _: &node_api::participation::keys::TlsCertificates,
    ) -> Result<(), super::keys::KeyError> {
        Err(super::keys::KeyError::Stopping)
    }
}

#[tokio::test]
async fn reference_lists_every_route_and_method() {
    let routes =
        router(Arc::new(Fake::default()), BODY_BYTES_MAX).merge(super::keys::router(Arc::new(NoKeys)));
    // Only the debug output of a router lists its paths.
    let debug = format!("{routes:?}");
    let plain = Acceptor::for_http(None, LIMIT).expect("plain");
    let incoming = Incoming::new(loopback().await, plain).expect("a listener");
    let addr = incoming.local_addr();
    tokio::spawn(serve(incoming, routes, CancellationToken::new()));

    let mut served = std::collections::BTreeSet::new();
    let is_resource = |text: &&str| text.starts_with("/participation/v1/") && !text.ends_with('/');
    for path in debug.split('"').filter(is_resource) {
        let head = format!("PATCH {} HTTP/1.1", path.replace(['{', '}'], ""));
        let reply = send(addr, &head, b"").await;
        let methods = reply.header("allow").expect("the allowed methods").split(", ");
        served.extend(methods.map(|method| format!("`{method} {path}`")));
    }
    let page = include_str!("../../../../../docs/reference/admin-api.md");
    let routes = page
        .lines()
        .filter(|line| line.starts_with('`') && line.ends_with('`') && line.contains(" /"));
    assert_eq!(served, routes.map(str::to_owned).collect());
}

/// Sends `head` (request line and headers, separated by `\n`) and `body` on a new connection.
async fn send(to: SocketAddr, head: &str, body: &[u8]) -> Reply {
    let mut stream = TcpStream::connect(to).await.expect("a connection");
    let head = format!(
        "{head}\nHost: x\nConnection: close\nContent-Length: {}\n\n",
        body.len()
    );
    stream
        .write_all(head.replace('\n', "\r\n").as_bytes())
        .await
        .expect("sent");
    stream.write_all(body).await.expect("sent");
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.expect("an answer");
    parse(&response)
}

fn parse(response: &[u8]) -> Reply {
    let end = response
        .windows(4)
        .position(|part| part == b"\r\n\r\n")
        .expect("a head");
    let head = String::from_utf8(response[..end].to_vec()).expect("text");
    Reply {
        status: head
            .split(' ')
            .nth(1)
            .expect("a status")
            .parse()
            .expect("a number"),
        head,
        body: response[end + 4..].to_vec(),
    }
}

async fn get(to: SocketAddr, path: &str) -> Reply {
    send(to, &format!("GET {path} HTTP/1.1"), b"").await
}

const POST: &str = "POST /participation/v1/channels HTTP/1.1\nContent-Type: multipart/form-data; boundary=xx";

/// Builds a multipart form with boundary `xx`. Each part is a `(key, is_file, content)` tuple.
fn form(parts: &[(&str, bool, &[u8])]) -> Vec<u8> {
    let mut body = Vec::new();
    for (key, is_file, content) in parts {
        let file = if *is_file { "; filename=\"a.block\"" } else { "" };
        let head = format!("--xx\r\nContent-Disposition: form-data; name=\"{key}\"{file}\r\n\r\n");
        body.extend(head.bytes());
        body.extend(*content);
        body.extend(b"\r\n");
    }
    body.extend(b"--xx--\r\n");
    body
}

fn join_form() -> Vec<u8> {
    form(&[("config-block", true, &block().encode_to_vec())])
}

#[tokio::test]
async fn unsupported_method_lists_the_allowed_methods() {
    let (addr, _) = start(Fake::default()).await;
    for (method, path, allow) in [
        ("PATCH", "/participation/v1/channels", "GET, POST, PUT"),
        ("HEAD", "/participation/v1/channels", "GET, POST, PUT"),
        ("POST", "/participation/v1/channels/ch1", "GET, DELETE"),
        ("PUT", "/participation/v1/channels/ch1/blocks/1", "GET"),
    ] {
        let reply = send(addr, &format!("{method} {path} HTTP/1.1"), b"").await;
        assert_eq!(
            (reply.status, reply.header("Allow")),
            (405, Some(allow)),
            "{method} {path}"
        );
        if method != "HEAD" {
            let expected = format!("{{\"error\":\"invalid request method: {method}\"}}\n");
            assert_eq!(reply.text(), expected);
        }
    }
}

#[tokio::test]
async fn client_must_accept_json() {
    let (addr, _) = start(Fake::default()).await;
    let asks = async |accept: &str, path: &str| {
        send(addr, &format!("GET {path} HTTP/1.1\nAccept: {accept}"), b"").await
    };
    for accept in ["application/json", "text/html, application/*;q=0.8", "*/*"] {
        assert_eq!(
            asks(accept, "/participation/v1/channels").await.status,
            200,
            "{accept}"
        );
    }
    for path in ["", "/ch1", "/ch1/blocks/newest"] {
        let reply = asks("text/html", &format!("/participation/v1/channels{path}")).await;
        let expected = "{\"error\":\"response Content-Type is application/json only\"}\n";
        assert_eq!((reply.status, reply.text()), (406, expected));
    }
}

#[tokio::test]
async fn root_redirects_to_list_and_other_paths_are_404() {
    let (addr, _) = start(Fake::default()).await;
    let reply = get(addr, "/participation/v1").await;
    assert_eq!(
        (reply.status, reply.header("Location")),
        (307, Some("/participation/v1/"))
    );
    let reply = get(addr, "/participation/v1/").await;
    assert_eq!(
        (reply.status, reply.header("Location")),
        (302, Some("/participation/v1/channels"))
    );
    let reply = get(addr, "/metrics").await;
    assert_eq!((reply.status, reply.text()), (404, "404 page not found\n"));
    assert_eq!(reply.header("Content-Type"), Some("text/plain; charset=utf-8"));
}

#[tokio::test]
async fn client_request_id_is_echoed() {
    let (addr, _) = start(Fake::default()).await;
    let head = "GET /participation/v1/channels HTTP/1.1\nX-Request-Id: mine";
    assert_eq!(send(addr, head, b"").await.header("X-Request-Id"), Some("mine"));
}

#[tokio::test]
async fn tls_serves_only_clients_of_the_trusted_ca() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let files = Files::new(&ours.issue("server"));
    let acceptor = Acceptor::for_http(Some(&files.settings(true, &[ours.pem()])), LIMIT).expect("good files");
    let incoming = Incoming::new(loopback().await, acceptor).expect("a listener");
    let addr = incoming.local_addr();
    let router = router(Arc::new(Fake::default()), BODY_BYTES_MAX);
    tokio::spawn(serve(incoming, router, CancellationToken::new()));

    let ask = async |pair: Option<crate::tls::testing::Pair>| {
        let tcp = TcpStream::connect(addr).await?;
        let name = rustls::pki_types::ServerName::try_from("localhost").expect("a name");
        let mut stream = client(&ours, pair.as_ref()).connect(name, tcp).await?;
        let request = b"GET /participation/v1/channels HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
        stream.write_all(request).await?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await?;
        std::io::Result::Ok(response)
    };
    let response = ask(Some(ours.issue("admin"))).await.expect("an answer");
    assert_eq!(parse(&response).status, 200);
    assert!(ask(None).await.is_err());
    assert!(ask(Some(theirs.issue("stranger"))).await.is_err());
}

#[tokio::test]
async fn stopping_ends_idle_connections_and_closes_the_port() {
    let plain = Acceptor::for_http(None, LIMIT).expect("plain");
    let incoming = Incoming::new(loopback().await, plain).expect("a listener");
    let addr = incoming.local_addr();
    let stop = CancellationToken::new();
    let router = router(Arc::new(Fake::default()), BODY_BYTES_MAX);
    let server = tokio::spawn(serve(incoming, router, stop.clone()));

    let mut idle = TcpStream::connect(addr).await.expect("a connection");
    idle.write_all(b"GET /participation/v1/channels HTTP/1.1\r\nHost: x\r\n\r\n")
        .await
        .expect("sent");
    assert!(idle.read(&mut [0; 4_096]).await.expect("an answer") > 0);
    stop.cancel();
    let ended = tokio::time::timeout(Duration::from_secs(2), server).await;
    ended.expect("in time").expect("no panic");
    assert_eq!(idle.read(&mut [0; 16]).await.expect("a close"), 0);
    assert!(TcpStream::connect(addr).await.is_err());
}
