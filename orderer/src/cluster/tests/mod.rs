//! Tests of messaging between nodes over real TLS on loopback.

mod egress;
mod ingress;
mod limits;
mod lost_peers;
mod node_service;
mod support;

use std::time::Duration;

use consensus::transport::{ClusterMessage, ForwardKey, ForwardMark, MessageKind, SendError};
use protos::{ConfigSeq, ConsenterId, Envelope};
use support::{Node, World, channel, consensus, text_of, until};

use super::*;
use crate::tls::testing;

const TWO: ConsenterId = ConsenterId(2);

#[tokio::test]
async fn messages_of_each_kind_arrive_intact_and_in_order() {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let sender = one.join("ch", &[&two]);
    let _receiver = two.join("ch", &[&one]);
    let submit = |number: u64| ClusterMessage::Submit {
        envelope: Envelope::from_received(vec![0x0a, 1, b'p', 0x12, 1, b's'].into()).unwrap(),
        config_seq: ConfigSeq(7),
        mark: Some(ForwardMark {
            term: 2,
            key: ForwardKey {
                incarnation: 3,
                number,
            },
            sender: None,
            is_saved: false,
            copy: None,
        }),
    };
    for (kind, message) in [
        (MessageKind::Heartbeat, consensus(b"heartbeat", b"")),
        (MessageKind::Append, consensus(&vec![5; 3 << 20], b"metadata")),
    ] {
        sender.send(two.id, kind, message.clone()).unwrap();
        assert_eq!(two.next("ch").await, (one.id, message));
    }
    let mut streams = sender.submit_streams();
    assert_eq!(
        sender.send(two.id, MessageKind::Submit, submit(1)),
        Err(SendError::NotConnected(two.id))
    );
    streams
        .wait_for(|streams| streams.get(&two.id) == Some(&1))
        .await
        .unwrap();
    for number in 1..=1000 {
        sender.send(two.id, MessageKind::Submit, submit(number)).unwrap();
    }
    for number in 1..=1000 {
        assert_eq!(two.next("ch").await, (one.id, submit(number)));
    }
    assert_eq!(one.cluster.counters().connections(), 3);
}

#[tokio::test]
async fn entries_sent_before_there_is_a_connection_arrive_in_their_order() {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let _receiver = two.join("ch", &[&one]);
    let sender = one.join("ch", &[&two]);
    for number in 0..50_u8 {
        let message = consensus(&[number], b"");
        sender.send(two.id, MessageKind::Append, message).unwrap();
    }
    for number in 0..50_u8 {
        assert_eq!(text_of(&two.next("ch").await.1), [number]);
    }
}

#[tokio::test]
async fn queued_heartbeats_of_former_leader_are_dropped() {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let _receiver = two.join("ch", &[&one]);
    let sender = one.join("ch", &[&two]);
    // No other task runs before the first await, so all of these are still queued.
    let message = |text: &[u8]| consensus(text, b"");
    for kind in [MessageKind::Heartbeat, MessageKind::Append] {
        sender.send(two.id, kind, message(b"leads")).unwrap();
    }
    sender.forget_heartbeats();
    sender
        .send(two.id, MessageKind::Heartbeat, message(b"asks for a vote"))
        .unwrap();
    let mut texts = Vec::new();
    for _ in 0..2 {
        texts.push(text_of(&two.next("ch").await.1));
    }
    texts.sort_unstable();
    assert_eq!(texts, [&b"asks for a vote"[..], b"leads"]);
}

#[tokio::test]
async fn node_is_reachable_on_dedicated_cluster_listener() {
    let world = World::new();
    let one = world.node(1).await;
    let mut two = world.node_requiring_certificates(2).await;
    let sender = one.join("ch", &[&two]);
    let _receiver = two.join("ch", &[&one]);
    let message = consensus(b"hello", b"");
    sender
        .send(two.id, MessageKind::Heartbeat, message.clone())
        .unwrap();
    assert_eq!(two.next("ch").await, (one.id, message));
}

