//! Slow, stalled and numerous clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::SystemTime;

use bytes::Bytes;
use prost::Message as _;
use protos::SealedBlock;
use protos::wire::common::{HeaderType, Status};
use protos::wire::orderer::{
    BroadcastResponse, DeliverResponse, SeekInfo, SeekPosition, SeekSpecified, deliver_response,
    seek_position,
};
use sdk::broadcast::{BroadcastOptions, submit_all};
use sdk::envelope::EnvelopeSigner;
use tests::fixture::bystander::{self, Bystander};
use tests::fixture::clients::until;
use tests::fixture::memory;
use tests::fixture::network::NetworkSpec;
use tests::fixture::raw::{RawConnection, RawResponses, Rpc, framed};

use super::{TIMEOUT, running, whole_chain};

/// Memory limit, far below the memory that unbounded buffers would use in these tests.
const RESIDENT_BYTES_MAX: u64 = 300 << 20;

/// Builds a framed request that follows the chain indefinitely from `start`.
fn follow(signer: &EnvelopeSigner, start: u64) -> Bytes {
    let position = |number| SeekPosition {
        r#type: Some(seek_position::Type::Specified(SeekSpecified { number })),
    };
    let info = SeekInfo {
        start: Some(position(start)),
        stop: Some(position(u64::MAX)),
        ..SeekInfo::default()
    };
    let kind = HeaderType::DeliverSeekInfo;
    let envelope = signer.sign(kind, info.encode_to_vec().into(), [1; 24], SystemTime::now());
    framed(&envelope.bytes)
}

async fn next_block(responses: &mut RawResponses) -> SealedBlock {
    let response = responses.next().await.expect("the request should get a response");
    match DeliverResponse::decode(response).expect("a response").r#type {
        Some(deliver_response::Type::Block(block)) => SealedBlock::seal(&block).expect("a block"),
        other => panic!("no block: {other:?}"),
    }
}

