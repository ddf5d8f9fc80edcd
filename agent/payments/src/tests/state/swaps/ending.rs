//! Tests closing Bob's own swap channel through his arbitrators.

use futures::StreamExt as _;
use futures::stream::BoxStream;

use super::*;
use crate::arbitrator::{
    ArbitratorLog as _, ArbitratorState, CloseEvent, CloseKind, ContractOutcome, StoreLog,
};
use crate::wire::swaps::{Record, Stored};

/// Builds Bob's record for the given state, in the format that the released agent writes.
fn records(market: &Market, newest: Option<Signed>) -> Writes {
    let stored = Stored {
        own: Some(Record {
            params: Some(market.signed_params()),
            newest,
            partner: "alice".to_owned(),
            ..Record::default()
        }),
        ..Stored::default()
    };
    let key = [b"swap/", &market.id()[..], &bob().account().0].concat();
    Writes::from([(key, Some(stored.encode_to_vec()))])
}

async fn start(market: Market, version: u64) -> Agent {
    let records = records(&market, Some(market.state(version)));
    market.start_with(records).await
}

async fn subscribe(agent: &Agent, ledger_index: usize) -> BoxStream<'static, CloseEvent> {
    let subscribe = || agent.arbitrators[ledger_index].subscribe_channel_events(&agent.market.id());
    until(|| subscribe().is_ok()).await;
    subscribe().unwrap()
}

async fn all(events: BoxStream<'static, CloseEvent>) -> Vec<CloseEvent> {
    timeout(TIMEOUT, events.collect())
        .await
        .expect("the swap channel should be resolved")
}

/// Asserts that both ledgers have recorded the payout of state `version` and that no contracts remain.
async fn assert_history(agent: &Agent, kinds: [CloseKind; 2], version: u64) {
    for (ledger_index, arbitrator) in agent.arbitrators.iter().enumerate() {
        let closed = || arbitrator.history().get(&agent.market.id()).unwrap();
        until(|| closed().is_some_and(|closed| closed.is_resolved)).await;
        let closed = closed().unwrap();
        assert_eq!((closed.kind(), closed.version), (kinds[ledger_index], version));
        assert!(closed.block > 0 && closed.partner_name == "alice", "{closed:?}");
        let results: Vec<_> = closed
            .contracts
            .iter()
            .map(|result| (result.amount, result.outcome()))
            .collect();
        assert_eq!(
            results,
            [(balances(version).follower[ledger_index], ContractOutcome::PaidOut)]
        );
        assert_eq!(
            arbitrator.history().totals().unwrap().channels[&kinds[ledger_index].into()],
            1
        );
        assert_eq!(arbitrator.contracts().unwrap(), []);
    }
}

#[tokio::test]
async fn newer_registered_state_is_evidence_of_lost_exchanges() {
    let agent = start(Market::opened(bob()), 2).await;
    agent.swaps.check_lost(None).unwrap();
    agent.order(0, agent.market.close_with(agent.market.state(5)));
    until(|| agent.swaps.check_lost(None).is_err()).await;
    agent.stop().await;
}

#[tokio::test]
async fn force_close_on_one_ledger_closes_both() {
    let agent = start(Market::opened(bob()), 2).await;
    let events = [subscribe(&agent, 0).await, subscribe(&agent, 1).await];
    agent.arbitrators[1]
        .force_close_contract(agent.market.id())
        .await
        .unwrap();
    agent.until_registered(2).await;
    until(|| {
        agent.arbitrators[0]
            .contracts()
            .unwrap()
            .first()
            .is_some_and(|open| open.amount == 102)
    })
    .await;
    agent.end_dispute();
    for events in events {
        assert_eq!(
            all(events).await,
            [CloseEvent::Local { version: 2 }, CloseEvent::Resolved]
        );
    }
    assert_history(&agent, [CloseKind::Local; 2], 2).await;
    agent.stop().await;
}

#[tokio::test]
async fn old_state_is_refuted_and_recorded_as_a_breach() {
    let agent = start(Market::opened(bob()), 2).await;
    let events = subscribe(&agent, 0).await;
    agent.order(0, agent.market.close_with(agent.market.state(1)));
    agent.until_registered(2).await;
    agent.end_dispute();
    assert_eq!(
        all(events).await,
        [CloseEvent::Breach { version: 1 }, CloseEvent::Resolved]
    );
    assert_history(&agent, [CloseKind::OldState, CloseKind::Remote], 2).await;
    agent.stop().await;
}

#[tokio::test]
async fn final_state_is_recorded_before_the_record_is_deleted() {
    let market = Market::opened(bob());
    let records = records(&market, Some(market.state_with(3, |state| state.r#final = true)));
    let agent = market.start_with(records).await;
    until(|| agent.swaps.list().is_empty()).await;
    assert!(
        agent
            .arbitrators
            .iter()
            .all(|arbitrator| arbitrator.history().totals().unwrap().kept == 1)
    );
    assert_history(&agent, [CloseKind::Cooperative; 2], 3).await;
    agent.stop().await;
}

#[tokio::test]
async fn logged_close_is_resumed_after_a_restart() {
    let market = Market::opened(bob());
    let earlier = File::default().open();
    let log = StoreLog::new(earlier.clone(), market.id());
    log.commit_state(ArbitratorState::BroadcastCommit).await.unwrap();
    let logged = ::state::fold::Source::scan(&earlier.view().unwrap(), b"arb/", b"arc", 9).unwrap();
    let mut records = records(&market, Some(market.state(2)));
    records.extend(logged.into_iter().map(|(key, value)| (key, Some(value))));
    let agent = market.start_with(records).await;
    agent.until_registered(2).await;
    agent.stop().await;
}

#[tokio::test]
async fn dispute_that_ended_while_offline_is_recorded() {
    let mut market = Market::opened(bob());
    for ledger_index in 0..2 {
        market.submit(ledger_index, market.close_with(market.state(1)));
        market.submit(ledger_index, market.close_with(market.state(2)));
        market.chains[ledger_index].wait_until(8 * WINDOW + 1);
    }
    let agent = start(market, 2).await;
    assert_history(&agent, [CloseKind::OldState; 2], 2).await;
    until(|| agent.swaps.list().is_empty()).await;
    agent.stop().await;
}

/// After a rollback, Bob may have signed states that are newer than a final state.
#[tokio::test]
async fn older_final_state_on_one_ledger_closes_the_other() {
    let mut market = Market::opened(bob());
    let last = market.state_with(1, |state| state.r#final = true);
    market.submit(0, market.close_with(last));
    let agent = start(market, 2).await;
    let closed = || agent.arbitrators[1].history().get(&agent.market.id()).unwrap();
    until(|| closed().is_some_and(|closed| closed.version == 2)).await;
    agent.stop().await;
}

#[tokio::test]
async fn close_starts_both_disputes_while_the_disk_is_full() {
    let agent = start(Market::opened(bob()), 2).await;
    agent.members.iter().for_each(|member| member.own_file.fill());
    let (swaps, id) = (agent.swaps.clone(), agent.market.id());
    let closing = tokio::spawn(async move { swaps.close(&id).await });
    agent.until_registered(2).await;
    assert!(!closing.is_finished(), "the close is not durable");
    agent.members.iter().for_each(|member| member.own_file.free());
    timeout(TIMEOUT, closing).await.unwrap().unwrap().unwrap();
    agent.end_dispute();
    assert_history(&agent, [CloseKind::Local; 2], 2).await;
    agent.stop().await;
}
