//! One of several real orderers is slow, but keeps responding.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use sdk::{Client, ConnectionFile};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use super::*;

/// Bandwidth of a slow orderer in bytes per second: about one block every few seconds.
const SLOW_BYTES: usize = 1024;
/// Size of a block backlog that the slow orderer needs several times [`TIMEOUT`] to deliver.
const BACKLOG: usize = 100;

/// Starts a proxy that relays connections to `orderer`, and returns the proxy's address.
async fn proxy(orderer: String, is_slow: Arc<AtomicBool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener
        .local_addr()
        .expect("the address should be valid")
        .to_string();
    tokio::spawn(async move {
        while let Ok((agent, _)) = listener.accept().await {
            tokio::spawn(relay(agent, orderer.clone(), Arc::clone(&is_slow)));
        }
    });
    address
}

async fn relay(agent: TcpStream, orderer: String, is_slow: Arc<AtomicBool>) -> std::io::Result<()> {
    let (mut from_agent, mut to_agent) = agent.into_split();
    let (mut from_orderer, mut to_orderer) = TcpStream::connect(orderer).await?.into_split();
    tokio::spawn(async move { copy(&mut from_agent, &mut to_orderer).await });
    let mut buffer = [0; SLOW_BYTES];
    loop {
        let count = from_orderer.read(&mut buffer).await?;
        if count == 0 {
            return Ok(());
        }
        if is_slow.load(Ordering::Relaxed) {
            sleep(Duration::from_secs(1)).await;
        }
        to_agent.write_all(&buffer[..count]).await?;
    }
}

async fn close_behind_a_backlog(mut members: Members) {
    members.start().await;
    let bank = members.member("bank").await;
    let north = members.member("north").await;
    in_time(set_up(&members, &bank, &["bank"])).await;
    let issued = in_time(bank.issue(EURO, north.account(), 1000)).await;
    assert_eq!(issued.expect("the request should get a response"), Code::Ok);

    // South starts reading from the first orderer in its connection file.
    let (path, is_slow) = (members.settings("south").connection, Arc::<AtomicBool>::default());
    let mut file = ConnectionFile::read(&path).expect("a connection file");
    file.orderers[0].address = proxy(file.orderers[0].address.clone(), Arc::clone(&is_slow)).await;
    file.write(&path).expect("a connection file");
    let south = members.member("south").await;
    in_time(south.payments().ready()).await;
    until(|| balance(&north) == 1000).await;
    let id = open(&north, "south", 100).await;
    pay(&north, &id, 40).await.expect("a payment");

    is_slow.store(true, Ordering::Relaxed);
    let client = Client::open(members.settings("bank").connection).expect("a client");
    for _ in 0..BACKLOG {
        in_time(client.send(vec![7; 2 * SLOW_BYTES]))
            .await
            .expect("the envelope should be accepted");
    }
    in_time(north.payments().close(&id))
        .await
        .expect("the payment channel should close");
    until(|| balance(&south) == 40).await;
    until(|| south.payments().gate_closed().is_none()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_leaves_a_slow_bft_orderer_and_sees_the_payout() {
    close_behind_a_backlog(Members::bft()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_leaves_a_slow_raft_orderer_and_sees_the_payout() {
    close_behind_a_backlog(Members::with_nodes(3)).await;
}
