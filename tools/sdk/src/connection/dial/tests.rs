use std::sync::mpsc;

use super::names::look_up_with;
use super::*;

const GOOD: u16 = 1;
const SILENT: u16 = 2;
const REFUSING: u16 = 3;
const OTHER_SERVER: u16 = 4;

fn addresses(ports: &[u16]) -> Vec<SocketAddr> {
    ports.iter().map(|port| ([127, 0, 0, 1], *port).into()).collect()
}

/// Opens no socket: the port selects the result.
async fn attempt(address: SocketAddr) -> Result<(), DialError<()>> {
    match address.port() {
        GOOD => Ok(()),
        SILENT => std::future::pending().await,
        REFUSING => Err(DialError::Tcp(io::ErrorKind::ConnectionRefused.into())),
        _ => Err(DialError::Handshake(())),
    }
}

/// Starts a lookup that returns the ports that the test sends, and fails if the test drops the sender.
fn slow_lookup(name: &str) -> (Lookup, mpsc::Sender<u16>) {
    let (sender, port) = mpsc::channel();
    let resolve = move || Ok(addresses(&[port.recv().map_err(io::Error::other)?]));
    (look_up_with(name, resolve), sender)
}

async fn remember(name: &str, port: u16) {
    let (lookup, sender) = slow_lookup(name);
    sender.send(port).unwrap();
    lookup.addresses().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn unusable_addresses_do_not_hide_a_usable_one() {
    let all = addresses(&[SILENT, REFUSING, OTHER_SERVER, SILENT, GOOD]);
    first_usable(&all, &attempt).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn failed_handshake_is_reported_instead_of_a_refusal() {
    let result = first_usable(&addresses(&[REFUSING, OTHER_SERVER, REFUSING]), &attempt).await;
    assert!(matches!(result, Err(DialError::Handshake(()))));
}

#[tokio::test]
async fn retry_joins_the_lookup_of_an_abandoned_attempt() {
    let (abandoned, sender) = slow_lookup("abandoned");
    drop(abandoned);
    let (retry, _) = slow_lookup("abandoned");
    sender.send(GOOD).unwrap();
    dial_name(retry, attempt).await.unwrap();
}

#[tokio::test]
async fn previous_addresses_serve_while_a_lookup_hangs() {
    remember("hanging", GOOD).await;
    let (lookup, _sender) = slow_lookup("hanging");
    dial_name(lookup, attempt).await.unwrap();
}

#[tokio::test]
async fn slow_lookup_finds_a_host_that_has_moved() {
    remember("moved", REFUSING).await;
    let (lookup, sender) = slow_lookup("moved");
    let respond_after_attempt = |address| {
        let _ = sender.send(GOOD);
        attempt(address)
    };
    dial_name(lookup, respond_after_attempt).await.unwrap();
}

#[tokio::test]
async fn deleted_name_is_forgotten() {
    remember("deleted", GOOD).await;
    let (lookup, _) = slow_lookup("deleted");
    lookup.addresses().await.unwrap_err();
    dial_name(lookup, attempt).await.unwrap_err();
    let (next, _sender) = slow_lookup("deleted");
    assert_eq!(next.previous_while_running(), []);
}
