//! What arbitrators of others got wrong, and this one does not. That contracts are written down before a dispute counts as closed,
//! and that only this member's part of a payout is called its own, is tested in `machine` and `closes`.

use prost::Message as _;

use super::*;
use crate::arbitrator::contract::HashFacts;
use crate::arbitrator::decisions::Decisions;
use crate::arbitrator::drive::drive;
use crate::arbitrator::resolver::Resolver;
use crate::arbitrator::times::Times;
use crate::preimages::hash;
use crate::wire::arbitrator::{Contract, ContractKind};
use state::fold::Writes;
use state::modules::settlement::testing::W;

/// Nobody has subscribed, and the agent was off when the old state was shown.
#[tokio::test]
async fn a_breach_is_answered_and_told_although_nobody_has_listened() {
    let world = World::new().await;
    world.show(Some(Part::Leader), &world.pair.state(1, 12, 8));
    let books = Books::default();
    books.publish(&world.pair, &world.pair.state(3, 5, 15));
    let mut agent = Agent::start(&world, &books).await;
    world.wait_until(&mut agent, 2).await;
    let events = agent.events(&world.pair);
    world.wait_until(&mut agent, W + 2).await;
    let expected = [CloseEvent::Breach { version: 1 }, CloseEvent::Resolved];
    assert_eq!(all(events).await, expected);
    assert_eq!(agent.balances(), [45, 55]);
}

/// The first question about a payment panics, and another payment stays open upstream until the end.
#[tokio::test]
async fn a_contract_that_panics_or_is_stuck_holds_up_no_other_one() {
    let world = World::new().await;
    let mut ledger = world.pair.state(3, 10, 4);
    for preimage in [1, 2, 3] {
        ledger.locks.push(lock(Part::Follower, 2, [preimage; 32], 12));
    }
    let books = Books::default();
    books.publish(&world.pair, &ledger);
    books.0.lock().panics.insert(hash(&[1; 32]));
    books.set_incoming([2; 32], true);
    let mut agent = Agent::start(&world, &books).await;
    let closing = agent.arbitrator.force_close_contract(world.pair.id());
    closing.await.unwrap();
    world.wait_until(&mut agent, 13).await;
    let log = agent.log(&world.pair);
    let open = || log.fetch_unresolved_contracts().unwrap();
    until(|| open().len() == 1).await;
    let stuck = Contract::decode(&open()[0][..]).unwrap();
    assert_eq!(stuck.hash(), Some(hash(&[2; 32])));
    assert_eq!(agent.balances(), [50, 50], "all of it is back");
    books.set_incoming([2; 32], false);
    until(|| agent.is_resolved(&world.pair)).await;
}

/// A log whose disk fails for a while.
struct Failing {
    log: StoreLog,
    failures: Mutex<usize>,
}

#[async_trait]
impl ArbitratorLog for Failing {
    fn current_state(&self) -> Result<ArbitratorState, LogError> {
        self.log.current_state()
    }

    fn has_entered(&self, state: ArbitratorState) -> Result<bool, LogError> {
        self.log.has_entered(state)
    }

    async fn commit_state(&self, state: ArbitratorState) -> Result<(), LogError> {
        self.log.commit_state(state).await
    }

    async fn log_close(
        &self,
        locks: &CommitSet,
        resolvers: &[Box<dyn ContractResolver>],
    ) -> Result<(), LogError> {
        self.log.log_close(locks, resolvers).await
    }

    fn fetch_commit_set(&self) -> Result<Option<CommitSet>, LogError> {
        self.log.fetch_commit_set()
    }

    fn fetch_unresolved_contracts(&self) -> Result<Vec<Vec<u8>>, LogError> {
        self.log.fetch_unresolved_contracts()
    }

    async fn swap_contract(&self, old: &[u8], new: &dyn ContractResolver) -> Result<(), LogError> {
        let fails = {
            let mut failures = self.failures.lock();
            let fails = *failures > 0;
            *failures = failures.saturating_sub(1);
            fails
        };
        if fails {
            return Err(LogError::Unreadable);
        }
        self.log.swap_contract(old, new).await
    }

    async fn resolve_contract(&self, key: &[u8]) -> Result<(), LogError> {
        self.log.resolve_contract(key).await
    }

    async fn wipe_history(&self) -> Result<(), LogError> {
        self.log.wipe_history().await
    }
}

