//! Tests in which an application run by Alice and Carol uses Bob's watcher.

use futures::StreamExt as _;

use super::*;
use crate::swaps::{unwrap_message, wrap_message};
use crate::watch::{
    AdjudicatorEventKind, AdjudicatorSub, LateRefutation, MultiLedgerState, PublishError, StatesPub,
    WatchError, Watcher as _,
};
use crate::wire::swaps::{SwapMessage, Update, swap_message};
use ::state::modules::swap_channel::PERMIT;

fn first(market: &Market) -> MultiLedgerState {
    MultiLedgerState {
        params: market.params.clone(),
        state: None,
        permit: market.sign(PERMIT, market.id()).leader,
    }
}

async fn watch(agent: &Agent) -> (StatesPub, AdjudicatorSub) {
    let watcher = agent.swaps.watcher();
    watcher
        .start_watching_multi_ledger_channel(CancellationToken::new(), first(&agent.market))
        .await
        .unwrap()
}

/// Reads until the payout, and returns its version and amounts.
async fn payout(events: &mut AdjudicatorSub) -> (u64, Balances) {
    loop {
        let event = timeout(TIMEOUT, events.event_stream().next())
            .await
            .unwrap()
            .unwrap();
        if let AdjudicatorEventKind::Concluded { paid } = event.kind {
            return (event.version, paid);
        }
    }
}

#[tokio::test]
async fn old_state_on_one_ledger_is_refuted_on_both() {
    let agent = Market::signed(carol()).start().await;
    let (market, watcher) = (&agent.market, agent.swaps.watcher());
    let (states, mut events) = watch(&agent).await;
    let unfunded = states.publish(CancellationToken::new(), market.state(1)).await;
    assert!(matches!(unfunded, Err(PublishError::Failed(_))), "{unfunded:?}");
    let Signed { leader, follower, .. } = market.signed_params();
    assert_eq!(
        watcher
            .open(CancellationToken::new(), &market.id(), leader, follower)
            .await,
        Ok(Code::Ok)
    );
    let half_signed = Signed {
        follower: Bytes::new(),
        ..market.state(3)
    };
    for (state, expected) in [
        (market.state(2), Ok(())),
        (market.state(2), Ok(())),
        (market.state(1), Err(PublishError::Stale)),
        (
            market.state_with(2, |state| state.leader_gains_on = 1),
            Err(PublishError::Conflict),
        ),
        (half_signed, Err(PublishError::NotComplete)),
    ] {
        assert_eq!(states.publish(CancellationToken::new(), state).await, expected);
    }
    agent.order(1, market.close_with(market.state(1)));
    agent.until_registered(2).await;
    agent.end_dispute();
    assert_eq!(payout(&mut events).await, (2, balances(2)));
    watcher
        .stop_watching(CancellationToken::new(), market.id())
        .await
        .unwrap();
    assert_eq!((events.event_stream().next().await, events.err()), (None, None));
    assert_eq!(
        states.publish(CancellationToken::new(), market.state(3)).await,
        Err(PublishError::Closed)
    );
    agent.stop().await;
}

#[tokio::test]
async fn state_that_one_ledger_would_reject_is_not_stored() {
    let mut market = Market::opened(carol());
    market.submit(1, market.close_with(market.state(1)));
    market.chains[1].wait_until(WINDOW + 1);
    let agent = market.start().await;
    let (states, _events) = watch(&agent).await;
    let published = states
        .publish(CancellationToken::new(), agent.market.state(2))
        .await;
    assert!(matches!(&published, Err(PublishError::Failed(text)) if text.contains("window has ended")));
    assert_eq!(
        agent.swaps.watcher().list(),
        [(agent.market.id(), first(&agent.market))]
    );
    agent.until_registered(1).await;
    agent.stop().await;
}

