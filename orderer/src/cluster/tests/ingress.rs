//! Tests that bad incoming streams are rejected without affecting other streams.

use std::net::SocketAddr;

use bytes::Bytes;
use consensus::ReceiveError;
use consensus::transport::{ClusterMessage, MessageKind};
use http::Request;
use ordain_tls::{SharedStream, TlsSession};
use protos::{ConfigSeq, ConsenterId, Envelope};
use tokio_rustls::TlsConnector;
use tonic::{Code, Status};

use super::super::message::Outgoing;
use super::super::{RefusalReason, STEP};
use super::support::{Node, RECV_BYTES_MAX, World, consensus, text_of, until};
use crate::codec::framed;
use crate::tls::testing::{Pair, client};

/// Sends `body` on a new stream and returns the final status.
async fn call(to: SocketAddr, connector: &TlsConnector, path: &str, body: Vec<Bytes>) -> Status {
    call_as(&[], to, connector, path, body).await
}

/// Like `call`, with these user agents.
async fn call_as(
    names: &[&str],
    to: SocketAddr,
    connector: &TlsConnector,
    path: &str,
    body: Vec<Bytes>,
) -> Status {
    call_with(names, to, connector, path, |_| body).await
}

/// Like `call_as`, with a body that depends on the TLS session.
pub(super) async fn call_with(
    names: &[&str],
    to: SocketAddr,
    connector: &TlsConnector,
    path: &str,
    body: impl FnOnce(&TlsSession) -> Vec<Bytes>,
) -> Status {
    let tcp = tokio::net::TcpStream::connect(to).await.unwrap();
    let name = rustls::pki_types::ServerName::try_from("localhost").unwrap();
    let stream = SharedStream::new(connector.connect(name, tcp).await.unwrap());
    let body = body(&stream.session());
    let (mut requests, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    let mut request = Request::post(format!("https://localhost{path}"))
        .header("content-type", "application/grpc")
        .body(())
        .unwrap();
    for name in names {
        request.headers_mut().append("user-agent", name.parse().unwrap());
    }
    let (response, mut sending) = requests.send_request(request, false).unwrap();
    for bytes in body {
        sending.send_data(bytes, false).unwrap();
    }
    until(async {
        let response = response.await.unwrap();
        if let Some(status) = Status::from_header_map(response.headers()) {
            return status;
        }
        let mut body = response.into_body();
        while let Some(Ok(_)) = body.data().await {}
        let trailers = body.trailers().await.unwrap().unwrap();
        Status::from_header_map(&trailers).unwrap()
    })
    .await
}

fn message(channel: &str) -> Bytes {
    let mut outgoing = Outgoing::default();
    outgoing.push(channel, consensus(b"x", b""));
    outgoing.take().concat().into()
}

/// A node with channel `ch`, plus a certificate that authenticates as consenter 1.
struct Server {
    world: World,
    node: Node,
    member: Pair,
    transport: std::sync::Arc<dyn consensus::Transport>,
}

impl Server {
    async fn start() -> Self {
        let world = World::new();
        let (node, other) = (world.node(2).await, world.node(1).await);
        let transport = node.join("ch", &[&other]);
        Self {
            member: other.pair.clone(),
            world,
            node,
            transport,
        }
    }

    async fn call(&self, pair: Option<&Pair>, body: Vec<Bytes>) -> Status {
        let connector = client(&self.world.ca, pair);
        call(self.node.address, &connector, STEP, body).await
    }

    async fn expect(
        &self,
        pair: Option<&Pair>,
        body: Vec<Bytes>,
        code: Code,
        text: &str,
        reason: RefusalReason,
    ) {
        let counters = self.node.cluster.counters();
        let before = counters.refused(reason);
        let status = self.call(pair, body).await;
        assert_eq!(status.code(), code, "{status}");
        assert!(status.message().contains(text), "{status}");
        assert_eq!(counters.refused(reason), before + 1);
    }
}

#[tokio::test]
async fn non_consenter_is_rejected_and_counted() {
    let server = Server::start().await;
    let outsider = server.world.ca.issue("stranger");
    let member = Some(&server.member);
    server
        .expect(
            None,
            vec![message("ch")],
            Code::Unauthenticated,
            "no TLS certificate sent",
            RefusalReason::NoCertificate,
        )
        .await;
    server
        .expect(
            Some(&outsider),
            vec![message("ch")],
            Code::PermissionDenied,
            "certificate extracted from TLS connection isn't authorized",
            RefusalReason::NotAuthorized,
        )
        .await;
    server
        .expect(
            member,
            vec![message("nowhere")],
            Code::NotFound,
            "channel nowhere is not ordered by this node",
            RefusalReason::UnknownChannel,
        )
        .await;
}

#[tokio::test]
async fn invalid_message_is_rejected_and_counted() {
    let server = Server::start().await;
    let member = Some(&server.member);
    let garbage = framed(&[0xff, 0xff, 0xff]);
    let too_long = framed(&vec![0; RECV_BYTES_MAX + 1]).slice(..100);
    for (body, code, reason) in [
        (garbage, Code::InvalidArgument, RefusalReason::Undecodable),
        (framed(&[]), Code::InvalidArgument, RefusalReason::NeitherKind),
        (too_long, Code::ResourceExhausted, RefusalReason::TooLarge),
    ] {
        server.expect(member, vec![body], code, "", reason).await;
    }
}

#[tokio::test]
async fn unknown_caller_gets_no_large_message_memory() {
    let server = Server::start().await;
    let outsider = server.world.ca.issue("stranger");
    let large = framed(&vec![0; 1 << 20]).slice(..100);
    server
        .expect(
            Some(&outsider),
            vec![large],
            Code::ResourceExhausted,
            "larger than max",
            RefusalReason::TooLarge,
        )
        .await;
}

#[tokio::test]
async fn chain_rejection_closes_stream_but_full_inbox_does_not() {
    let mut server = Server::start().await;
    let member = server.member.clone();
    for (error, code, reason) in [
        (
            ReceiveError::Bad {
                reason: "odd".to_owned(),
            },
            Code::InvalidArgument,
            RefusalReason::Bad,
        ),
        (
            ReceiveError::Stopped,
            Code::Unavailable,
            RefusalReason::NotRunning,
        ),
        (
            ReceiveError::NoCluster { consenter: "solo" },
            Code::FailedPrecondition,
            RefusalReason::NotRunning,
        ),
    ] {
        let text = error.to_string();
        server.node.chains.set_result("ch", Err(error));
        server
            .expect(Some(&member), vec![message("ch")], code, &text, reason)
            .await;
    }
    server.node.chains.set_result("ch", Err(ReceiveError::Full));
    let world = &server.world;
    let connector = client(&world.ca, Some(&member));
    let mut open_call = Box::pin(call(server.node.address, &connector, STEP, vec![message("ch")]));
    tokio::select! {
        status = &mut open_call => panic!("the stream ended: {status}"),
        () = crate::testing::until(|| server.node.cluster.counters().inbox_full() > 0) => {}
    }
    let waiting = tokio::time::timeout(std::time::Duration::from_millis(200), open_call);
    assert!(waiting.await.is_err(), "the stream ended");
    assert_eq!(server.node.cluster.counters().inbox_full(), 1);
    server.node.chains.set_result("ch", Ok(()));
    server.call_until_taken(&member).await;
}

/// A node keeps its certificate when its software is replaced.
#[tokio::test]
async fn mark_support_follows_the_peers_last_user_agent() {
    let server = Server::start().await;
    let connector = client(&server.world.ca, Some(&server.member));
    for (names, takes_marks) in [(&["grpc-go/1.75.0"][..], false), (&[], true)] {
        let garbage = vec![framed(&[])]; // so that the call ends
        call_as(names, server.node.address, &connector, STEP, garbage).await;
        assert_eq!(server.transport.takes_marks(ConsenterId(1)), takes_marks);
    }
}

/// The sender has acknowledged these envelopes and does not retain them.
#[tokio::test]
async fn leaderless_stream_closes_after_last_unmarked_envelope() {
    let mut server = Server::start().await;
    let member = server.member.clone();
    let reason = "an election is in progress".to_owned();
    server
        .node
        .chains
        .set_result("ch", Err(ReceiveError::NoLeader { reason }));
    let envelope = ClusterMessage::Submit {
        envelope: Envelope::from_received(vec![0x0a, 1, b'p', 0x12, 1, b's'].into()).unwrap(),
        config_seq: ConfigSeq(0),
        mark: None,
    };
    let mut outgoing = Outgoing::default();
    (0..100).for_each(|_| outgoing.push("ch", envelope.clone()));
    let body = vec![outgoing.take().concat().into()];
    let (code, text) = (Code::Unavailable, "no Raft leader: an election is in progress");
    server
        .expect(Some(&member), body, code, text, RefusalReason::NoLeader)
        .await;
    for _ in 0..100 {
        assert_eq!(server.node.next("ch").await.1, envelope);
    }
}

impl Server {
    async fn call_until_taken(&mut self, member: &Pair) {
        let connector = client(&self.world.ca, Some(member));
        let sending = call(self.node.address, &connector, STEP, vec![message("ch")]);
        tokio::select! {
            status = sending => panic!("the stream ended: {status}"),
            (from, found) = self.node.next("ch") => {
                assert_eq!((from.0, &text_of(&found)[..]), (1, &b"x"[..]));
            }
        }
    }
}

#[tokio::test]
async fn removed_peer_is_rejected_without_affecting_others() {
    let world = World::new();
    let mut node = world.node(3).await;
    let (stays, removed) = (world.node(1).await, world.node(2).await);
    let receiver = node.join("ch", &[&stays, &removed]);
    let senders = [stays.join("ch", &[&node]), removed.join("ch", &[&node])];
    for sender in &senders {
        let hello = consensus(b"hello", b"");
        sender.send(node.id, MessageKind::Heartbeat, hello).unwrap();
        node.next("ch").await;
    }
    receiver.set_peers(vec![stays.as_peer()]);
    let refused = || node.cluster.counters().refused(RefusalReason::NotAuthorized);
    assert_eq!(refused(), 0);
    let gone = consensus(b"gone", b"");
    senders[1].send(node.id, MessageKind::Heartbeat, gone).unwrap();
    until(async {
        while refused() == 0 {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    })
    .await;
    let connections = stays.cluster.counters().connections();
    let still = consensus(b"still here", b"");
    senders[0].send(node.id, MessageKind::Heartbeat, still).unwrap();
    let (from, message) = node.next("ch").await;
    assert_eq!((from, &text_of(&message)[..]), (stays.id, &b"still here"[..]));
    assert_eq!(stays.cluster.counters().connections(), connections);
}

#[tokio::test]
async fn calls_are_rejected_after_transport_is_dropped() {
    let server = Server::start().await;
    let later = server.node.cluster.transport(&super::channel("ch"));
    later.set_peers(Vec::new());
    let Server {
        world,
        node,
        member,
        transport,
    } = server;
    drop(transport);
    let connector = client(&world.ca, Some(&member));
    let status = call(node.address, &connector, STEP, vec![message("ch")]).await;
    assert_eq!(
        status.code(),
        Code::PermissionDenied,
        "the later one's peers count"
    );
    drop(later);
    let status = call(node.address, &connector, STEP, vec![message("ch")]).await;
    assert_eq!(status.code(), Code::NotFound);
}
