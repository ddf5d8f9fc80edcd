//! Tests the history record for each way of closing a payment channel.

use super::*;
use ContractOutcome as O;
use state::modules::settlement::testing::W;
use state::wire::settlement::Reveal;

async fn begin(world: &World, newest: &LedgerState) -> Agent {
    let books = Books::default();
    books.publish(&world.pair, newest);
    let mut agent = Agent::start(world, &books).await;
    world.settle(&mut agent).await;
    agent
}

/// Waits until the record satisfies `holds`, and returns it.
pub(super) async fn record(agent: &Agent, world: &World, holds: fn(&ClosedChannel) -> bool) -> ClosedChannel {
    let read = || agent.arbitrator.history().get(&world.pair.id()).unwrap();
    until(|| read().as_ref().is_some_and(holds)).await;
    read().unwrap()
}

pub(super) fn outcomes(closed: &ClosedChannel) -> Vec<(u64, ContractOutcome)> {
    let contracts = closed.contracts.iter();
    contracts
        .map(|result| (result.amount, result.outcome()))
        .collect()
}

#[tokio::test]
async fn cooperative_close_is_recorded_with_payout() {
    let world = World::new().await;
    let agent = begin(&world, &world.pair.state(3, 5, 15)).await;
    assert_eq!(agent.arbitrator.history().list(0, 9).unwrap(), []);
    let block = world.orderer.blocks().len() as u64;
    let mut last = world.pair.state(5, 12, 8);
    last.r#final = true;
    agent.books.publish(&world.pair, &last);
    let closed = record(&agent, &world, |closed| closed.is_resolved).await;
    assert_eq!((closed.kind(), closed.version), (CloseKind::Cooperative, 5));
    assert_eq!(
        (closed.block, &closed.partner),
        (block, &alice().account().to_bytes())
    );
    assert_eq!(outcomes(&closed), [(8, O::PaidOut)]);
}

#[tokio::test]
async fn closer_is_recorded_and_survives_restarts() {
    for (shown, kind) in [
        (None, CloseKind::Local),
        (Some(3), CloseKind::Remote),
        (Some(1), CloseKind::OldState),
    ] {
        let world = World::new().await;
        let mut agent = begin(&world, &world.pair.state(3, 5, 15)).await;
        if let Some(version) = shown {
            world.show(Some(Part::Leader), &world.pair.state(version, 5, 15));
        } else {
            let closing = agent.arbitrator.force_close_contract(world.pair.id());
            closing.await.unwrap();
        }
        let closing = record(&agent, &world, |_| true).await;
        assert_eq!(
            (closing.kind(), outcomes(&closing)),
            (kind, vec![(15, O::Pending)])
        );
        world.wait_until(&mut agent, W + 2).await;
        let closed = record(&agent, &world, |closed| closed.is_resolved).await;
        assert_eq!((closed.kind(), closed.is_requested), (kind, shown.is_none()));
        assert_eq!((closed.first_version, closed.version), (shown.unwrap_or(3), 3));
        assert_eq!(outcomes(&closed), [(15, O::PaidOut)]);

        // The member still lists the payment channel, so the arbitrator resolves it again without a log.
        until(|| agent.is_resolved(&world.pair)).await;
        agent.restart().await;
        until(|| agent.is_resolved(&world.pair)).await;
        assert_eq!(agent.arbitrator.history().list(0, 9).unwrap(), [closed]);
    }
}

/// Alice reveals the preimage for Bob's payment, but Bob never learns the preimage for Alice's payment. `restarts`
/// covers the opposite case.
#[tokio::test]
async fn locks_won_by_partner_are_recorded() {
    let world = World::new().await;
    let mut agent = begin(&world, &locked(&world.pair)).await;
    world.show(Some(Part::Leader), &locked(&world.pair));
    world.wait_until(&mut agent, W + 2).await;
    let paid = record(&agent, &world, |closed| outcomes(closed)[0].1 == O::PaidOut).await;
    assert_eq!(
        outcomes(&paid),
        [(10, O::PaidOut), (4, O::Pending), (3, O::Pending)]
    );
    let preimage = vec![8; 32].into();
    let kind = Some(Kind::Reveal(Reveal { preimage }));
    let reveal = envelope("north", settlement::NAME, &SettlementMessage { kind });
    world.orderer.append(vec![reveal]);
    world.wait_until(&mut agent, 24).await;
    let closed = record(&agent, &world, |closed| closed.is_resolved).await;
    assert_eq!(
        outcomes(&closed),
        [(10, O::PaidOut), (4, O::Expired), (3, O::Delivered)]
    );
}
