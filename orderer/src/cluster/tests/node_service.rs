//! Tests of authentication and fault isolation on `ClusterNodeService/Step` (BFT channels).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::transport::{ClusterMessage, MessageKind};
use consensus::{ReceiveError, Transport};
use ordain_tls::TlsSession;
use prost::Message as _;
use protos::wire::orderer::cluster_node_service_step_request::Payload;
use protos::wire::orderer::{ClusterNodeServiceStepRequest, NodeAuthRequest};
use protos::{ConfigSeq, ConsenterId, Envelope};
use tonic::{Code, Status};

use super::super::message::Outgoing;
use super::super::node_auth::NodeIdentity;
use super::super::{NODE_STEP, RefusalReason};
use super::ingress::call_with;
use super::support::{Node, RECV_BYTES_MAX, World, channel, consensus, text_of, until};
use crate::codec::{PREFIX_BYTES, framed};
use crate::tls::testing::{Authority, client};

/// Nodes 1 to 3 with BFT channel `ch`, as node 2 sees them.
struct Members {
    world: World,
    nodes: [Node; 3],
    transport: Arc<dyn Transport>,
}

impl Members {
    async fn start() -> Self {
        let world = World::new();
        let nodes = [world.node(1).await, world.node(2).await, world.node(3).await];
        let transport = nodes[1].join_bft("ch", &[&nodes[0], &nodes[2]]);
        Self {
            world,
            nodes,
            transport,
        }
    }

    /// Returns node 1's authentication message for a stream to `to`.
    fn opening(&self, session: &TlsSession, to: u64, name: &str) -> Bytes {
        self.opening_as(1, session, to, name)
    }

    /// Like `opening`, but claims to be consenter `from`.
    fn opening_as(&self, from: u64, session: &TlsSession, to: u64, name: &str) -> Bytes {
        let own = NodeIdentity {
            id: ConsenterId(from),
            signer: Arc::new(self.nodes[0].identity()),
        };
        own.opening(ConsenterId(to), &channel(name), session).unwrap()
    }

    /// Calls node 2 without a TLS certificate.
    async fn call(&self, body: impl FnOnce(&TlsSession) -> Vec<Bytes>) -> Status {
        let connector = client(&self.world.ca, None);
        call_with(&[], self.nodes[1].address, &connector, NODE_STEP, body).await
    }

    async fn expect_denied(&self, body: impl FnOnce(&TlsSession) -> Vec<Bytes>) {
        let counters = self.nodes[1].cluster.counters();
        let before = counters.refused(RefusalReason::NotAuthorized);
        let status = self.call(body).await;
        assert_eq!(
            (status.code(), status.message()),
            (Code::Unauthenticated, "access denied")
        );
        assert_eq!(counters.refused(RefusalReason::NotAuthorized), before + 1);
    }
}

/// Returns the authentication message, modified after signing.
fn changed(opening: &Bytes, change: impl FnOnce(&mut NodeAuthRequest)) -> Bytes {
    let mut message = ClusterNodeServiceStepRequest::decode(opening.slice(PREFIX_BYTES..)).unwrap();
    let Some(Payload::NodeAuthrequest(request)) = &mut message.payload else {
        panic!("{message:?}");
    };
    change(request);
    framed(&message.encode_to_vec())
}

fn message(text: &[u8]) -> Bytes {
    let mut outgoing = Outgoing::default();
    outgoing.push_node(consensus(text, b""));
    outgoing.take().concat().into()
}

#[tokio::test]
async fn messages_come_from_the_member_that_signed_for_them() {
    let mut members = Members::start().await;
    let nodes = &mut members.nodes;
    let senders = [0, 2].map(|at| nodes[at].join_bft("ch", &[&nodes[1]]));
    for (sender, id) in senders.iter().zip([1, 3]) {
        for kind in [MessageKind::Heartbeat, MessageKind::Append] {
            let hello = consensus(&vec![7; 1 << 20], b"");
            sender.send(ConsenterId(2), kind, hello.clone()).unwrap();
            assert_eq!(nodes[1].next("ch").await, (ConsenterId(id), hello));
        }
    }
}