async fn next_status(responses: &mut RawResponses) -> Result<Status, i32> {
    let response = responses.next().await.expect("the request should get a response");
    let status = BroadcastResponse::decode(response).expect("a response").status;
    Status::try_from(status).map_err(|_| status)
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_readers_get_every_block_without_blocking_others() {
    const READERS: usize = 20;
    const ENVELOPES: usize = 60;
    let network = running(&NetworkSpec::default()).await;
    let bystander = Bystander::join(&network).await;
    let signer = network.signer();
    let connection = RawConnection::open(&network).await;
    let mut readers = Vec::new();
    for _ in 0..READERS {
        let mut call = connection.call(Rpc::Deliver).await;
        call.send(follow(&signer, 0)).await.expect("the request is sent");
        readers.push(call.responses().await);
    }
    let data = vec![0; 200_000];
    let envelopes = (0..ENVELOPES).map(|_| signer.transaction(data.clone().into()).bytes);
    let options = BroadcastOptions::default();
    let sent = submit_all(&network.connect().await, options, envelopes).await;
    assert_eq!(sent.expect("the channel orders"), ENVELOPES as u64);
    bystander::orders(&network.connect().await, &signer).await;
    bystander.orders().await;
    let chain = whole_chain(&network).await;
    for reader in &mut readers {
        for block in &chain {
            assert_eq!(next_block(reader).await, *block);
        }
    }
    let peak = memory::peak_bytes(network.node.id());
    assert!(peak < RESIDENT_BYTES_MAX, "{} MiB resident", peak >> 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_readers_share_bounded_memory_without_blocking_others() {
    const STALLED: usize = 200;
    const ENVELOPES: usize = 100;
    /// Number of stalled readers that resume at the end.
    const READING_ON: usize = 3;
    /// Allows 256 MiB, plus 64 KiB per reader, plus the node's baseline. Without a bound, usage would be about 2 GB.
    const RESIDENT_BYTES_MAX: u64 = 700 << 20;
    let network = running(&NetworkSpec::default()).await;
    let signer = network.signer();
    let data = vec![0; 200_000];
    let envelopes = (0..ENVELOPES).map(|_| signer.transaction(data.clone().into()).bytes);
    let sent = submit_all(&network.connect().await, BroadcastOptions::default(), envelopes).await;
    assert_eq!(sent.expect("the channel orders"), ENVELOPES as u64);
    bystander::orders(&network.connect().await, &signer).await;
    let chain = whole_chain(&network).await;
    let connection = RawConnection::open(&network).await;
    let mut stalled = Vec::new();
    for _ in 0..STALLED {
        let mut call = connection.call(Rpc::Deliver).await;
        call.send(follow(&signer, 0)).await.expect("the request is sent");
        let mut reader = call.responses().await;
        assert_eq!(next_block(&mut reader).await, chain[0]);
        stalled.push(reader);
    }
    bystander::orders(&network.connect().await, &signer).await;
    assert!(whole_chain(&network).await.starts_with(&chain));
    for reader in stalled.iter_mut().take(READING_ON) {
        for block in &chain[1..] {
            assert_eq!(next_block(reader).await, *block);
        }
    }
    let peak = memory::peak_bytes(network.node.id());
    assert!(peak < RESIDENT_BYTES_MAX, "{} MiB resident", peak >> 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn thousand_streams_of_one_client_are_all_served() {
    const STREAMS: usize = 1000;
    let network = running(&NetworkSpec::default()).await;
    let bystander = Bystander::join(&network).await;
    let signer = network.signer();
    let connection = RawConnection::open(&network).await;
    let (mut senders, mut followers) = (Vec::new(), Vec::new());
    for number in 0..STREAMS {
        let mut call = connection.call(Rpc::ALL[number % 2]).await;
        if number % 2 == 0 {
            senders.push(call);
        } else {
            call.send(follow(&signer, 0)).await.expect("the request is sent");
            followers.push(call.responses().await);
        }
    }
    for follower in &mut followers {
        assert_eq!(next_block(follower).await.number().0, 0);
    }
    bystander.orders().await;
    for mut sender in senders {
        let envelope = signer.transaction(Bytes::from_static(b"x")).bytes;
        sender.send(framed(&envelope)).await.expect("the stream is open");
        sender.finish();
        let mut responses = sender.responses().await;
        assert_eq!(next_status(&mut responses).await, Ok(Status::Success));
        assert_eq!(responses.next().await, None);
    }
    for follower in &mut followers {
        assert_eq!(next_block(follower).await.number().0, 1);
    }
    bystander.orders().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn client_not_reading_responses_gets_backpressure_without_loss() {
    const ENVELOPES: usize = 6000;
    /// Approximate backlog allowed per stream: 16 responses to batches of 1 MiB each, 16 MiB in flight, and the HTTP/2
    /// window. The envelopes total more than that.
    const UNREAD_BYTES: std::ops::Range<usize> = (12 << 20)..(45 << 20);
    let network = running(&NetworkSpec::default()).await;
    let bystander = Bystander::join(&network).await;
    let signer = network.signer();
    let envelopes: Vec<_> = (0..ENVELOPES)
        .map(|_| framed(&signer.transaction(vec![0; 8000].into()).bytes))
        .collect();
    // Eight responses fill the window.
    let connection = RawConnection::open_with_window(&network, 64).await;
    let (mut sender, response) = connection.call(Rpc::Broadcast).await.split();
    let sent = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&sent);
    let sending = tokio::spawn(async move {
        for envelope in envelopes {
            let one = sender.send_counted(&envelope, 1, &counted).await;
            one.expect("the node keeps the stream");
        }
        sender.finish();
        sender
    });
    until("much of it is taken", TIMEOUT, || {
        sent.load(Ordering::Relaxed) >= UNREAD_BYTES.start
    })
    .await;
    bystander.orders().await;
    bystander::orders(&network.connect().await, &signer).await;
    let so_far = sent.load(Ordering::Relaxed);
    assert!(UNREAD_BYTES.contains(&so_far), "{so_far} bytes were taken");
    let mut responses = response.wait().await;
    for number in 0..ENVELOPES {
        assert_eq!(next_status(&mut responses).await, Ok(Status::Success), "{number}");
    }
    sending.await.expect("everything was sent");
    let peak = memory::peak_bytes(network.node.id());
    assert!(peak < RESIDENT_BYTES_MAX, "{} MiB resident", peak >> 20);
}