#[tokio::test]
async fn payout_of_an_old_state_during_an_outage_is_an_error() {
    let before = Market::opened(carol()).start().await;
    let (states, _events) = watch(&before).await;
    states
        .publish(CancellationToken::new(), before.market.state(2))
        .await
        .unwrap();
    let view = before.members[0].payments.0.store.view().unwrap();
    let records = ::state::fold::Source::scan(&view, b"swap/", b"swap0", 9).unwrap();
    before.stop().await;

    let mut market = Market::opened(carol());
    for ledger_index in 0..2 {
        market.submit(ledger_index, market.close_with(market.state(1)));
        market.chains[ledger_index].wait_until(8 * WINDOW + 1);
    }
    let agent = market
        .start_with(
            records
                .into_iter()
                .map(|(key, value)| (key, Some(value)))
                .collect(),
        )
        .await;
    let (_states, mut events) = agent
        .swaps
        .watcher()
        .resume(CancellationToken::new(), agent.market.id())
        .await
        .unwrap();
    assert_eq!(payout(&mut events).await, (1, balances(1)));
    assert_eq!(events.event_stream().next().await, None);
    assert_eq!(events.err(), LateRefutation::detect(0, 1, 2).map(Into::into));
    agent.stop().await;
}

#[tokio::test]
async fn invalid_first_states_are_rejected() {
    let agent = Market::opened(carol()).start().await;
    let _handles = watch(&agent).await;
    let (valid, watcher) = (first(&agent.market), agent.swaps.watcher());
    let mut other_permit = valid.clone();
    other_permit.permit = agent.market.sign(PERMIT, agent.market.id()).follower;
    let mut other_ledger = MultiLedgerState {
        permit: Bytes::new(),
        ..valid.clone()
    };
    other_ledger.params.ledgers[1].channel = vec![9; 32].into();
    for (state, expected) in [
        (valid, WatchError::AlreadyWatching),
        (other_permit, WatchError::NotComplete),
        (other_ledger, WatchError::MultiLedger),
    ] {
        let started = watcher
            .start_watching_multi_ledger_channel(CancellationToken::new(), state)
            .await;
        assert_eq!(started.err(), Some(expected));
    }
    agent.stop().await;
}

#[tokio::test]
async fn closing_a_half_opened_channel_returns_the_deposits() {
    let mut market = Market::signed(carol());
    market.submit(0, Kind::Open(market.signed_params()));
    let agent = market.start().await;
    let (_states, mut events) = watch(&agent).await;
    let (watcher, closer) = (agent.swaps.watcher(), Some(agent.market.alices_request()));
    assert_eq!(
        watcher
            .close(CancellationToken::new(), &agent.market.id(), closer)
            .await,
        Ok(Code::Ok)
    );
    agent.end_dispute();
    let (_, paid) = payout(&mut events).await;
    assert_eq!([paid.leader, paid.follower], [[DEPOSIT, 0]; 2]);
    agent.stop().await;
}

#[tokio::test]
async fn swap_id_belongs_to_the_protocol_that_comes_first() {
    for is_watched_first in [true, false] {
        let mut market = Market::signed(bob());
        market.params.first.as_mut().unwrap().follower = vec![0, 0];
        market
            .params
            .ledgers
            .iter_mut()
            .for_each(|ledger| ledger.window = W);
        market.agreement = Agreement::read(&market.params.encode_to_vec().into()).unwrap();
        let agent = market.start().await;
        let (market, member) = (&agent.market, &agent.members[0]);
        if is_watched_first {
            watch(&agent).await;
        }
        let update = Update {
            params: Some(market.signed_params()),
            ..Update::default()
        };
        let offer = SwapMessage {
            id: market.id(),
            kind: Some(swap_message::Kind::Update(update)),
        };
        let mut sent = member.payments.0.links.stand_in(alice().account());
        member
            .receive(&alice(), wrap_message(offer.encode_to_vec().into()))
            .await;
        let sent = timeout(TIMEOUT, sent.recv()).await.unwrap().unwrap();
        let response = SwapMessage::decode(unwrap_message(&sent[0]).unwrap())
            .unwrap()
            .kind;
        let is_declined = matches!(response, Some(swap_message::Kind::Decline(_)));
        assert_eq!(is_declined, is_watched_first, "{response:?}");
        if !is_watched_first {
            let watcher = agent.swaps.watcher();
            let refused = watcher
                .start_watching_multi_ledger_channel(CancellationToken::new(), first(market))
                .await;
            assert_eq!(refused.err(), Some(WatchError::owned_by_agent(&market.id())));
        }
        agent.stop().await;
    }
}