/// The runtime has one thread, so nothing is written until all messages are queued.
#[tokio::test]
async fn copies_of_a_queued_large_message_are_dropped() {
    let mut members = Members::start().await;
    let nodes = &mut members.nodes;
    let sender = nodes[0].join_bft("ch", &[&nodes[1]]);
    let (large, vote) = (consensus(&vec![7; 100_000], b""), consensus(b"vote", b""));
    for message in [&large, &vote, &large, &vote] {
        sender
            .send(ConsenterId(2), MessageKind::Append, message.clone())
            .unwrap();
    }
    for expected in [&large, &vote, &vote] {
        assert!(nodes[1].next("ch").await.1 == *expected);
    }

    // The receiver may have discarded the original, so a later copy arrives.
    let repeat = async {
        loop {
            let _ = sender.send(ConsenterId(2), MessageKind::Append, large.clone()); // its stream may not be open yet
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        () = repeat => {}
        (_, copy) = nodes[1].next("ch") => assert!(copy == large),
    }
    assert_eq!(sender.submit_streams().borrow().get(&ConsenterId(2)), Some(&1));
}

#[tokio::test]
async fn envelope_waits_until_chain_has_capacity() {
    let mut members = Members::start().await;
    let nodes = &mut members.nodes;
    let sender = nodes[0].join_bft("ch", &[&nodes[1]]);
    let envelope = ClusterMessage::Submit {
        envelope: Envelope::from_received(vec![0x0a, 1, b'p', 0x12, 1, b's'].into()).unwrap(),
        config_seq: ConfigSeq(0),
        mark: None,
    };
    let _ = sender.send(ConsenterId(2), MessageKind::Submit, envelope.clone());
    let mut streams = sender.submit_streams();
    until(streams.wait_for(|streams| !streams.is_empty()))
        .await
        .unwrap();
    nodes[1].chains.set_result("ch", Err(ReceiveError::Full));
    sender
        .send(ConsenterId(2), MessageKind::Submit, envelope.clone())
        .unwrap();
    tokio::time::sleep(Duration::from_millis(100)).await;
    nodes[1].chains.set_result("ch", Ok(()));
    assert_eq!(nodes[1].next("ch").await, (ConsenterId(1), envelope));
    assert_eq!(nodes[1].cluster.counters().inbox_full(), 0);
}

#[tokio::test]
async fn unauthenticated_caller_is_denied_access() {
    let members = Members::start().await;
    let opening = |session: &TlsSession| members.opening(session, 2, "ch");
    let another = |change: fn(&mut NodeAuthRequest)| {
        move |session: &TlsSession| vec![changed(&opening(session), change)]
    };
    for other in [3, 9] {
        members
            .expect_denied(|session| vec![members.opening_as(other, session, 2, "ch")])
            .await;
    }
    members
        .expect_denied(another(|request| {
            request.timestamp.as_mut().unwrap().seconds -= 3600;
        }))
        .await;
    members
        .expect_denied(another(|request| request.signature.clear()))
        .await;
    members
        .expect_denied(|session| vec![members.opening(session, 3, "ch")])
        .await;
    members.expect_denied(|_| vec![message(b"no request")]).await;
    members.expect_denied(|_| vec![framed(&[0xff, 0xff])]).await;
}

#[tokio::test]
async fn auth_request_for_another_channel_is_rejected() {
    let members = Members::start().await;
    let _other = members.nodes[1].join_bft("other", &[&members.nodes[2]]);
    let _raft = members.nodes[1].join("raft", &[&members.nodes[0]]);
    for name in ["other", "raft", "nowhere"] {
        members
            .expect_denied(|session| vec![members.opening(session, 2, name)])
            .await;
    }
    let renamed = |session: &TlsSession| {
        let opening = members.opening(session, 2, "other");
        vec![changed(&opening, |request| request.channel = "ch".to_owned())]
    };
    members.expect_denied(renamed).await;
}

#[tokio::test]
async fn auth_request_cannot_be_replayed_on_another_connection() {
    let members = Members::start().await;
    let mut seen = Bytes::new();
    let garbage = |session: &TlsSession| {
        seen = members.opening(session, 2, "ch");
        vec![seen.clone(), framed(&[])]
    };
    let status = members.call(garbage).await;
    assert_eq!(
        status.code(),
        Code::InvalidArgument,
        "it is good on its own: {status}"
    );
    members.expect_denied(|_| vec![seen]).await;
}

#[tokio::test]
async fn chain_limit_above_node_limit_applies_to_members() {
    let mut members = Members::start().await;
    let bytes_max = 2 * RECV_BYTES_MAX;
    members.nodes[1].chains.set_message_bytes_max("ch", bytes_max);
    let sender = members.nodes[2].join_bft("ch", &[&members.nodes[1]]);
    let largest = vec![1; bytes_max];
    sender
        .send(ConsenterId(2), MessageKind::Append, consensus(&largest, b""))
        .unwrap();
    let (_, message) = members.nodes[1].next("ch").await;
    assert_eq!(text_of(&message).len(), bytes_max);

    let too_long = framed(&vec![0; bytes_max + 1024]).slice(..100);
    let body = |session: &TlsSession| vec![members.opening(session, 2, "ch"), too_long.clone()];
    assert_eq!(members.call(body).await.code(), Code::ResourceExhausted);
}

#[tokio::test]
async fn incomplete_large_message_delays_no_other_member() {
    let mut members = Members::start().await;
    let announced = 300 << 20;
    members.nodes[1].chains.set_message_bytes_max("ch", announced);
    let mut prefix = bytes::BytesMut::new();
    crate::codec::put_prefix(&mut prefix, announced);
    let start: Bytes = [message(b"first"), prefix.freeze()].concat().into();
    let connector = client(&members.world.ca, None);
    let [byzantine, receiver, correct] = &mut members.nodes;
    let (id, signer) = (ConsenterId(1), Arc::new(byzantine.identity()));
    let body = |session: &TlsSession| {
        let opening = NodeIdentity { id, signer }.opening(ConsenterId(2), &channel("ch"), session);
        vec![opening.unwrap(), start]
    };
    let stalled = call_with(&[], receiver.address, &connector, NODE_STEP, body);
    let delivered = async {
        receiver.next("ch").await;
        let sender = correct.join_bft("ch", &[receiver]);
        let large = consensus(&vec![7; 1 << 20], b"");
        sender.send(ConsenterId(2), MessageKind::Append, large).unwrap();
        receiver.next("ch").await.0
    };
    tokio::select! {
        biased;
        status = stalled => panic!("the other member waited until the stream ended with {status}"),
        from = delivered => assert_eq!(from, ConsenterId(3)),
    }
}

#[tokio::test]
async fn garbage_of_one_member_ends_its_own_streams_only() {
    let mut members = Members::start().await;
    let sender = members.nodes[2].join_bft("ch", &[&members.nodes[1]]);
    let beat = |text: &[u8]| sender.send(ConsenterId(2), MessageKind::Heartbeat, consensus(text, b""));
    beat(b"before").unwrap();
    members.nodes[1].next("ch").await;
    let too_long = framed(&vec![0; RECV_BYTES_MAX + 1]).slice(..100);
    for (garbage, code) in [
        (framed(&[0xff, 0xff]), Code::InvalidArgument),
        (framed(&[]), Code::InvalidArgument),
        (too_long, Code::ResourceExhausted),
    ] {
        for _ in 0..30 {
            let body = |session: &TlsSession| vec![members.opening(session, 2, "ch"), garbage.clone()];
            assert_eq!(members.call(body).await.code(), code);
        }
    }
    beat(b"after").unwrap();
    let (from, message) = members.nodes[1].next("ch").await;
    assert_eq!((from.0, &text_of(&message)[..]), (3, &b"after"[..]));
    assert_eq!(members.nodes[2].cluster.counters().connections(), 1);
}

#[tokio::test]
async fn unknown_caller_gets_no_memory_for_large_first_message() {
    let members = Members::start().await;
    let large = framed(&vec![0; 1 << 20]).slice(..100);
    let status = members.call(|_| vec![large]).await;
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
}

#[tokio::test]
async fn renewed_member_stays_connected_and_removed_member_is_rejected() {
    let mut members = Members::start().await;
    let sender = members.nodes[0].join_bft("ch", &[&members.nodes[1]]);
    let beat = |text: &[u8]| sender.send(ConsenterId(2), MessageKind::Heartbeat, consensus(text, b""));
    beat(b"before").unwrap();
    members.nodes[1].next("ch").await;
    let refused = |members: &Members| {
        let counters = members.nodes[1].cluster.counters();
        counters.refused(RefusalReason::NotAuthorized)
    };

    let enrolment = &members.nodes[0].enrolment;
    members.nodes[0].enrolment = Authority::new("enrolment").renew("renewed", enrolment);
    let (renewed, other) = (members.nodes[0].as_peer(), members.nodes[2].as_peer());
    members.transport.set_peers(vec![renewed, other.clone()]);
    beat(b"renewed").unwrap();
    let (from, message) = members.nodes[1].next("ch").await;
    assert_eq!((from.0, &text_of(&message)[..]), (1, &b"renewed"[..]));
    assert_eq!(refused(&members), 0, "its stream has gone on");

    members.transport.set_peers(vec![other]);
    beat(b"removed").unwrap();
    until(async {
        while refused(&members) == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}
