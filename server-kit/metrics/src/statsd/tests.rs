use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{TcpListener, UdpSocket};

use super::*;
use crate::{Counter, Registry};

const TIMEOUT: Duration = Duration::from_secs(20);

fn settings(network: Network, address: std::net::SocketAddr) -> Statsd {
    Statsd {
        network,
        address: address.to_string(),
        write_interval: Duration::from_millis(20),
        prefix: "org_orderer".to_owned(),
    }
}

/// Returns a collector and two of its counters.
fn counted() -> (
    impl Fn() -> Vec<FamilySnapshot> + Send + Sync + 'static,
    [Counter; 2],
) {
    let mut registry = Registry::default();
    registry.gauge("up", "").set(1.0);
    let counters =
        ["deliver.streams_opened", "deliver.streams_closed"].map(|path| registry.counter(path, ""));
    (move || registry.collect(), counters)
}

/// Reads lines until one begins with `prefix`.
async fn line(stream: tokio::net::TcpStream, prefix: &str) -> String {
    let mut lines = BufReader::new(stream).lines();
    let found = async {
        while let Some(line) = lines.next_line().await.unwrap() {
            if line.starts_with(prefix) {
                return line;
            }
        }
        panic!("the connection ended");
    };
    tokio::time::timeout(TIMEOUT, found).await.unwrap()
}

#[tokio::test]
async fn tcp_reconnects_without_losing_counts() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let ((collect, [opened, _]), stop) = (counted(), CancellationToken::new());
    let settings = settings(Network::Tcp, listener.local_addr().unwrap());
    opened.add(2);
    let writing = tokio::spawn(run(collect, settings, stop.clone()));
    let (first, _) = listener.accept().await.unwrap();
    let name = "org_orderer.deliver.streams_opened:";
    assert_eq!(line(first, name).await, format!("{name}2.000000|c"));
    // The connection is now closed. Data written to it could be lost, so wait for the reconnect first.
    let (second, _) = tokio::time::timeout(TIMEOUT, listener.accept())
        .await
        .unwrap()
        .unwrap();
    opened.add(3);
    assert_eq!(line(second, name).await, format!("{name}3.000000|c"));
    stop.cancel();
    tokio::time::timeout(TIMEOUT, writing).await.unwrap().unwrap();
}

#[tokio::test]
async fn late_server_receives_earlier_counts() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    let ((collect, [opened, _]), stop) = (counted(), CancellationToken::new());
    opened.add(4);
    let writing = tokio::spawn(run(collect, settings(Network::Tcp, address), stop.clone()));
    tokio::time::sleep(Duration::from_millis(100)).await;
    let listener = TcpListener::bind(address).await.unwrap();
    let (stream, _) = tokio::time::timeout(TIMEOUT, listener.accept())
        .await
        .unwrap()
        .unwrap();
    let name = "org_orderer.deliver.streams_opened:";
    assert_eq!(line(stream, name).await, format!("{name}4.000000|c"));
    stop.cancel();
    tokio::time::timeout(TIMEOUT, writing).await.unwrap().unwrap();
}

#[tokio::test]
async fn udp_sends_whole_lines_and_flushes_on_stop() {
    let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let ((collect, [_, closed]), stop) = (counted(), CancellationToken::new());
    let mut settings = settings(Network::Udp, server.local_addr().unwrap());
    settings.write_interval = Duration::from_hours(1);
    let writing = tokio::spawn(run(collect, settings, stop.clone()));
    let mut packet = vec![0; 2000];
    let bytes = tokio::time::timeout(TIMEOUT, server.recv(&mut packet))
        .await
        .unwrap()
        .unwrap();
    let text = std::str::from_utf8(&packet[..bytes]).unwrap();
    assert!(
        text.lines().all(|line| line.starts_with("org_orderer.")),
        "{text}"
    );
    closed.add(5);
    stop.cancel();
    tokio::time::timeout(TIMEOUT, writing).await.unwrap().unwrap();
    let found = async {
        loop {
            let bytes = server.recv(&mut packet).await.unwrap();
            let text = std::str::from_utf8(&packet[..bytes]).unwrap();
            if text.contains("org_orderer.deliver.streams_closed:5.000000|c\n") {
                return;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, found).await.unwrap();
}

#[test]
fn a_prefix_gets_a_dot() {
    assert_eq!([prefix(""), prefix("a"), prefix("a.")], ["", "a.", "a."]);
}
