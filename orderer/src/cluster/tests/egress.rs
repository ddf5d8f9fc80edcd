//! Tests with peers that do not read, do not respond, or have the wrong identity.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::Transport;
use consensus::transport::{MessageKind, Peer, SendError};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use h2::RecvStream;
use ordain_tls::Authorities;
use protos::ConsenterId;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::super::client_tls::{ClientTls, ServerCheck};
use super::super::dial::{Bounds, DialError, Target, dial};
use super::super::tls_key::TlsKey;
use super::support::{World, consensus, until};
use crate::tls::testing::{Files, Pair};
use crate::tls::{Acceptor, OwnPair};

/// A peer that passes incoming streams to the test without reading them.
struct Lazy {
    peer: Peer,
    streams: mpsc::UnboundedReceiver<RecvStream>,
}

impl Lazy {
    async fn start(world: &World) -> Self {
        let pair = world.ca.issue("lazy");
        let files = Files::new(&pair);
        let tls = files.settings(false, &[]);
        let acceptor = Acceptor::for_grpc(Some(&tls), Duration::from_secs(5)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (sender, streams) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let connection = acceptor.accept(tcp).await.unwrap();
                tokio::spawn(accept_streams(connection, sender.clone()));
            }
        });
        Self {
            peer: Peer {
                id: ConsenterId(9),
                host: "127.0.0.1".to_owned(),
                port,
                client_tls_cert: pair.certificate.clone().into(),
                server_tls_cert: pair.certificate.into(),
                identity: None,
            },
            streams,
        }
    }

    /// Waits for the next incoming stream.
    async fn next_stream(&mut self) -> RecvStream {
        until(self.streams.recv()).await.unwrap()
    }
}

async fn accept_streams(connection: crate::tls::Connection, streams: mpsc::UnboundedSender<RecvStream>) {
    let mut builder = h2::server::Builder::new();
    builder
        .initial_window_size(64 << 10)
        .initial_connection_window_size(256 << 10);
    let mut connection = builder.handshake::<_, Bytes>(connection).await.unwrap();
    // Keep the response handles so that no stream closes.
    let mut responses = Vec::new();
    while let Some(Ok((request, response))) = connection.accept().await {
        responses.push(response);
        let _ = streams.send(request.into_body());
    }
}

/// Returns whether `stream` delivers data naming `channel`. Stays pending for heartbeat streams, which carry no data here.
async fn begins_with_channel(stream: &mut RecvStream, channel: &[u8]) -> bool {
    let Some(Ok(chunk)) = stream.data().await else {
        return false;
    };
    let named = chunk[..chunk.len().min(40)]
        .windows(channel.len())
        .any(|part| part == channel);
    if named {
        stream.flow_control().release_capacity(chunk.len()).unwrap();
    }
    named
}

/// Reads `bytes` bytes from a stream.
async fn read(stream: &mut RecvStream, bytes: usize) {
    let mut count = 0;
    until(async {
        while count < bytes {
            let chunk = stream.data().await.unwrap().unwrap();
            count += chunk.len();
            stream.flow_control().release_capacity(chunk.len()).unwrap();
        }
    })
    .await;
}

fn join(node: &super::Node, name: &str, peer: &Peer) -> Arc<dyn Transport> {
    let transport = node.cluster.transport(&super::channel(name));
    transport.set_peers(vec![peer.clone()]);
    transport
}

