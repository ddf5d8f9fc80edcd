//! Tests for common arbitrator pitfalls. `machine` tests that contracts are logged before a dispute counts as closed,
//! and `closes` tests that only this member's share of a payout is reported as its own.

use prost::Message as _;

use super::*;
use crate::arbitrator::contract::HashFacts;
use crate::arbitrator::decisions::Decisions;
use crate::arbitrator::drive::drive;
use crate::arbitrator::resolver::Resolver;
use crate::arbitrator::times::Times;
use crate::preimages::hash;
use crate::wire::arbitrator::{Contract, ContractKind};
use state::account::ChannelTag;
use state::fold::Writes;
use state::modules::settlement::testing::W;

/// There are no subscribers, and the agent was offline when the old state was registered.
#[tokio::test]
async fn breach_is_refuted_and_reported_without_subscribers() {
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

/// The first query about one payment panics, and another payment stays open upstream until the end.
#[tokio::test]
async fn panicking_or_stuck_contract_does_not_block_others() {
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
    assert_eq!(agent.balances(), [50, 50], "all funds should be refunded");
    books.set_incoming([2; 32], false);
    until(|| agent.is_resolved(&world.pair)).await;
}

/// A log whose writes fail temporarily.
struct Failing {
    log: StoreLog,
    failures: Mutex<usize>,
}

impl Failing {
    fn fail_if_due(&self) -> Result<(), LogError> {
        let mut failures = self.failures.lock();
        if *failures == 0 {
            return Ok(());
        }
        *failures -= 1;
        Err(LogError::Unreadable)
    }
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
        self.fail_if_due()?;
        self.log.swap_contract(old, new).await
    }

    async fn resolve_contract(&self, key: &[u8]) -> Result<(), LogError> {
        self.log.resolve_contract(key).await
    }

    async fn wipe_history(&self) -> Result<(), LogError> {
        self.fail_if_due()?;
        self.log.wipe_history().await
    }
}

struct SingleLog(Id, Arc<dyn ArbitratorLog>);

impl LogStorage for SingleLog {
    fn open(&self, _: &ChannelTag, _: &Id) -> Arc<dyn ArbitratorLog> {
        Arc::clone(&self.1)
    }

    fn ids(&self, _: &ChannelTag) -> Result<BTreeSet<Id>, LogError> {
        let is_written = self.1.current_state()? != ArbitratorState::Default;
        Ok(is_written.then(|| self.0.clone()).into_iter().collect())
    }
}

#[tokio::test]
async fn channel_is_supervised_if_it_is_offered_again_while_its_log_is_deleted() {
    let (mut chain, pair) = opened();
    let opening = chain.blocks.pop().unwrap();
    let world = World::on(&chain, pair).await;
    let (id, books) = (world.pair.id(), Books::default());
    let log = Arc::new(Failing {
        log: StoreLog::new(crash::open(&Disk::default()), id.clone()),
        failures: Mutex::new(usize::MAX),
    });
    let extensions = Extensions::default().with_logs(SingleLog(id.clone(), Arc::clone(&log) as _));
    let mut agent = Agent::start_with(world.address, Disk::default(), &books, extensions).await;
    // The offer was withdrawn just before its task started.
    agent.arbitrator.supervise(id.clone());
    until(|| *log.failures.lock() < usize::MAX).await;
    books.publish(&world.pair, &world.pair.params.first_state());
    *log.failures.lock() = 0;
    agent.arbitrator.watch_new_channel(id).await.unwrap();
    world.orderer.append(opening);
    books.publish(&world.pair, &world.pair.state(3, 5, 15));
    world.show(Some(Part::Leader), &world.pair.state(1, 12, 8));
    world.wait_until(&mut agent, W + 2).await;
    assert_eq!(agent.balances(), [45, 55]);
}

#[tokio::test]
async fn channel_is_closed_if_it_is_adopted_after_its_task_saw_the_opening() {
    let world = World::new().await;
    let (id, books) = (world.pair.id(), Books::default());
    let mut agent = Agent::start(&world, &books).await;
    world.wait_until(&mut agent, 1).await;
    agent.arbitrator.supervise(id.clone());
    agent.arbitrator.watch_new_channel(id.clone()).await.unwrap();
    books.publish(&world.pair, &world.pair.params.first_state());
    books.0.lock().families[&id].send_modify(|family| Arc::make_mut(family).is_over = true);
    world.wait_until(&mut agent, 2).await;
    let closed = || agent.arbitrator.history().get(&id).unwrap();
    until(|| closed().is_some()).await;
    assert_eq!(closed().unwrap().partner_name, "alice");
}

