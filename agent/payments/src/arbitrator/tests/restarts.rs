//! Restarts in each state and cuts power at every write. The final balances must match those of an uninterrupted run.

use futures::{StreamExt as _, stream};

use super::*;
use state::crash::cuts;
use state::modules::settlement::testing::W;

const CUTS_MAX: u64 = 30;
/// Number of scenarios that run concurrently.
const MAX_BATCH_SIZE: usize = 8;
/// All locks have expired by this beat.
const LAST_BEAT: u64 = 26;
/// Alice gets her balance of 3. Bob gets his balance of 10, the 4 that he claims, and a refund of 3.
const BALANCES: [u64; 2] = [43, 57];

/// Starts Bob's agent with the state that contains the locks and with the preimage for his incoming payment.
async fn begin(world: &World, disk: Disk) -> Agent {
    let books = Books::default();
    books.publish(&world.pair, &locked(&world.pair));
    let agent = Agent::start_on(world.address, disk, &books).await;
    agent.parts.preimages.learn([7; 32]).await.unwrap();
    agent
}

/// Alice closes with an old state, and only Bob's arbitrator refutes it. Returns the number of disk steps.
async fn play(cut: Option<u64>) -> u64 {
    let world = World::new().await;
    let mut agent = begin(&world, Disk::default()).await;
    world.wait_until(&mut agent, 2).await;
    let before = agent.disk.steps();
    if let Some(cut) = cut {
        agent.disk.cut_after(cut);
    }
    world.show(Some(Part::Leader), &world.pair.state(1, 12, 8));
    world.wait_until(&mut agent, LAST_BEAT).await;
    agent.recover_until(|agent| agent.is_resolved(&world.pair)).await;
    let steps = agent.disk.steps().saturating_sub(before);
    assert_eq!(agent.balances(), BALANCES);
    let closed = history::record(&agent, &world, |closed| closed.is_resolved).await;
    let outcomes = [
        (10, ContractOutcome::PaidOut),
        (4, ContractOutcome::Claimed),
        (3, ContractOutcome::Refunded),
    ];
    assert_eq!(
        (closed.kind(), history::outcomes(&closed)),
        (CloseKind::OldState, outcomes.into())
    );
    let totals = agent.arbitrator.history().totals().unwrap();
    assert_eq!(totals.contracts.values().sum::<u64>(), 3, "each is counted once");
    agent.parts.tasks.end().await;
    steps
}

#[tokio::test]
async fn power_cut_at_any_write_preserves_final_balances() {
    let steps = play(None).await;
    let runs = cuts(steps, CUTS_MAX).map(|cut| async move {
        let played = timeout(2 * TIMEOUT, play(Some(cut))).await;
        assert!(played.is_ok(), "cut {cut}: the scenario timed out");
    });
    let runs = stream::iter(runs).buffer_unordered(MAX_BATCH_SIZE);
    runs.collect::<Vec<()>>().await;
}

/// Writes the log of an earlier run that entered all states up to `last`.
async fn leave(log: &StoreLog, last: ArbitratorState) {
    use ArbitratorState as S;
    for state in [S::BroadcastCommit, S::CommitmentBroadcasted, S::ContractClosed] {
        if state <= last {
            log.commit_state(state).await.unwrap();
        }
    }
}

/// `passed` is the number of beats that elapse after the close while the agent is offline.
async fn resume_from(state: ArbitratorState, passed: Option<u64>) {
    let world = World::new().await;
    let disk = Disk::default();
    let store = crash::open(&disk);
    leave(&StoreLog::new(store.clone(), world.pair.id()), state).await;
    drop(store);
    if let Some(passed) = passed {
        world.show(Some(Part::Leader), &locked(&world.pair));
        for beat in 1..=passed {
            world.orderer.append(vec![tick("orderers", beat)]);
        }
    }
    let disk = disk.survivor(0);
    let mut agent = begin(&world, disk).await;
    if state == ArbitratorState::Default && passed.is_none() {
        let closing = agent.arbitrator.force_close_contract(world.pair.id());
        closing.await.unwrap();
    }
    world.wait_until(&mut agent, LAST_BEAT).await;
    until(|| agent.is_resolved(&world.pair)).await;
    let has_claimed = passed.is_none_or(|passed| passed < 20);
    let expected = if has_claimed { BALANCES } else { [47, 53] };
    assert_eq!(agent.balances(), expected, "{state:?} {passed:?}");
    let left = agent.log(&world.pair).current_state().unwrap();
    assert_eq!(left, ArbitratorState::Default, "the log is wiped");
}

