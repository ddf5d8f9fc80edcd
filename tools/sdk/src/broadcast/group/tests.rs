use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::*;
use crate::broadcast::BroadcastError;
use crate::fake_orderer::{FORBIDDEN, FakeOrderer, Faults, target};

const COUNT: u8 = 50;
/// Far shorter than the timeout for an unresponsive orderer.
const SOON: Duration = Duration::from_secs(5);

/// Starts an orderer with its own chain.
async fn orderer(faults: Faults) -> (Arc<FakeOrderer>, SocketAddr) {
    FakeOrderer::start(faults, 1, None).await
}

fn unused_address() -> SocketAddr {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap()
}

fn envelopes() -> Vec<Bytes> {
    (0..COUNT).map(|i| Bytes::from(vec![0x0a, 1, i])).collect()
}

/// Sends all envelopes to a four-member channel and waits for the responses.
async fn submit(orderers: [SocketAddr; 4]) -> Result<u64, BroadcastError> {
    let options = BroadcastOptions {
        in_flight_max: 8,
        ..BroadcastOptions::default()
    };
    let (sender, mut responses) = BroadcastGroup::new(orderers.map(target)).open(4, options);
    let send = async {
        for envelope in envelopes() {
            if sender.send(envelope).await.is_err() {
                break;
            }
        }
        drop(sender);
    };
    let receive = async {
        while responses.next().await?.is_some() {}
        Ok(responses.acknowledged())
    };
    let submitted = async { tokio::join!(send, receive).1 };
    timeout(SOON, submitted)
        .await
        .expect("one failed orderer of four does not block the stream")
}

fn ordered(orderer: &FakeOrderer) -> Vec<Bytes> {
    let blocks = orderer.blocks().into_iter().skip(1);
    blocks
        .flat_map(|block| block.decode().unwrap().data.unwrap().data)
        .collect()
}

#[tokio::test]
async fn one_failed_member_of_four_does_not_block() {
    let (_, first) = orderer(Faults::default()).await;
    let (_, second) = orderer(Faults::default()).await;
    let (_, third) = orderer(Faults::default()).await;
    let silent = Faults {
        silent_from: Some(3),
        ..Faults::default()
    };
    let refusing = Faults {
        refuse_at: Some(3),
        ..Faults::default()
    };
    let breaking = Faults {
        break_at: Some(3),
        ..Faults::default()
    };
    let mut failing = vec![unused_address()];
    for faults in [silent, refusing, breaking] {
        failing.push(orderer(faults).await.1);
    }
    for bad in failing {
        assert_eq!(
            submit([bad, first, second, third]).await.unwrap(),
            u64::from(COUNT)
        );
    }
}