#[tokio::test]
async fn after_a_swap_that_fails_for_a_while_the_new_resolver_runs_and_not_the_old_one() {
    let world = World::new().await;
    let agent = Agent::start(&world, &Books::default()).await;
    let mut ledger = world.pair.state(3, 6, 10);
    ledger.locks.push(lock(Part::Leader, 4, [7; 32], 500));
    world.show(Some(Part::Leader), &ledger);
    until(|| agent.parts.replica.position().borrow().height == world.orderer.blocks().len() as u64).await;
    agent.parts.preimages.learn([7; 32]).await.unwrap();
    let log = Arc::new(Failing {
        log: StoreLog::new(agent.parts.store.clone(), Id::from_static(&[9; 32])),
        failures: Mutex::new(3),
    });
    let clock = BeatStream::new(agent.parts.preimages.clone());
    let kit = ResolverKit {
        submitter: agent.parts.submitter.clone(),
        state: StateReader::new(agent.parts.replica.clone()),
        preimages: agent.parts.preimages.clone(),
        clock: clock.clone(),
        checkpoint: Checkpoint::new(Arc::clone(&log) as _),
        log: Arc::clone(&log) as _,
        payments: Arc::new(Books::default()),
    };
    let contract = Contract {
        id: world.pair.id(),
        kind: ContractKind::IncomingContest.into(),
        lock: ledger.locks.pop(),
        ..Contract::default()
    };
    let encoded = Resolver::new(contract, kit.clone()).encode();
    let driving = tokio::spawn(drive(
        world.pair.id(),
        encoded,
        kit,
        Extensions::default(),
        Ct::new(),
    ));
    until(|| clock.waiting().0 == 1 && *log.failures.lock() == 0).await;
    assert_eq!(
        clock.waiting().1,
        2,
        "one look of the old one, and one of the new one"
    );
    let kept = log.fetch_unresolved_contracts().unwrap();
    let kept = Contract::decode(&kept[0][..]).unwrap();
    assert_eq!(kept.kind(), ContractKind::IncomingSuccess);
    driving.abort();
}

#[tokio::test]
async fn nothing_is_written_after_a_payment_channel_was_called_resolved() {
    let world = World::new().await;
    let books = Books::default();
    books.publish(&world.pair, &locked(&world.pair));
    let mut agent = Agent::start(&world, &books).await;
    let id = world.pair.id();
    agent.arbitrator.force_close_contract(id.clone()).await.unwrap();
    world.wait_until(&mut agent, W).await;
    let resolving = agent.arbitrator.resolve_contract(id);
    // Both at once: the block that ends the window, and the order.
    world.orderer.append(vec![tick("orderers", W + 1)]);
    resolving.await.unwrap();
    world.wait_until(&mut agent, 25).await;
    assert_eq!(log::on_record(&agent.parts.store).unwrap(), BTreeSet::new());
}

/// Only what a partner owes closes a payment channel, never that a message does not get through.
#[test]
fn a_reveal_that_does_not_get_through_is_repeated_and_closes_nothing() {
    let (mut chain, pair) = opened();
    let ledger = locked(&pair);
    let known = |_: &Hash| HashFacts {
        preimage: Some([7; 32]),
        ..HashFacts::default()
    };
    for beat in [12, 13, 19] {
        chain.wait_until(beat);
        let times = chain.read(|state| Times::read(state, W));
        let decisions = Decisions::new(&ledger, Part::Follower, &times, known);
        assert_eq!(decisions.due.len(), 1, "at beat {beat}");
        assert!(decisions.owed.is_empty());
        assert_eq!(decisions.urgent, [hash(&[7; 32])]);
    }
}

#[test]
fn a_partner_that_does_not_settle_or_cancel_in_time_has_its_payment_channel_closed() {
    let (mut chain, pair) = opened();
    let ledger = locked(&pair);
    let look = |chain: &Chain, revealed: Option<u64>| {
        let times = chain.read(|state| Times::read(state, W));
        let known = |wanted: &Hash| HashFacts {
            revealed: revealed.filter(|_| *wanted == hash(&[7; 32])),
            ..HashFacts::default()
        };
        Decisions::new(&ledger, Part::Follower, &times, known).owed
    };
    assert!(look(&chain, None).is_empty(), "nothing is over");
    let owed = look(&chain, Some(0));
    // Beats of a second: as long as the window, where that is shorter than ten minutes.
    let time = Duration::from_secs(W);
    assert_eq!(owed, BTreeMap::from([(hash(&[7; 32]), time)]), "revealed");
    chain.wait_until(24);
    let expired = look(&chain, None);
    assert_eq!(
        expired,
        BTreeMap::from([(hash(&[8; 32]), time)]),
        "his own, expired"
    );

    let mut deadlines = decisions::Deadlines::default();
    let now = tokio::time::Instant::now();
    assert_eq!(deadlines.note(&expired, now), Some(now + time));
    assert_eq!(
        deadlines.note(&expired, now + time / 2),
        Some(now + time),
        "noted once"
    );
    assert_eq!(deadlines.note(&BTreeMap::new(), now), None, "settled");
}

#[tokio::test]
async fn a_record_that_cannot_be_read_is_an_error_and_no_panic() {
    let store = crash::open(&Disk::default());
    let log = StoreLog::new(store.clone(), Id::from_static(&[1; 32]));
    let key = |end: &[u8]| [b"arb/", &[1; 32][..], end].concat();
    let garbage = Some(vec![0xff; 9]);
    let writes = [key(b"state/\x63"), key(b"locks")].map(|key| (key, garbage.clone()));
    store.write(Writes::from(writes)).await.unwrap();
    assert!(matches!(log.current_state(), Err(LogError::Unreadable)));
    assert!(matches!(log.fetch_commit_set(), Err(LogError::Unreadable)));
    log.wipe_history().await.unwrap();
    assert_eq!(log.current_state().unwrap(), ArbitratorState::Default);
}