#[tokio::test]
async fn unread_stream_is_closed_without_stalling_others() {
    const MESSAGE_BYTES: usize = 100_000;
    let world = World::new();
    let pair = world.ca.issue("node 1");
    let node = super::Node::start_with_rpc_timeout(1, pair, &world.ca.pem(), false, "500ms").await;
    let mut lazy = Lazy::start(&world).await;
    let stuck = join(&node, "stuck", &lazy.peer);
    let send = |to: &Arc<dyn Transport>| {
        let entry = consensus(&vec![1; MESSAGE_BYTES], b"");
        to.send(lazy.peer.id, MessageKind::Append, entry)
    };
    // More than the stream and connection windows combined.
    (0..20).for_each(|_| send(&stuck).unwrap());
    let fine = join(&node, "fine", &lazy.peer);
    (0..20).for_each(|_| send(&fine).unwrap());
    let mut unidentified = FuturesUnordered::new();
    let mut others = Vec::new();
    let mut stream = loop {
        tokio::select! {
            mut stream = lazy.next_stream() => unidentified.push(async move {
                let is_fine = begins_with_channel(&mut stream, b"fine").await;
                (is_fine, stream)
            }),
            Some((is_fine, stream)) = unidentified.next() => {
                if is_fine {
                    break stream;
                }
                others.push(stream);
            }
        }
    };
    read(&mut stream, 20 * MESSAGE_BYTES - (64 << 10)).await;
    until(async {
        while node.cluster.counters().streams_stalled() == 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn full_queue_drops_and_counts_new_messages() {
    let world = World::new();
    let node = world.node(1).await;
    let lazy = Lazy::start(&world).await;
    let stuck = join(&node, "stuck", &lazy.peer);
    let entry = || consensus(&vec![1; 200_000], b"");
    let mut outcomes = Vec::new();
    for _ in 0..200 {
        outcomes.push(stuck.send(lazy.peer.id, MessageKind::Append, entry()));
    }
    assert!(outcomes.contains(&Err(SendError::Full(lazy.peer.id))));
    let full = outcomes.iter().filter(|outcome| outcome.is_err()).count();
    let counted = node.cluster.counters().dropped(MessageKind::Append);
    assert_eq!(counted, u64::try_from(full).unwrap());
}

#[tokio::test]
async fn offline_peer_rejects_entries_and_keeps_newest_heartbeats() {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let _receiver = two.join("ch", &[&one]);
    two.kill().await;
    let sender = one.join("ch", &[&two]);
    until(async {
        loop {
            let sent = sender.send(two.id, MessageKind::Append, consensus(b"x", b""));
            if sent == Err(SendError::NotConnected(two.id)) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    for number in 0..100_u8 {
        let beat = consensus(&[number], b"");
        sender.send(two.id, MessageKind::Heartbeat, beat).unwrap();
    }
    two.restart().await;
    let mut last = 0;
    while last != 99 {
        last = super::text_of(&two.next("ch").await.1)[0];
        assert!(last >= 84, "{last} is older than what is kept");
    }
}

fn client_tls(files: &Files, world: &World) -> ClientTls {
    let pair = OwnPair::for_listener(&files.settings(false, &[])).unwrap();
    let root = pem::parse(world.ca.pem()).unwrap().into_contents();
    ClientTls::new(pair.shown(), Authorities::new(&[root.into()]), Duration::ZERO)
}

const BOUNDS: Bounds = Bounds {
    dial: Duration::from_secs(5),
    unacknowledged: Duration::from_secs(5),
};

/// Dials `node`, expecting the key of `expected`.
async fn dial_expecting(
    world: &World,
    node: &super::Node,
    expected: &Pair,
    host: &str,
) -> Result<(), DialError> {
    let key = TlsKey::from_pem(expected.certificate.as_bytes()).unwrap();
    dial_checking(world, node, ServerCheck::Key(key), host).await
}

async fn dial_checking(
    world: &World,
    node: &super::Node,
    server: ServerCheck,
    host: &str,
) -> Result<(), DialError> {
    let files = Files::new(&world.ca.issue("caller"));
    let target = Target {
        host: host.to_owned(),
        port: node.address.port(),
        server,
    };
    dial(&target, &client_tls(&files, world), BOUNDS)
        .await
        .map(|_| ())
}

#[tokio::test]
async fn only_member_organisation_cas_verify_its_server() {
    let (world, other_world) = (World::new(), World::new());
    let node = other_world.node(1).await;
    let check = |ca: &World| ServerCheck::Authorities(ca.ca.pem().into());
    dial_checking(&world, &node, check(&other_world), "localhost")
        .await
        .unwrap();
    let refused = dial_checking(&world, &node, check(&world), "localhost").await;
    assert!(matches!(refused, Err(DialError::Tls { .. })), "{refused:?}");
}

#[tokio::test]
async fn wrong_server_key_error_names_both_keys() {
    let world = World::new();
    let (node, other) = (world.node(1).await, world.ca.issue("other"));
    let error = dial_expecting(&world, &node, &other, "127.0.0.1")
        .await
        .unwrap_err();
    assert!(matches!(error, DialError::OtherKey { .. }), "{error}");
    let text = error.to_string();
    for certificate in [&node.pair.certificate, &other.certificate] {
        let key = TlsKey::from_pem(certificate.as_bytes()).unwrap().to_string();
        assert!(text.contains(&key), "{key} in {text}");
    }
    assert!(text.contains("CN=node 1"), "{text}");
    dial_expecting(&world, &node, &node.pair, "localhost")
        .await
        .unwrap();
}

#[tokio::test]
async fn expected_key_from_unknown_ca_is_rejected() {
    let (world, other_world) = (World::new(), World::new());
    let node = other_world.node(1).await;
    let error = dial_expecting(&world, &node, &node.pair, "127.0.0.1")
        .await
        .unwrap_err();
    assert!(matches!(error, DialError::Tls { .. }), "{error}");
    assert!(error.to_string().contains("CN=node 1"), "{error}");
}

#[tokio::test]
async fn peer_is_redialled_when_its_configured_key_changes() {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let receiver = two.join("ch", &[&one]);
    let sender = one.join("ch", &[&two]);
    let beat = || sender.send(super::TWO, MessageKind::Heartbeat, consensus(b"x", b""));
    beat().unwrap();
    two.next("ch").await;

    let next = world.ca.issue("two again");
    let changed = Peer {
        server_tls_cert: next.certificate.clone().into(),
        ..two.as_peer()
    };
    sender.set_peers(vec![changed]);
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(
        one.cluster.counters().connections(),
        1,
        "it still shows its old key"
    );
    beat().unwrap();
    // As after a restart, the peer calls and is called back immediately.
    two.present(&next);
    drop(receiver);
    let _receiver = two.join("ch", &[&one]);
    two.next("ch").await;
    assert_eq!(one.cluster.counters().connections(), 2);
}
