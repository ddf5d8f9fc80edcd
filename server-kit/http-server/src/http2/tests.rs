use std::future::poll_fn;

use h2::SendStream;
use h2::client::SendRequest;
use http_body_util::Empty;
use metrics::Counter;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::tls::Acceptor;
use crate::window::{INITIAL, WIDE};

const LONG: Duration = Duration::from_mins(1);

/// Starts a server that never reads a request or responds. A call to `/member` enlarges the connection's windows.
async fn server(ping_interval: Duration) -> std::net::SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut incoming = Incoming::new(listener, Acceptor::for_grpc(None, LONG).unwrap()).unwrap();
    let address = incoming.local_addr();
    let settings = Http2 {
        keepalive: Keepalive {
            server_interval_min: LONG,
            server_interval: ping_interval,
            server_timeout: ping_interval,
        },
        streams_max: 10,
        client_limits: ClientLimits {
            ping_interval_min: LONG,
            preface_time: LONG,
            header_time: LONG,
            pinged: Counter::default(),
            slow: Counter::default(),
        },
    };
    tokio::spawn(async move {
        while let Some(connection) = incoming.accept().await {
            let (window, settings) = (connection.peer().window.clone(), settings.clone());
            let handler = move |request: Request<RequestBody>| {
                if request.uri().path() == "/member" {
                    window.widen();
                }
                async move {
                    let _unread = request;
                    std::future::pending::<Response<Empty<Bytes>>>().await
                }
            };
            let never = std::future::pending();
            tokio::spawn(async move { connection::run(connection, &settings, handler, never).await });
        }
    });
    address
}

async fn client(address: std::net::SocketAddr) -> SendRequest<Bytes> {
    let mut builder = h2::client::Builder::new();
    builder.max_send_buffer_size(1 << 30);
    let handshake = builder.handshake(TcpStream::connect(address).await.unwrap());
    let (requests, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    requests
}

/// Opens a stream and waits until it may send at least `bytes`.
async fn stream_with_capacity(client: &SendRequest<Bytes>, path: &str, bytes: u32) -> SendStream<Bytes> {
    let request = Request::post(format!("http://localhost{path}")).body(()).unwrap();
    let mut client = client.clone().ready().await.unwrap();
    let (_, mut stream) = client.send_request(request, false).unwrap();
    stream.reserve_capacity(1 << 30);
    while stream.capacity() < bytes as usize {
        let granted = tokio::time::timeout(LONG, poll_fn(|context| stream.poll_capacity(context)));
        granted.await.expect("a larger window").unwrap().unwrap();
    }
    stream
}

#[tokio::test]
async fn only_the_widened_connection_gets_large_windows() {
    let address = server(LONG).await;
    let (outsider, member) = (client(address).await, client(address).await);
    let narrow = stream_with_capacity(&outsider, "/other", INITIAL.stream).await;
    let first = stream_with_capacity(&member, "/member", WIDE.stream).await;
    let later = stream_with_capacity(&member, "/other", WIDE.stream).await;
    let capacities = [&narrow, &first, &later].map(SendStream::capacity);
    assert_eq!(capacities, [1 << 20, 16 << 20, 16 << 20]);
}

#[tokio::test]
async fn client_that_ignores_pings_is_disconnected() {
    const PING_HEADER: [u8; 9] = [0, 0, 8, 6, 0, 0, 0, 0, 0];
    let address = server(Duration::from_millis(50)).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    let preface_and_settings = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    stream.write_all(preface_and_settings).await.unwrap();
    let mut received = Vec::new();
    let closed = tokio::time::timeout(LONG, stream.read_to_end(&mut received));
    closed.await.expect("a closed connection").unwrap();
    assert!(received.windows(9).any(|header| header == PING_HEADER));
}