#[tokio::test]
async fn each_member_gets_every_envelope_in_order() {
    let mut orderers = Vec::new();
    for _ in 0..4 {
        orderers.push(orderer(Faults::default()).await);
    }
    let addresses: Vec<_> = orderers.iter().map(|(_, address)| *address).collect();
    let group = BroadcastGroup::new(addresses.into_iter().map(target));
    let (sender, mut responses) = group.open(4, BroadcastOptions::default());
    for envelope in envelopes() {
        sender.send(envelope).await.unwrap();
        responses.next().await.unwrap().unwrap();
    }
    for (orderer, _) in orderers {
        let all = async {
            while ordered(&orderer).len() < usize::from(COUNT) {
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(SOON, all).await.expect("all envelopes");
        assert_eq!(ordered(&orderer), envelopes());
    }
}

#[tokio::test]
async fn slow_member_is_awaited_when_another_is_down() {
    let late = Faults {
        stall_at: Some((7, Duration::from_millis(300))),
        ..Faults::default()
    };
    let (_, first) = orderer(Faults::default()).await;
    let (_, second) = orderer(Faults::default()).await;
    let (_, late) = orderer(late).await;
    assert_eq!(
        submit([first, unused_address(), late, second]).await.unwrap(),
        u64::from(COUNT)
    );
}

#[tokio::test]
async fn members_that_already_have_envelope_are_counted() {
    let knows = |text| Faults {
        refuse_at: Some(0),
        refuse_with: Some((503, text)),
        ..Faults::default()
    };
    let (_, first) = orderer(Faults::default()).await;
    let (_, pending) = orderer(knows("failed to submit request: request already exists")).await;
    let (_, ordered) = orderer(knows("failed to submit request: request already processed")).await;
    assert_eq!(
        submit([first, pending, ordered, unused_address()]).await.unwrap(),
        u64::from(COUNT)
    );
}

#[tokio::test]
async fn rejection_by_two_of_four_ends_stream() {
    let refusing = Faults {
        refuse_at: Some(7),
        ..Faults::default()
    };
    let (_, first) = orderer(Faults::default()).await;
    let (_, second) = orderer(Faults::default()).await;
    let (one, third) = orderer(refusing).await;
    let (_, fourth) = orderer(refusing).await;
    let refused = submit([first, second, third, fourth]).await;
    assert!(refused.as_ref().is_err_and(BroadcastError::is_outcome_unknown));
    let message = refused.unwrap_err().to_string();
    assert!(message.starts_with("envelope 7 is not confirmed"), "{message}");
    assert_eq!(ordered(&one).len(), 7, "nothing behind it is ordered there");
}

#[tokio::test]
async fn rejection_by_all_running_members_is_a_refusal() {
    let refusing = Faults {
        refuse_at: Some(7),
        ..Faults::default()
    };
    let (one, first) = orderer(refusing).await;
    let (_, second) = orderer(refusing).await;
    let (_, third) = orderer(refusing).await;
    let refused = submit([first, second, third, unused_address()]).await;
    let Err(BroadcastError::Refused { index, status, info }) = refused else {
        panic!("not refused: {refused:?}")
    };
    assert_eq!(
        (index, status, info.as_str()),
        (7, FORBIDDEN, "permission denied")
    );
    assert_eq!(ordered(&one).len(), 7, "nothing behind it is ordered there");
}

/// Returns a group of `other` and three orderers that reject the second envelope of a stream.
async fn with_three_refusing(other: SocketAddr) -> BroadcastGroup {
    let mut addresses = vec![other];
    for _ in 0..3 {
        let faults = Faults {
            refuse_at: Some(1),
            stall_at: Some((1, Duration::from_millis(100))),
            ..Faults::default()
        };
        addresses.push(orderer(faults).await.1);
    }
    BroadcastGroup::new(addresses.into_iter().map(target))
}

#[tokio::test]
async fn refusal_does_not_wait_for_a_member_that_is_down() {
    let (sender, mut responses) = with_three_refusing(unused_address())
        .await
        .open(4, BroadcastOptions::default());
    sender.send(envelopes().remove(0)).await.unwrap();
    responses.next().await.unwrap();
    sender.send(envelopes().remove(1)).await.unwrap();
    let refusal = timeout(LATE_RESPONSE_TIMEOUT, responses.next()).await.unwrap();
    assert!(!refusal.unwrap_err().is_outcome_unknown());
}

#[tokio::test]
async fn accepted_invalid_envelope_does_not_end_a_shared_stream() {
    let (_, faulty) = orderer(Faults::default()).await;
    let (sender, mut responses) =
        with_three_refusing(faulty)
            .await
            .open_shared(4, BroadcastOptions::default(), Arc::new(|_| false));
    for envelope in envelopes().into_iter().take(3) {
        sender.send(envelope).await.unwrap();
    }
    for status in [Status::Success, Status::ServiceUnavailable, Status::Success] {
        let response =
            protos::wire::orderer::BroadcastResponse::decode(responses.next_message().await.unwrap());
        assert_eq!(response.unwrap().status(), status);
    }
}

#[tokio::test]
async fn withdrawn_envelope_is_skipped_and_the_stream_continues() {
    let mut orderers = Vec::new();
    for _ in 0..4 {
        orderers.push(orderer(Faults::default()).await);
    }
    let group = BroadcastGroup::new(orderers.iter().map(|(_, address)| target(*address)));
    let (sender, mut responses) =
        group.open_shared(4, BroadcastOptions::default(), Arc::new(|index| index == 1));
    let sent = envelopes();
    for envelope in &sent[..3] {
        sender.send(envelope.clone()).await.unwrap();
    }
    for status in [Status::Success, Status::ServiceUnavailable, Status::Success] {
        let response =
            protos::wire::orderer::BroadcastResponse::decode(responses.next_message().await.unwrap());
        assert_eq!(response.unwrap().status(), status);
    }
    for (orderer, _) in orderers {
        assert!(!ordered(&orderer).contains(&sent[1]));
    }
}

#[tokio::test]
async fn briefly_busy_members_get_each_envelope_once() {
    let members = futures_util::future::join_all([Faults::default(); 4].map(orderer)).await;
    for (member, _) in &members[1..] {
        member.busy_streams.store(2, std::sync::atomic::Ordering::SeqCst);
    }
    let addresses = std::array::from_fn(|index| members[index].1);
    assert_eq!(submit(addresses).await.unwrap(), u64::from(COUNT));
    for (member, _) in &members {
        assert!(ordered(member).is_sorted_by(|first, second| first < second));
    }
}

#[tokio::test]
async fn members_that_stay_busy_get_no_late_copy() {
    let members = futures_util::future::join_all([Faults::default(); 4].map(orderer)).await;
    for (member, _) in &members[2..] {
        member.busy_streams.store(30, std::sync::atomic::Ordering::SeqCst);
    }
    let addresses = std::array::from_fn(|index| members[index].1);
    submit(addresses).await.unwrap_err();
    for (member, _) in &members[2..] {
        assert!(ordered(member).is_empty());
    }
}
