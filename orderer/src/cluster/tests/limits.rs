//! The limits of a channel apply to the messages of its members.

use bytes::Bytes;
use consensus::transport::{ClusterMessage, ForwardKey, ForwardMark, MessageKind};
use consensus::{ReceiveError, Transport};
use futures::future::select_all;
use protos::wire::common::HeaderType;
use protos::{ConfigSeq, ConsenterId, Envelope};
use tonic::Code;

use super::ingress::call_with;
use super::support::{Node, RECV_BYTES_MAX, World, consensus, text_of};
use crate::cluster::STEP;
use crate::cluster::limits::WAITING_STREAMS_MAX;
use crate::cluster::message::Outgoing;
use crate::testing;
use crate::tls::testing::client;

const LIMIT: usize = 100_000;
const MARK: ForwardMark = ForwardMark {
    term: 1,
    key: ForwardKey {
        incarnation: 1,
        number: 1,
    },
    sender: None,
    is_saved: false,
    copy: None,
};

struct Pair {
    world: World,
    sender: Node,
    receiver: Node,
    transports: [std::sync::Arc<dyn Transport>; 2],
}

impl Pair {
    async fn start() -> Self {
        let world = World::new();
        let (sender, receiver) = (world.node(1).await, world.node(2).await);
        receiver.chains.set_config(0, LIMIT);
        let transports = [receiver.join("ch", &[&sender]), sender.join("ch", &[&receiver])];
        Self {
            world,
            sender,
            receiver,
            transports,
        }
    }

    fn send(&self, message: &ClusterMessage) {
        self.transports[1]
            .send(ConsenterId(2), MessageKind::Append, message.clone())
            .unwrap();
    }

    async fn next(&mut self) -> ClusterMessage {
        self.receiver.next("ch").await.1
    }
}

fn signed(kind: HeaderType, data: Vec<u8>) -> Bytes {
    testing::signed(&testing::client(), "ch", kind as i32, data)
}

fn submit(entry: Bytes, config_seq: u64, mark: Option<ForwardMark>) -> ClusterMessage {
    let (envelope, config_seq) = (Envelope::from_received(entry).unwrap(), ConfigSeq(config_seq));
    ClusterMessage::Submit {
        envelope,
        config_seq,
        mark,
    }
}

#[tokio::test]
async fn receive_limit_follows_the_config_on_an_open_stream() {
    let mut pair = Pair::start().await;
    pair.send(&consensus(b"small", b""));
    pair.next().await;
    pair.receiver.chains.set_config(1, 2 * RECV_BYTES_MAX);
    pair.send(&consensus(&vec![1; 2 * RECV_BYTES_MAX], b""));
    assert_eq!(text_of(&pair.next().await).len(), 2 * RECV_BYTES_MAX);
}

#[tokio::test]
async fn forward_above_the_client_limits_is_dropped_and_the_stream_continues() {
    let mut pair = Pair::start().await;
    let (many_signatures, mut config) = (
        signed(HeaderType::ConfigUpdate, [0x12, 0].repeat(1001)),
        Vec::new(),
    );
    prost::encoding::bytes::encode(2, &many_signatures, &mut config);
    for entry in [
        signed(HeaderType::Message, vec![0; LIMIT]),
        signed(HeaderType::Config, config),
    ] {
        pair.send(&submit(entry.clone(), 0, None));
        pair.send(&submit(entry, 0, Some(MARK)));
        let next = submit(signed(HeaderType::Message, vec![0]), 0, Some(MARK));
        pair.send(&next);
        assert_eq!(pair.next().await, next);
    }
}

#[tokio::test]
async fn forward_waits_for_the_config_that_allows_its_size() {
    let mut pair = Pair::start().await;
    let large = submit(signed(HeaderType::Message, vec![0; LIMIT]), 1, None);
    pair.send(&consensus(b"before", b""));
    pair.send(&large);
    pair.next().await;
    let early = tokio::time::timeout(std::time::Duration::from_millis(200), pair.next()).await;
    assert!(early.is_err());
    pair.receiver.chains.set_config(1, 2 * LIMIT);
    assert_eq!(pair.next().await, large);
}

#[tokio::test]
async fn more_streams_do_not_enlarge_a_full_inbox() {
    let pair = Pair::start().await;
    pair.receiver.chains.set_result("ch", Err(ReceiveError::Full));
    let mut outgoing = Outgoing::default();
    outgoing.push("ch", submit(signed(HeaderType::Message, vec![0]), 0, None));
    let (body, connector) = (outgoing.take(), client(&pair.world.ca, Some(&pair.sender.pair)));
    let call = |_| {
        Box::pin(call_with(&[], pair.receiver.address, &connector, STEP, |_| {
            body.clone()
        }))
    };
    let (status, ..) = select_all((0..=WAITING_STREAMS_MAX).map(call)).await;
    assert_eq!(
        (status.code(), status.message()),
        (Code::Unavailable, "the inbox is full")
    );
}
