//! Tests in which Bob acts as Carol's guard.

use super::*;
use crate::swaps::{Refusal, Undefended, unwrap_message, wrap_message};
use crate::watch::local::quota::QUOTA_BYTES;
use crate::wire::swaps::{SwapMessage, Update, Watched, swap_message};

async fn guard(agent: &Agent, version: u64) -> Result<Option<Signed>, Refusal> {
    let watched = Watched {
        params: agent.market.agreement.body().clone(),
        newest: Some(agent.market.state(version)),
        permit: Bytes::new(),
    };
    Ok(agent
        .swaps
        .guard_over_first(carol().account(), watched)
        .await?
        .newest)
}

#[tokio::test]
async fn request_to_watch_is_ignored_on_a_partner_connection() {
    let agent = Market::opened(carol()).start().await;
    let watched = Watched {
        params: agent.market.agreement.body().clone(),
        newest: Some(agent.market.state(1)),
        permit: Bytes::new(),
    };
    // Messages are handled in order, and Bob declines this offer, because he does not follow its first ledger.
    let mut offered = Market::signed(bob());
    offered.params.ledgers[0].channel = vec![9; 32].into();
    offered.agreement = Agreement::read(&offered.params.encode_to_vec().into()).unwrap();
    let offer = Update {
        params: Some(offered.signed_params()),
        ..Update::default()
    };
    let member = &agent.members[0];
    let mut sent = member.payments.0.links.stand_in(alice().account());
    for kind in [
        swap_message::Kind::Watch(watched),
        swap_message::Kind::Update(offer),
    ] {
        let message = SwapMessage {
            id: agent.market.id(),
            kind: Some(kind),
        };
        member
            .receive(&alice(), wrap_message(message.encode_to_vec().into()))
            .await;
    }
    let sent = timeout(TIMEOUT, sent.recv()).await.unwrap().unwrap();
    let response = SwapMessage::decode(unwrap_message(&sent[0]).unwrap())
        .unwrap()
        .kind;
    assert!(
        matches!(response, Some(swap_message::Kind::Decline(_))),
        "{response:?}"
    );
    assert_eq!(member.payments.0.guards.own.swaps().count(""), 0);
    agent.stop().await;
}

#[tokio::test]
async fn guard_confirms_only_while_both_windows_leave_time() {
    for (ledger_index, beat, is_confirmed) in
        [(0, WINDOW - 1, true), (0, WINDOW, false), (1, WINDOW + 1, false)]
    {
        let mut market = Market::opened(carol());
        market.submit(ledger_index, market.close_with(market.state(1)));
        market.chains[ledger_index].wait_until(beat);
        let agent = market.start().await;
        match guard(&agent, 2).await {
            // In the last beat, the watcher may register the state before the guard responds.
            Ok(_) => assert!(
                is_confirmed || agent.is_registered(ledger_index, 2),
                "beat {beat}"
            ),
            Err(Refusal::Undefended(Undefended::Ended { .. })) => assert!(!is_confirmed, "beat {beat}"),
            Err(error) => panic!("beat {beat}: {error}"),
        }
        agent.stop().await;
    }
}

#[tokio::test]
async fn guard_confirms_a_state_that_it_registered_in_the_last_beat() {
    let mut market = Market::opened(carol());
    market.submit(0, market.close_with(market.state(1)));
    market.chains[0].wait_until(WINDOW);
    let agent = market.start().await;
    // The guard stores the state whether or not it confirms it.
    let _ = guard(&agent, 2).await;
    agent.until_registered(2).await;
    assert_eq!(guard(&agent, 2).await.unwrap(), Some(agent.market.state(2)));
    agent.stop().await;
}

#[tokio::test]
async fn guard_with_a_closed_gate_stores_but_refuses() {
    let agent = Market::opened(carol()).start().await;
    guard(&agent, 1).await.unwrap();
    agent.get_stuck(1).await;
    let refused = guard(&agent, 2).await;
    assert!(
        matches!(refused, Err(Refusal::Undefended(Undefended::Closed { .. }))),
        "{refused:?}"
    );
    assert_eq!(guard(&agent, 1).await.unwrap(), Some(agent.market.state(2)));
    agent.stop().await;
}

#[tokio::test]
async fn record_missing_on_one_ledger_is_written_again() {
    let agent = Market::opened(carol()).start().await;
    guard(&agent, 1).await.unwrap();
    let (store, id) = (
        agent.members[1].guard.swaps(),
        (agent.market.id(), Some(carol().account())),
    );
    store.set(&id, None).await.unwrap();
    guard(&agent, 1).await.unwrap();
    assert_eq!(store.get(&id).unwrap().1.newest, Some(agent.market.state(1)));
    agent.stop().await;
}

#[tokio::test]
async fn swap_channels_share_the_quota_but_can_always_be_updated() {
    let agent = Market::opened(carol()).start().await;
    let usage = agent.members[1].guard.usage();
    usage.set("", b"other records", QUOTA_BYTES);
    assert!(matches!(guard(&agent, 1).await, Err(Refusal::Quota)));
    usage.remove(b"other records");
    guard(&agent, 1).await.unwrap();
    let stored = agent.members[1].payments.0.store.scan_prefix(b"swap/").unwrap();
    let stored_bytes = stored[0].0.len() + stored[0].1.len();
    assert_eq!(usage.total(""), stored_bytes);
    usage.remove(&stored[0].0);
    agent.members[1].guard.swaps().load().unwrap();
    assert_eq!(usage.total(""), stored_bytes);
    usage.set("", b"other records", QUOTA_BYTES);
    assert_eq!(guard(&agent, 2).await.unwrap(), Some(agent.market.state(2)));
    agent.stop().await;
}