#[tokio::test]
async fn new_resolver_runs_after_contract_swap_fails_temporarily() {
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
        CancellationToken::new(),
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
async fn nothing_is_written_after_manual_resolve() {
    let world = World::new().await;
    let books = Books::default();
    books.publish(&world.pair, &locked(&world.pair));
    let mut agent = Agent::start(&world, &books).await;
    let id = world.pair.id();
    agent.arbitrator.force_close_contract(id.clone()).await.unwrap();
    world.wait_until(&mut agent, W).await;
    let resolving = agent.arbitrator.resolve_contract(id);
    // Race the block that ends the window against the command.
    world.orderer.append(vec![tick("orderers", W + 1)]);
    resolving.await.unwrap();
    world.wait_until(&mut agent, 25).await;
    assert_eq!(log::on_record(&agent.parts.store).unwrap(), BTreeSet::new());
}

/// Only an overdue partner triggers a close. An undelivered message never does.
#[test]
fn lost_reveal_is_retried_without_closing_channel() {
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
fn channel_is_closed_if_partner_misses_grace_period() {
    let (mut chain, pair) = opened();
    let ledger = locked(&pair);
    let check = |chain: &Chain, revealed: Option<u64>| {
        let times = chain.read(|state| Times::read(state, W));
        let known = |wanted: &Hash| HashFacts {
            revealed: revealed.filter(|_| *wanted == hash(&[7; 32])),
            ..HashFacts::default()
        };
        Decisions::new(&ledger, Part::Follower, &times, known).owed
    };
    assert!(check(&chain, None).is_empty(), "nothing is over");
    let owed = check(&chain, Some(0));
    // With one-second beats the window is shorter than ten minutes, so it limits the grace period.
    let time = Duration::from_secs(W);
    assert_eq!(owed, BTreeMap::from([(hash(&[7; 32]), time)]), "revealed");
    chain.wait_until(24);
    let expired = check(&chain, None);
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
async fn corrupt_record_returns_error_without_panic() {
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

/// Otherwise the resolver would sleep until the lock has expired.
#[tokio::test]
async fn lock_is_claimed_after_a_failed_lookup_of_its_preimage() {
    let world = World::new().await;
    let agent = Agent::start(&world, &Books::default()).await;
    let (parts, mut ledger) = (&agent.parts, world.pair.state(3, 6, 10));
    ledger.locks.push(lock(Part::Leader, 4, [7; 32], 500));
    world.show(Some(Part::Leader), &ledger);
    until(|| parts.replica.position().borrow().height == world.orderer.blocks().len() as u64).await;
    // A receipt is read from the store, like a preimage that has left the cache.
    parts
        .preimages
        .store_receipt([7; 32], Writes::new())
        .await
        .unwrap();
    let has_failed = crash::reads::fail_one(&parts.store, b"receipt/", 0);
    let log = Arc::new(agent.log(&world.pair));
    let kit = ResolverKit {
        submitter: parts.submitter.clone(),
        state: StateReader::new(parts.replica.clone()),
        preimages: parts.preimages.clone(),
        clock: BeatStream::new(parts.preimages.clone()),
        checkpoint: Checkpoint::new(Arc::clone(&log) as _),
        log,
        payments: Arc::new(Books::default()),
    };
    let contract = Contract {
        id: world.pair.id(),
        kind: ContractKind::IncomingContest.into(),
        lock: ledger.locks.pop(),
        ..Contract::default()
    };
    let next = timeout(
        TIMEOUT,
        Resolver::new(contract, kit).resolve(CancellationToken::new()),
    )
    .await;
    let next = next
        .expect("the resolver should find the preimage")
        .unwrap()
        .unwrap();
    let next = Contract::decode(&next.encode()[..]).unwrap();
    assert_eq!(next.kind(), ContractKind::IncomingSuccess);
    assert!(has_failed());
}
