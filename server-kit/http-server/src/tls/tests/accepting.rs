//! Tests logging when connections cannot be accepted.

use std::net::UdpSocket;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::*;

/// Counts warnings.
#[derive(Clone, Default)]
struct Warnings(Arc<AtomicUsize>);

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, _: &Event<'_>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// Returns a socket that is always ready but fails every accept.
fn broken_listener() -> TcpListener {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let own = socket.local_addr().expect("an address");
    socket.send_to(b"!", own).expect("a datagram");
    socket.set_nonblocking(true).expect("no blocking");
    let listener = std::net::TcpListener::from(OwnedFd::from(socket));
    TcpListener::from_std(listener).expect("a listener")
}

#[tokio::test]
async fn repeated_accept_failures_are_logged_once() {
    let warnings = Warnings::default();
    let _logging = tracing::subscriber::set_default(warnings.clone());
    let plain = Acceptor::for_grpc(None, LIMIT).expect("plain");
    let _incoming = Incoming::new(broken_listener(), plain).expect("a listener");
    tokio::time::sleep(Duration::from_millis(400)).await;
    assert_eq!(warnings.0.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn wildcard_address_accepts_ipv4_and_ipv6() {
    let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
    let clients = if has_ipv6 {
        &["127.0.0.1", "::1"][..]
    } else {
        &["127.0.0.1"]
    };
    for wildcard in ["0.0.0.0:0", "[::]:0", ":0"] {
        let listen = settings::Listen::parse(wildcard).unwrap();
        let plain = Acceptor::for_grpc(None, LIMIT).unwrap();
        let mut incoming = Incoming::new(crate::tls::bind(&listen).await.unwrap(), plain).unwrap();
        for &client in clients {
            let address = (client, incoming.local_addr().port());
            let _stream = tokio::net::TcpStream::connect(address).await.unwrap();
            let accepted = incoming.accept().await.unwrap();
            assert_eq!(accepted.peer().remote_addr.ip().to_string(), client);
        }
    }
}

#[tokio::test]
async fn specific_address_queues_a_burst_of_connections() {
    let listen = settings::Listen::parse("127.0.0.1:0").unwrap();
    let listener = crate::tls::bind(&listen).await.unwrap();
    let address = listener.local_addr().unwrap();
    // Nothing accepts them, so a connection beyond the backlog times out.
    for _ in 0..300 {
        std::net::TcpStream::connect_timeout(&address, Duration::from_secs(20)).unwrap();
    }
}