/// Certificates as created by `openssl req -x509`, for nodes without a CA.
#[tokio::test]
async fn nodes_that_trust_each_others_self_signed_certificates_reach_each_other() {
    let [first, second] = ["one", "two"].map(testing::self_signed);
    let trusted = format!("{}{}", first.certificate, second.certificate);
    let mut one = Node::start(1, first, &trusted, true).await;
    let mut two = Node::start(2, second, &trusted, true).await;
    let transports = [one.join("ch", &[&two]), two.join("ch", &[&one])];
    let message = consensus(b"hello", b"");
    for (sender, to) in transports.iter().zip([two.id, one.id]) {
        sender.send(to, MessageKind::Heartbeat, message.clone()).unwrap();
    }
    assert_eq!(two.next("ch").await, (one.id, message.clone()));
    assert_eq!(one.next("ch").await, (two.id, message));
}

#[tokio::test]
async fn five_hundred_channels_share_three_connections() {
    assert_eq!(connections_after_using(500).await, 3);
}

#[tokio::test]
async fn channels_beyond_the_stream_limit_get_further_connections() {
    assert_eq!(connections_after_using(1100).await, 6);
}

/// Uses all streams of this many channels, and returns the number of the sender's connections.
async fn connections_after_using(channels: usize) -> u64 {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let names: Vec<String> = (0..channels).map(|number| format!("ch{number}")).collect();
    let joined: Vec<_> = names
        .iter()
        .map(|name| (two.join(name, &[&one]), one.join(name, &[&two])))
        .collect();
    for (_, sender) in &joined {
        for kind in [MessageKind::Heartbeat, MessageKind::Append] {
            sender.send(two.id, kind, consensus(b"x", b"")).unwrap();
        }
        let _ = sender.send(two.id, MessageKind::Submit, consensus(b"x", b""));
    }
    for name in &names {
        two.next(name).await;
        two.next(name).await;
    }
    for (_, sender) in &joined {
        let mut streams = sender.submit_streams();
        let opened = streams.wait_for(|streams| !streams.is_empty());
        until(opened).await.unwrap();
    }
    one.cluster.counters().connections()
}

#[tokio::test]
async fn restarted_peer_is_reconnected_and_streams_are_counted() {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let _receiver = two.join("ch", &[&one]);
    let sender = one.join("ch", &[&two]);
    let mut streams = sender.submit_streams();
    let _ = sender.send(two.id, MessageKind::Submit, consensus(b"x", b""));
    let first = streams.wait_for(|streams| streams.get(&two.id) == Some(&1));
    until(first).await.unwrap();
    let heartbeat = || sender.send(TWO, MessageKind::Heartbeat, consensus(b"beat", b""));
    heartbeat().unwrap();
    two.next("ch").await;

    two.kill().await;
    tokio::time::sleep(Duration::from_millis(700)).await;
    two.restart().await;
    let second = streams.wait_for(|streams| streams.get(&two.id) == Some(&2));
    until(second).await.unwrap();
    heartbeat().unwrap();
    two.next("ch").await;
}

