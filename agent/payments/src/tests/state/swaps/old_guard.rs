//! Tests with a guard of 0.2.0, whose handshake any member can relay.

use super::*;
use crate::migration::OldGuard;
use crate::swaps::wrap_message;
use crate::wire::swaps::swap_message::Kind;
use crate::wire::swaps::{SwapMessage, Watched};

fn message(kind: Kind) -> SwapMessage {
    SwapMessage {
        id: Bytes::from_static(b"id"),
        kind: Some(kind),
    }
}

fn batch(kind: Kind) -> Vec<PairMessage> {
    vec![wrap_message(message(kind).encode_to_vec().into())]
}

#[tokio::test]
async fn old_guard_counts_only_on_a_dialled_connection() {
    let (chain, _) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let (listener, address) = listener().await;
    let mut relayed = bob.payments.0.links.stand_in(carol().account());
    let (watch, refusal) = (Kind::Watch(Watched::default()), Kind::Refusal("full".to_owned()));
    let real_guard = async {
        let (stream, _) = listener.accept().await.unwrap();
        let peer = meet(stream, &carol(), bob.payments.0.replica.channel(), false).await;
        let (mut outgoing, mut incoming) = peer.unwrap().split();
        assert_eq!(incoming.messages().await.unwrap(), batch(watch.clone()));
        bob.receive(&carol(), batch(Kind::Watching(Watched::default())).remove(0))
            .await;
        outgoing.say(batch(refusal.clone())).await.unwrap();
    };
    let (guard, request) = (OldGuard::default(), message(watch.clone()));
    let (response, ()) = tokio::join!(guard.request(&bob.payments, &address, &request), real_guard);
    assert_eq!(response, Some(refusal));
    assert_eq!(relayed.recv().await, None, "the request contains the permit");
    bob.tasks.end().await;
}