#[tokio::test]
async fn restart_resumes_from_every_state() {
    use ArbitratorState as S;
    for state in [S::Default, S::BroadcastCommit, S::CommitmentBroadcasted] {
        resume_from(state, None).await;
    }
    for state in [
        S::Default,
        S::BroadcastCommit,
        S::CommitmentBroadcasted,
        S::ContractClosed,
    ] {
        resume_from(state, Some(0)).await;
        resume_from(state, Some(W + 3)).await;
        // The payment to Bob has expired.
        resume_from(state, Some(21)).await;
    }
}

#[tokio::test]
async fn logged_contracts_resume_after_restart_at_any_beat() {
    for restart in [0, 1, W, W + 1, 19, 20, 23, 24] {
        let world = World::new().await;
        let mut agent = begin(&world, Disk::default()).await;
        let closing = agent.arbitrator.force_close_contract(world.pair.id());
        closing.await.unwrap();
        world.wait_until(&mut agent, restart).await;
        agent.restart().await;
        world.wait_until(&mut agent, LAST_BEAT).await;
        until(|| agent.is_resolved(&world.pair)).await;
        assert_eq!(agent.balances(), BALANCES, "restart at {restart}");
    }
}

#[tokio::test]
async fn log_records_round_trip() {
    let (store, world) = (crash::open(&Disk::default()), World::new().await);
    let agent = begin(&world, Disk::default()).await;
    let kit = ResolverKit {
        submitter: agent.parts.submitter.clone(),
        state: StateReader::new(agent.parts.replica.clone()),
        preimages: agent.parts.preimages.clone(),
        clock: agent.arbitrator.0.clock.clone(),
        checkpoint: Checkpoint::new(Arc::new(agent.log(&world.pair))),
        log: Arc::new(agent.log(&world.pair)),
        payments: Arc::new(agent.books.clone()),
    };
    let registered = locked(&world.pair);
    let contracts = contract::contracts(&world.pair.id(), Part::Follower, &registered, &[], None);
    let encoded: Vec<_> = contracts.iter().map(prost::Message::encode_to_vec).collect();
    let resolvers: Vec<_> = encoded
        .iter()
        .map(|bytes| decode_resolver(bytes, kit.clone()).unwrap())
        .collect();
    let locks = CommitSet {
        version: registered.version,
        locks: registered.locks,
    };
    let [first, second] = [[1; 32], [2; 32]].map(|id| StoreLog::new(store.clone(), Id::copy_from_slice(&id)));
    first.log_close(&locks, &resolvers).await.unwrap();
    assert_eq!(first.fetch_commit_set().unwrap(), Some(locks.clone()));
    let mut read = first.fetch_unresolved_contracts().unwrap();
    let mut written = encoded.clone();
    read.sort();
    written.sort();
    assert_eq!(read, written);

    assert_eq!(
        second.fetch_commit_set().unwrap(),
        None,
        "another payment channel"
    );
    assert!(second.fetch_unresolved_contracts().unwrap().is_empty());

    let mut other = contracts[1].clone();
    other.kind = crate::wire::arbitrator::ContractKind::IncomingSuccess.into();
    let other = prost::Message::encode_to_vec(&other);
    let successor = decode_resolver(&other, kit.clone()).unwrap();
    let key = resolvers[1].resolver_key();
    first.swap_contract(&key, &*successor).await.unwrap();
    let swapped = first.fetch_unresolved_contracts().unwrap();
    assert!(swapped.contains(&other) && !swapped.contains(&encoded[1]));
    first.resolve_contract(&key).await.unwrap();
    assert_eq!(
        first.fetch_unresolved_contracts().unwrap().len(),
        encoded.len() - 1
    );

    first.log_close(&locks, &resolvers[..1]).await.unwrap();
    assert_eq!(first.fetch_unresolved_contracts().unwrap(), encoded[..1]);
    first.commit_state(ArbitratorState::ContractClosed).await.unwrap();
    assert_eq!(first.current_state().unwrap(), ArbitratorState::ContractClosed);
    assert!(!first.has_entered(ArbitratorState::BroadcastCommit).unwrap());
    first.wipe_history().await.unwrap();
    assert_eq!(first.current_state().unwrap(), ArbitratorState::Default);
    assert_eq!(log::on_record(&store).unwrap(), BTreeSet::new());
}