#[tokio::test]
async fn late_joining_peer_gets_messages_once_it_calls() {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let sender = one.join("ch", &[&two]);
    let beat = || sender.send(TWO, MessageKind::Heartbeat, consensus(b"beat", b""));
    // The sixth refusal starts a backoff of over three seconds.
    until(async {
        while two.cluster.counters().refused(RefusalReason::UnknownChannel) < 6 {
            beat().unwrap();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    tokio::time::pause();
    let _receiver = two.join("ch", &[&one]);
    let one_simulated_second = async {
        for _ in 0..100 {
            beat().unwrap();
            // A blocking task keeps the paused clock from advancing while the sockets make progress.
            let waiting = tokio::task::spawn_blocking(|| std::thread::sleep(Duration::from_millis(50)));
            waiting.await.unwrap();
            tokio::time::advance(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        _ = two.next("ch") => {}
        () = one_simulated_second => panic!("the peer's call did not end the backoff"),
    }
}

#[tokio::test]
async fn node_identifies_itself_by_its_server_key() {
    let world = World::new();
    let (one, two) = (world.node(1).await, world.node(2).await);
    assert!(one.cluster.is_self(one.pair.certificate.as_bytes()));
    assert!(!one.cluster.is_self(two.pair.certificate.as_bytes()));
    assert!(!one.cluster.is_self(b"no certificate"));
    assert_eq!(one.cluster.missing_setting(), None);
}

#[test]
fn node_without_tls_reports_why_peers_are_unreachable() {
    let cluster = Cluster::new(&support::general(""), &OwnPairs::default(), Arc::default()).unwrap();
    assert!(cluster.missing_setting().is_some());
    assert!(!cluster.is_self(b""));
    cluster.set_channel_roots(OrganisationCas::default());
    cluster.reload().unwrap();
}

/// Sends until a message with this text arrives.
async fn reaches(sender: &Arc<dyn Transport>, two: &mut Node, text: &'static [u8]) {
    until(async {
        loop {
            let _ = sender.send(TWO, MessageKind::Heartbeat, consensus(text, b""));
            let arrived = tokio::time::timeout(Duration::from_millis(50), two.next("ch")).await;
            if arrived.is_ok_and(|(_, message)| text_of(&message) == text) {
                return;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_certificate_renewed_for_the_same_key_needs_no_other_config() {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let _receiver = two.join("ch", &[&one]);
    let sender = one.join("ch", &[&two]);
    for node in [&one, &two] {
        let renewed = world.ca.renew("renewed", &node.pair);
        assert_ne!(renewed.certificate, node.pair.certificate);
        node.files.replace(&renewed);
        node.cluster.reload().unwrap();
        // The channels still list the node's old certificate.
        assert!(node.cluster.is_self(node.pair.certificate.as_bytes()));
    }
    reaches(&sender, &mut two, b"renewed").await;
}

#[tokio::test]
async fn renewed_certificate_is_presented_after_reload() {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let _receiver = two.join("ch", &[&one]);
    let sender = one.join("ch", &[&two]);
    reaches(&sender, &mut two, b"before").await;
    assert_eq!(one.cluster.counters().connections(), 1);
    one.files.replace(&world.ca.renew("renewed", &one.pair));
    one.cluster.reload().unwrap();
    let reconnected = async {
        while one.cluster.counters().connections() < 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    until(reconnected).await;
    reaches(&sender, &mut two, b"after").await;
}

/// Simulates an operator who installs new files on all nodes before updating the channel configs.
#[tokio::test]
async fn certificate_with_new_key_requires_restart() {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let _receiver = two.join("ch", &[&one]);
    let sender = one.join("ch", &[&two]);
    reaches(&sender, &mut two, b"before").await;
    let next = world.ca.issue("one again");
    one.files.replace(&next);
    one.cluster.reload().unwrap();
    one.cluster.set_channel_roots(OrganisationCas::default());
    assert!(one.cluster.is_self(one.pair.certificate.as_bytes()));
    assert!(!one.cluster.is_self(next.certificate.as_bytes()));
    // The peer knows only the old key.
    two.kill().await;
    two.restart().await;
    reaches(&sender, &mut two, b"after").await;
}

#[tokio::test]
async fn mismatched_key_files_do_not_block_channel_ca_updates() {
    let (world, other_world) = (World::new(), World::new());
    let (one, mut two) = (world.node(1).await, other_world.node(2).await);
    let _receiver = two.join("ch", &[&one]);
    let sender = one.join("ch", &[&two]);
    one.files.write("server.crt", &world.ca.issue("next").certificate);
    assert!(one.cluster.reload().is_err(), "the key is still the old one");
    let root = pem::parse(other_world.ca.pem()).unwrap().into_contents();
    one.cluster
        .set_channel_roots(OrganisationCas::new([("other".to_owned(), vec![root.into()])]));
    reaches(&sender, &mut two, b"hello").await;
}

#[tokio::test]
async fn removed_peer_is_unknown() {
    let world = World::new();
    let (one, two) = (world.node(1).await, world.node(2).await);
    let sender = one.join("ch", &[&two]);
    sender.set_peers(Vec::new());
    let sent = sender.send(two.id, MessageKind::Heartbeat, consensus(b"x", b""));
    assert_eq!(sent, Err(SendError::UnknownPeer(TWO)));
}

/// The last entry informs the peer of its removal.
#[tokio::test]
async fn removed_peer_gets_queued_entries_before_disconnect() {
    let world = World::new();
    let (one, mut two) = (world.node(1).await, world.node(2).await);
    let _receiver = two.join("ch", &[&one]);
    let sender = one.join("ch", &[&two]);
    // No other task runs before the first await, so all of these are still queued.
    for number in 0..50 {
        let entry = consensus(&vec![number; 100_000], b"");
        sender.send(two.id, MessageKind::Append, entry).unwrap();
    }
    sender.set_peers(Vec::new());
    for number in 0..50 {
        assert_eq!(text_of(&two.next("ch").await.1)[0], number);
    }
    let is_over = || {
        let links = one.cluster.links.lock();
        links.values().all(|link| link.strong_count() == 0)
    };
    until(async {
        while !is_over() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}
